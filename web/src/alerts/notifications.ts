/* Whether alerts reach the Alertmanagers. */
import { ApiError, get, isTransient } from "../api";
import { plural } from "../format";

export type Notifications = Record<"rulers" | "alertmanagers" | "failing" | "dropping", number>;
/** A verdict is "partial" if nothing is wrong in the part that is known. */
export type Verdict = [kind: "good" | "partial" | "warn" | "bad", text: string];

export function notificationVerdict({ rulers, alertmanagers, failing, dropping }: Notifications): Verdict {
  const reason = "The ruler's log has the reason.";
  if (rulers === 0) return ["bad", "No ruler responds, so alerts may be neither evaluated nor sent."];
  if (alertmanagers === 0) return ["warn", "Alerts reach nobody: there is no Alertmanager. See ruler.alertmanagers."];
  if (failing === alertmanagers) return ["bad", `Alerts reach nobody: requests to Alertmanager fail. ${reason}`];
  if (dropping > 0)
    return [
      "bad",
      `In the last 5 minutes, alerts were rejected by an Alertmanager or did not fit into its queue. ${reason}`,
    ];
  if (failing > 0) return ["warn", `Requests to ${failing} of ${alertmanagers} Alertmanagers fail. ${reason}`];
  return ["good", `Alerts go to ${plural(alertmanagers, "Alertmanager")}, and no request is failing.`];
}

const loadNotifications = (signal: AbortSignal): Promise<Verdict> =>
  get<Notifications>("status/notifications", {}, signal).then(
    ({ data }) => notificationVerdict(data),
    (error) =>
      error instanceof ApiError && error.status === 403
        ? ["partial", "Only users who see all data of the tenant can check them."]
        : ["warn", `It is not known whether alerts are sent: ${error.message}`],
  );

/** Also asks Alertmanager for its silences. Until the next alert is sent, no other request would show that it is down. */
export async function probeNotifications(signal: AbortSignal): Promise<Verdict> {
  const verdict = await loadNotifications(signal);
  const answer = verdict[0] === "good" && (await get("silences", {}, signal).catch((error: unknown) => error));
  return answer instanceof ApiError && (answer.status >= 500 || isTransient(answer))
    ? ["warn", `The next alert may reach nobody: ${answer.message.replace(/\.$/, "")}.`]
    : verdict;
}
