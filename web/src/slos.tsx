/* Service level objectives: how much of each error budget is left, and how fast it is spent. */
import { useState } from "preact/hooks";
import { get, type Labels } from "./api";
import { seriesText } from "./format";
import { Empty, Problem, Table, useLoaded, type Column } from "./parts";
import { QuickGraph } from "./quick";

const POLL_MS = 30000;
const DAY = 86400;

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

const percent = (value: number | null, digits = 1): string => (value === null ? "–" : `${Number((100 * value).toFixed(digits))} %`);

/** Says how an objective does, and with which colour. At a burn rate of 1, the budget lasts exactly for its period. */
export function verdictOf({ budgetRemaining, currentBurnRate, alerts }: Objective): [colour: string, text: string] {
  if (budgetRemaining !== null && budgetRemaining < 0) return ["firing", "missed"];
  if (alerts.length > 0) return ["firing", "alert firing"];
  if (budgetRemaining === null) return ["pending", currentBurnRate === null ? "no events yet" : "being measured"];
  return (currentBurnRate ?? 0) > 1 ? ["pending", "burning too fast"] : ["inactive", "on track"];
}

export function SlosPage() {
  const { data, error } = useLoaded(async (signal) => (await get<{ slos: Objective[] }>("slos", {}, signal)).data.slos, [], POLL_MS);
  const [open, setOpen] = useState<string | null>(null);
  if (!data) return <Problem error={error} what="Cannot get the SLOs." />;
  if (data.length === 0)
    return <Empty title="There are no SLOs."><p>A service level objective (SLO) says which share of requests must succeed. Name files under <code>ruler.slo_files</code> in the configuration; <code>docs/slos.md</code> has examples.</p></Empty>;
  const columns: Column<Objective>[] = [
    { title: "objective", by: (one) => `${one.service} ${one.name}`, cell: (one) => (
      <button type="button" class="plain" aria-expanded={open === one.id} onClick={() => setOpen(open === one.id ? null : one.id)}><b>{one.service}</b> {one.name}</button>) },
    { title: "state", cell: (one) => { const [colour, text] = verdictOf(one); return <span class={`state-${colour}`} title={one.alerts.map((alert) => `${alert.name} (${alert.severity})`).join(", ")}>{text}</span>; } },
    { title: "objective", number: true, by: (one) => one.objective, cell: (one) => `${percent(one.objective, 4)} in ${one.days ?? "–"} days` },
    { title: "error budget remaining", number: true, by: (one) => -(one.budgetRemaining ?? 0), cell: (one) => <><meter min={0} max={1} value={Math.max(0, one.budgetRemaining ?? 0)} aria-label="Error budget remaining" /> {percent(one.budgetRemaining)}</> },
    { title: "burn rate", number: true, by: (one) => one.currentBurnRate ?? 0, cell: ({ currentBurnRate: burn }) => (burn === null ? "–" : `${Number(burn.toPrecision(3))}×`) },
  ];
  const shown = data.find((one) => one.id === open);
  return (
    <>
      <Problem error={error} what="Cannot get the SLOs." />
      <section class="card"><h2>SLOs</h2><Table label="SLOs" columns={columns} rows={data} sort={3} /></section>
      {data.map((one) => one.warning && <p key={one.id} class="note"><b>{one.service}</b> {one.name}: {one.warning}</p>)}
      {shown && <Details one={shown} />}
    </>
  );
}

function Details({ one }: { one: Objective }) {
  const covered = one.periodCovered ?? 1;
  const range = Math.max(3600, Math.round((one.days ?? 30) * DAY * Math.min(1, covered)));
  const graph = (name: string) => <QuickGraph expr={seriesText({ __name__: name, sloth_id: one.id })} range={range} />;
  return (
    <section class="card">
      <h2>{one.service} {one.name}</h2>
      {Object.keys(one.labels).length > 0 && <p><code>{seriesText(one.labels)}</code></p>}
      {covered < 1 && <p class="note">Events were counted for {percent(covered)} of the period so far. The figures are about this part.</p>}
      <div class="columns">
        <div><h3>Error budget remaining</h3>{graph("slo:period_error_budget_remaining:ratio")}</div>
        <div><h3>Burn rate (1 uses up the budget in exactly one period)</h3>{graph("slo:current_burn_rate:ratio")}</div>
      </div>
    </section>
  );
}
