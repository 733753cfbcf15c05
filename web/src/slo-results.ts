/* SLOs with a row for each result of their queries, such as one for each service. Nothing here uses the document. */
import { browse, get, type Labels, type Series } from "./api";

/** A value is null if nothing was recorded, or if there were no events. */
export interface Objective {
  id: string;
  service: string;
  name: string;
  labels: Labels;
  objective: number;
  days: number | null;
  budgetRemaining: number | null;
  currentBurnRate: number | null;
  periodCovered: number | null;
  alerts: { name: string; severity: string }[];
  warning?: string;
}

export interface SloResult extends Objective {
  /** The labels that tell this result from the others of its objective. `labels` has them, too. */
  own: Labels;
}

const FIELDS = {
  "slo:period_error_budget_remaining:ratio": "budgetRemaining",
  "slo:current_burn_rate:ratio": "currentBurnRate",
  "slo:period_covered:ratio": "periodCovered",
} as const;
const QUERY = `{__name__=~"ALERTS|${Object.keys(FIELDS).join("|")}",sloth_id!="",alertstate!="pending"}`;

/** Says how an objective does, and with which colour. At a burn rate of 1, the error budget lasts exactly for its period. */
export function verdictOf({ budgetRemaining, currentBurnRate, alerts }: Objective): [colour: string, text: string] {
  if (budgetRemaining !== null && budgetRemaining < 0) return ["firing", "missed"];
  if (alerts.length > 0) return ["firing", "alert firing"];
  if (budgetRemaining === null) return ["pending", currentBurnRate === null ? "no events yet" : "being measured"];
  return (currentBurnRate ?? 0) > 1 ? ["pending", "burning too fast"] : ["inactive", "on track"];
}

function resultsOfOne(objective: Objective, series: Series[]): SloResult[] {
  const results = new Map<string, SloResult>();
  for (const {
    metric: { __name__: name, ...labels },
    value,
  } of series.filter((one) => one.metric.__name__ !== "ALERTS")) {
    const own = Object.fromEntries(
      Object.entries(labels).filter(([label]) => !label.startsWith("sloth_") && !(label in objective.labels)),
    );
    const key = JSON.stringify(own);
    const result = results.get(key) ?? {
      ...objective,
      own,
      labels: { ...objective.labels, ...own },
      budgetRemaining: null,
      currentBurnRate: null,
      periodCovered: null,
      alerts: [],
    };
    result[FIELDS[name as keyof typeof FIELDS]] = Number.isFinite(Number(value![1])) ? Number(value![1]) : null;
    results.set(key, result);
  }
  for (const { metric } of series.filter((one) => one.metric.__name__ === "ALERTS"))
    for (const { own, alerts } of results.values())
      if (Object.entries(own).every(([label, text]) => metric[label] === text))
        alerts.push({ name: metric.alertname!, severity: metric.sloth_severity ?? "" });
  return results.size > 0 ? [...results.values()] : [{ ...objective, own: {} }];
}

/** Returns the results of all objectives, the worst first: those with an alert, then by their error budget. */
export function resultsOf(objectives: Objective[], series: Series[]): SloResult[] {
  const belongs = ({ metric }: Series, { id, labels }: Objective) =>
    metric.sloth_id === id && metric.__tenant_id__ === labels.__tenant_id__;
  const rank = (one: SloResult) =>
    one.alerts.length > 0 ? 0 : ["", "firing", "pending", "inactive"].indexOf(verdictOf(one)[0]);
  return objectives
    .flatMap((objective) =>
      resultsOfOne(
        objective,
        series.filter((one) => belongs(one, objective)),
      ),
    )
    .sort((a, b) => rank(a) - rank(b) || (a.budgetRemaining ?? 1) - (b.budgetRemaining ?? 1));
}

export async function loadSlos(signal: AbortSignal): Promise<SloResult[]> {
  const [objectives, series] = await Promise.all([
    get<{ slos: Objective[] }>("slos", {}, signal),
    browse(QUERY, undefined, signal),
  ]);
  return resultsOf(objectives.data.slos, series);
}
