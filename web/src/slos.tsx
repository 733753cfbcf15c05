/* Service level objectives: how much of each error budget is left, and its burn rate. */
import { plural, seriesText } from "./format";
import { serviceHref, serviceOf } from "./links";
import { useLoaded } from "./loading";
import { Dialog, Empty, LoadView, Table, type Column } from "./parts";
import { change, useParam, type Place } from "./place";
import { QuickGraph } from "./quick";
import { loadSlos, verdictOf, type SloResult } from "./slo-results";

const POLL_MS = 30000;
const DAY = 86400;
const ROWS = 25;

const percent = (value: number | null, digits = 1): string =>
  value === null ? "–" : `${Number((100 * value).toFixed(Math.abs(value) < 10 ? digits : 0))} %`;
const keyOf = (one: SloResult) => one.id + seriesText(one.own);
const titleOf = (one: SloResult) => `${one.service} ${one.name}`;

function Subject({ one }: { one: SloResult }) {
  const service = serviceOf(one.labels);
  const others = Object.entries(one.own)
    .filter(([, value]) => value !== service)
    .map((pair) => pair.join("="));
  const name = service ?? one.service;
  return (
    <>
      <a href={serviceHref(name, { range: 3600, end: null })} title="Open this service">
        <b>{name}</b>
      </a>{" "}
      {others.join(", ")}
    </>
  );
}

function Verdict({ one }: { one: SloResult }) {
  const [colour, text] = verdictOf(one);
  return (
    <span class={`state-${colour}`} title={one.alerts.map((alert) => `${alert.name} (${alert.severity})`).join(", ")}>
      {text}
    </span>
  );
}

export function SlosPage({ place }: { place: Place }) {
  const loaded = useLoaded(loadSlos, [], POLL_MS);
  return (
    <LoadView of={loaded} what="Cannot get the SLOs.">
      <Slos place={place} data={loaded.data ?? []} />
    </LoadView>
  );
}

function Slos({ place, data }: { place: Place; data: SloResult[] }) {
  const [search, setSearch] = useParam(place, "search");
  if (data.length === 0) {
    return (
      <Empty title="There are no SLOs.">
        <p>
          A service level objective (SLO) says which share of requests must succeed. Name files under{" "}
          <code>ruler.slo_files</code> in the configuration; <code>docs/how-to/slos.md</code> has examples.
        </p>
      </Empty>
    );
  }
  const columns: Column<SloResult>[] = [
    { title: "service", by: (one) => serviceOf(one.labels) ?? one.service, cell: (one) => <Subject one={one} /> },
    {
      title: "SLO",
      by: titleOf,
      cell: (one) => (
        <button
          type="button"
          class="plain link"
          title="Show its graphs"
          onClick={() => change(place, { slo: keyOf(one) })}
        >
          {titleOf(one)}
        </button>
      ),
    },
    { title: "state", cell: (one) => <Verdict one={one} /> },
    {
      title: "objective",
      number: true,
      by: (one) => one.objective,
      cell: (one) => `${percent(one.objective, 4)} in ${one.days ?? "–"} days`,
    },
    {
      title: "error budget remaining",
      number: true,
      by: (one) => one.budgetRemaining ?? NaN,
      cell: ({ budgetRemaining: left }) => (
        <>
          {percent(left)}{" "}
          <meter
            min={0}
            max={1}
            low={0.1}
            high={0.25}
            optimum={1}
            value={Math.max(0, left ?? 0)}
            aria-label="Error budget remaining"
          />
        </>
      ),
    },
    {
      title: "burn rate",
      number: true,
      by: (one) => one.currentBurnRate ?? NaN,
      cell: ({ currentBurnRate: burn }) => (burn === null ? "–" : `${Number(burn.toPrecision(3))}×`),
    },
  ];
  const count = (colour: string) => data.filter((one) => verdictOf(one)[0] === colour).length;
  const found = data.filter((one) =>
    `${titleOf(one)} ${Object.values(one.labels).join(" ")}`.toLowerCase().includes(search.toLowerCase()),
  );
  const warnings = new Set(data.flatMap((one) => (one.warning ? [`${titleOf(one)}: ${one.warning}`] : [])));
  const shown = data.find((one) => keyOf(one) === place.params.get("slo"));
  return (
    <>
      <p class={`verdict ${count("firing") > 0 ? "bad" : count("pending") > 0 ? "warn" : "good"}`} role="status">
        {count("inactive")} of {plural(data.length, "SLO")} on track.
        {count("firing") > 0 && ` ${count("firing")} missed or with an alert.`}
      </p>
      {[...warnings].map((warning) => (
        <p key={warning} class="note">
          {warning}
        </p>
      ))}
      <div class="tools">
        <input
          type="search"
          aria-label="Search SLOs"
          placeholder="Search"
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
      </div>
      <section class="card">
        <h2>SLOs, the worst first</h2>
        <Table label="SLOs" columns={columns} rows={found} max={ROWS} />
      </section>
      {shown && <Details one={shown} onClose={() => change(place, { slo: null })} />}
    </>
  );
}

function Details({ one, onClose }: { one: SloResult; onClose(): void }) {
  const covered = one.periodCovered ?? 1;
  const range = Math.max(3600, Math.round((one.days ?? 30) * DAY * Math.min(1, covered)));
  const selector = (name: string) => seriesText({ __name__: name, sloth_id: one.id, ...one.own });
  return (
    <Dialog title={[titleOf(one), ...Object.values(one.own)].join(", ")} onClose={onClose}>
      {Object.keys(one.labels).length > 0 && (
        <p>
          <code>{seriesText(one.labels)}</code>
        </p>
      )}
      {covered < 1 && (
        <p class="note">
          Events were counted for {percent(covered)} of the period so far. The figures are about this part.
        </p>
      )}
      <h3>Error budget remaining, in percent</h3>
      <QuickGraph expr={`100 * ${selector("slo:period_error_budget_remaining:ratio")}`} range={range} />
      <h3>Burn rate (1 uses up the error budget in exactly one period)</h3>
      <QuickGraph expr={selector("slo:current_burn_rate:ratio")} range={range} />
    </Dialog>
  );
}
