/* The panels that list alerts and dashboards. */
import { groupAlerts, type Alert } from "../../alerts/groups";
import { get } from "../../api";
import { plural } from "../../format";
import { useLoaded } from "../../loading";
import { matchesAll } from "../../matchers";
import { Problem } from "../../parts";
import { pageHref } from "../../range";
import { listDashboards } from "../data/api";
import { alertFilterOf } from "../data/content";
import { interpolate } from "../data/variables";
import type { PanelProps } from "./props";

const contains = (text: string, part: string) => text.toLowerCase().includes(part.toLowerCase());

export function AlertListPanel({ panel, scope, period }: PanelProps) {
  const { alertName = "", stateFilter } = panel.options ?? {};
  const { data, error } = useLoaded((signal) => get<{ alerts: Alert[] }>("alerts", {}, signal), [period]);
  if (error || !data) return <Problem error={error} />;
  const matchers = alertFilterOf(panel, scope) ?? [];
  const alerts = data.data.alerts.filter(
    ({ labels, state }) =>
      stateFilter?.[state] !== false &&
      contains(labels.alertname, interpolate(alertName, scope, "raw")) &&
      matchesAll(matchers, labels),
  );
  return (
    <div class="dash-text" tabIndex={0}>
      <div class="quiet">{plural(alerts.length, "active alert")} now</div>
      {groupAlerts(alerts, "alert").map(({ key, name, state, alerts }) => (
        <div key={key}>
          <span class={`state-${state}`}>
            {alerts.length} {state}
          </span>{" "}
          <a href={pageHref("alerts", { search: name })}>{name}</a>
        </div>
      ))}
    </div>
  );
}

export function DashboardListPanel({ panel: { options }, scope }: PanelProps) {
  const { data, error } = useLoaded(listDashboards, []);
  const [query, ...wanted] = [options?.query ?? "", ...(options?.tags ?? [])].map((text) =>
    interpolate(text, scope, "raw"),
  );
  const found = data?.summaries.filter(
    ({ title, tags }) => contains(title, query) && wanted.every((tag) => tags.includes(tag)),
  );
  return (
    <div class="dash-text" tabIndex={0}>
      <Problem error={error} />
      {found?.length === 0 && "No dashboard matches."}
      {found?.map(({ uid, title }) => (
        <div key={uid}>
          <a href={pageHref("dashboards", { uid })}>{title}</a>
        </div>
      ))}
    </div>
  );
}
