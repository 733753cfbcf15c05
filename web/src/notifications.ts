/* Whether alerts reach the Alertmanagers, according to Tidemark's own metrics. */
import { OWN_TENANT, post, type Series } from "./api";

const PROBLEMS = [
  ["tide_ruler_notification_failures_total", "requests to an Alertmanager have failed, and are retried"],
  ["tide_ruler_alerts_refused_total", "alerts were rejected by an Alertmanager or did not fit into its queue"],
];

/** Returns a warning if notifications have failed recently. Returns null if none have, or if the user may not read these metrics. */
export async function notificationWarning(signal?: AbortSignal): Promise<string | null> {
  const found = await Promise.all(
    PROBLEMS.map(([metric, text]) =>
      post<{ result: Series[] }>("query", { query: `sum(increase(${metric}[5m])) > 0` }, signal, OWN_TENANT).then(
        ({ data }) => data.result.map(() => text),
        () => [],
      ),
    ),
  );
  const problems = found.flat().join("; ");
  return problems
    ? `Notifications may not arrive. In the last 5 minutes, ${problems}. The ruler's log has the reason.`
    : null;
}
