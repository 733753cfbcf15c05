/* Active alerts in groups, the most urgent first. Nothing here uses the document. */
import type { Labels } from "../api";
import { spanText } from "../format";
import { serviceOf } from "../links";

export interface Alert {
  labels: Labels;
  annotations: Labels;
  state: "pending" | "firing";
  activeAt: string;
  value: string;
}

export interface AlertGroup<T extends Alert> {
  key: string;
  /** The name of the alert or of the service. */
  name: string;
  state: Alert["state"];
  alerts: T[];
}

export type Grouping = "alert" | "service";

const SEVERITIES = [
  /^(critical|page|emergency|fatal)$/i,
  /^(error|high|major)$/i,
  /^(warn|warning|ticket)$/i,
  /^(?!info$|none$)/i,
];

export const severityOf = ({ labels }: Alert): string | undefined => labels.severity ?? labels.sloth_severity;

/** Says for how long an alert has been active. */
export const activeText = ({ activeAt }: Alert): string =>
  activeAt ? spanText(Math.max(1, Math.round((Date.now() - Date.parse(activeAt)) / 1000))) : "–";

/** Returns 0 for the highest severity. */
function rankOf(alert: Alert): number {
  const rank = SEVERITIES.findIndex((pattern) => pattern.test(severityOf(alert) ?? ""));
  return rank < 0 ? SEVERITIES.length : rank;
}

/** Firing alerts come before pending ones, then the higher severity, then the older alert: it is more likely the cause of the others. */
const byUrgency = (a: Alert, b: Alert) =>
  Number(b.state === "firing") - Number(a.state === "firing") ||
  rankOf(a) - rankOf(b) ||
  Date.parse(a.activeAt) - Date.parse(b.activeAt) ||
  Number(b.value) - Number(a.value) ||
  0;

/** The firing and the pending alerts of one name are two groups. */
export function groupAlerts<T extends Alert>(alerts: T[], by: Grouping): AlertGroup<T>[] {
  const groups = new Map<string, AlertGroup<T>>();
  for (const alert of [...alerts].sort(byUrgency)) {
    const name = by === "alert" ? (alert.labels.alertname ?? "") : (serviceOf(alert.labels) ?? "no service");
    const key = `${alert.state} ${name}`;
    if (!groups.has(key)) groups.set(key, { key, name, state: alert.state, alerts: [] });
    groups.get(key)!.alerts.push(alert);
  }
  return [...groups.values()];
}

/** The namespace of the rule groups that these pages make. */
export const OWN_NAMESPACE = "web";
export const groupsPath = (isLogs: boolean): string => `${isLogs ? "loki/api" : "config"}/v1/rules/${OWN_NAMESPACE}`;
