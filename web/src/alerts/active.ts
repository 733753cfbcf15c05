/* The alerts that are pending or firing: those of Tidemark's rules, and those that senders such as Prometheus have evaluated and written
 * to the series ALERTS. Nothing here uses the document. */
import { browse, get, unlessForbidden, type Labels, type Series } from "../api";
import { seriesText } from "../format";
import type { Alert } from "./groups";

export interface Rule {
  type: "alerting" | "recording";
  name: string;
  query: string;
  /** That of its group. */
  language?: Group["language"];
  health: "ok" | "err" | "unknown";
  lastError?: string;
  evaluationTime: number;
  lastEvaluation: string;
  labels?: Labels;
  /** Only alerting rules have these. */
  state?: "inactive" | "pending" | "firing";
  duration?: number;
  alerts?: Alert[];
}

export interface Group {
  name: string;
  file: string;
  /** It is missing for PromQL. */
  language?: "logql";
  /** Both are absent before its first evaluation, and for users who are restricted by label. */
  status?: "current" | "repeating" | "catching_up" | "waiting" | "failing";
  behindSeconds?: number;
  interval: number;
  evaluationTime: number;
  lastEvaluation: string;
  rules: Rule[];
}

/** An alert without a rule is known only from ALERTS. It has no value and no annotations, and may lack activeAt. */
export type Active = Alert & { rule?: Rule };

export interface Alerts {
  /** Null if the user may not see the rules. */
  groups: Group[] | null;
  active: Active[];
  /** Why the alerts of senders are missing. */
  problem?: string;
}

/** The usual names of the label in which the replicas of a pair differ. It is stored unless ha.replica_label names it. */
const REPLICA_LABELS = ["__replica__", "prometheus_replica", "replica", "rule_replica", "thanos_ruler_replica"];

/** An alert with the severity "none", such as the Watchdog of kube-prometheus, fires all the time to show that alerting works. */
export const isProblem = ({ state, labels }: Pick<Alert, "labels"> & { state: string }): boolean =>
  state === "firing" && labels.severity !== "none";

export const loadAlertSeries = (signal: AbortSignal): Promise<Series[]> =>
  browse('{__name__=~"ALERTS|ALERTS_FOR_STATE"}', undefined, signal);

function alertLabels({ __name__, alertstate, ...labels }: Labels): Labels {
  for (const name of REPLICA_LABELS) delete labels[name];
  return labels;
}

/** Returns each alert of these series once, except those in `own`. Tidemark's rules write the same series, and a sender that evaluates the
 * same rule only adds its external labels. But the sender's alert is kept if it fires while Tidemark's is only pending, as it is after the
 * rule was copied. Of a pair, the replica that fires counts, and the earlier beginning. */
export function sentAlerts(series: Series[], own: { labels: Labels; state: string }[]): Alert[] {
  const beginnings = new Map<string, number>();
  for (const { metric, value } of series.filter((one) => one.metric.__name__ === "ALERTS_FOR_STATE")) {
    const key = seriesText(alertLabels(metric));
    beginnings.set(key, Math.min(beginnings.get(key) ?? Infinity, Number(value?.[1])));
  }
  const ownPairs = own.map(({ labels, state }) => ({ pairs: Object.entries(labels), state }));
  const isOwn = ({ __name__, alertstate, ...labels }: Labels) =>
    ownPairs.some(
      ({ pairs, state }) =>
        pairs.every(([name, value]) => labels[name] === value) &&
        (state === "firing" || alertstate !== "firing" || Object.keys(labels).length === pairs.length),
    );
  const alerts = new Map<string, Alert>();
  for (const { metric } of series.filter((one) => one.metric.__name__ === "ALERTS" && !isOwn(one.metric))) {
    const labels = alertLabels(metric);
    const key = seriesText(labels);
    if (alerts.get(key)?.state === "firing") continue;
    alerts.set(key, {
      labels,
      annotations: {},
      state: metric.alertstate === "pending" ? "pending" : "firing",
      activeAt: new Date(1000 * (beginnings.get(key) ?? NaN)).toJSON() ?? "",
      value: "",
    });
  }
  return [...alerts.values()];
}

/** Tidemark's own alerts are still shown while queries fail, which is when they matter most. */
export async function loadAlerts(signal: AbortSignal): Promise<Alerts> {
  const [answer, series] = await Promise.all([
    unlessForbidden(get<{ groups: Group[] }>("rules", {}, signal)),
    loadAlertSeries(signal).catch((error: Error) => error),
  ]);
  const groups =
    answer?.data.groups.map((group) => ({
      ...group,
      rules: group.rules.map((rule) => ({ ...rule, language: group.language })),
    })) ?? null;
  const rules = groups?.flatMap((group) => group.rules) ?? [];
  const own = rules.flatMap((rule) => rule.alerts?.map((alert) => ({ ...alert, rule })) ?? []);
  if (Array.isArray(series)) return { groups, active: [...own, ...sentAlerts(series, own)] };
  if (!groups) throw series;
  return { groups, active: own, problem: `The alerts of senders are not known: ${series.message}` };
}
