/* The Services page. Its address has `view`, `search` and `only`, or the `service` that it is about, and `namespace` and `environment`. */
import { useMemo } from "preact/hooks";
import { plural } from "../format";
import { useLoaded, useWarned } from "../loading";
import { Choice, Empty, LoadView, Notes, Problem, Table, type Column } from "../parts";
import { change, useParam, type Place } from "../place";
import type { Period } from "../range";
import { useTime } from "../time";
import { loadFleet, ranged, stepsOf, type LoadedFleet } from "./api";
import { eitherRates, HEALTHS, historyOf, isUnwell, unmeasured, type Service, type Traffic } from "./fleet";
import { keyOf, meantBy } from "../identity";
import { ServiceMap } from "./map";
import { Budget, JobTable, redColumns, ServiceLink, State, Window } from "./parts";
import { SPANS } from "./promql";
import type { RequestQueries } from "./requests";
import { ServicePage } from "./service";

const VIEWS = [
  ["list", "List"],
  ["map", "Map"],
] as const;
const POINTS = 60;

const SCOPES = ["namespace", "environment"] as const;

/** All requests over time, and the failed ones in front of them. */
function Sparkline({ history = [] }: { history?: (Traffic | null)[] }) {
  const highest = Math.max(...history.map((one) => one?.rate ?? 0));
  if (!(highest > 0)) return null;
  const area = (part: keyof Traffic) =>
    `M0,1${history.map((one, n) => `V${(1 - (one?.[part] ?? 0) / highest).toFixed(2)}H${n + 1}`).join("")}V1`;
  return (
    <svg class="service-spark" viewBox={`0 0 ${history.length} 1`} preserveAspectRatio="none" aria-hidden="true">
      <path d={area("rate")} />
      <path d={area("errors")} />
    </svg>
  );
}

function List({ services, queries, period }: { services: Service[]; queries: RequestQueries; period: Period }) {
  const { data: histories, warnings } = useWarned(
    async (signal, warn) => {
      const steps = stepsOf(period, POINTS);
      const [spans, requests] = await Promise.all(
        [SPANS, queries].map(({ rate, windowMin }) =>
          ranged(rate(Math.max(windowMin, steps.window)), steps, signal, warn),
        ),
      );
      /* In a young store, the time before the first sample would leave only a few pixels for the rest. */
      const rates = eitherRates(spans, requests);
      const first = rates.reduce((time, { values }) => Math.min(time, values?.[0][0] ?? time), period.end);
      return historyOf(
        rates,
        steps.times.filter((time) => time >= first),
      );
    },
    [period, queries.rate(queries.windowMin)],
  );
  const columns: Column<Service>[] = [
    {
      title: "service",
      by: (one) => one.name,
      cell: (one) => <ServiceLink service={one} />,
    },
    { title: "state", by: (one) => services.indexOf(one), cell: (one) => <State service={one} /> },
    {
      title: "requests and errors",
      cell: (one) => histories?.has(keyOf(one)) && <Sparkline history={histories.get(keyOf(one))} />,
    },
    ...redColumns<Service>(),
    {
      title: "error budget",
      number: true,
      by: (one) => -(one.budgets[0]?.remaining ?? NaN),
      cell: ({ budgets: [lowest] }) => lowest && <Budget {...lowest} />,
    },
    {
      title: "firing alerts",
      by: (one) => -one.alerts.length,
      cell: (one) => [...new Set(one.alerts.map(({ labels }) => labels.alertname))].join(", "),
    },
  ];
  return (
    <>
      <Notes texts={warnings} />
      <Table label="Services" columns={columns} rows={services} />
    </>
  );
}

const Jobs = ({ jobs }: { jobs: Service[] }) => (
  <section class="card service-overview">
    <h2>Jobs without known request metrics</h2>
    <p class="quiet">
      It is not known whether their requests fail. If one of them counts requests, name its metric in the setting{" "}
      <code>services.request_metrics</code>. <code>docs/reference/web.md</code> has an example.
    </p>
    <JobTable label="Jobs without known request metrics" jobs={jobs} />
  </section>
);

function Overview({ place, fleet, period }: { place: Place; fleet: LoadedFleet; period: Period }) {
  const [search, setSearch] = useParam(place, "search");
  const view = place.params.get("view") === "map" ? "map" : "list";
  const only = place.params.has("only");
  const matches = (name: string) => name.toLowerCase().includes(search.toLowerCase());
  const isInScope = (one: Service) => SCOPES.every((part) => [null, one[part]].includes(place.params.get(part)));
  const isWanted = (one: Service) => matches(one.name) && (!only || isUnwell(one));
  const scoped = useMemo(
    () => fleet.services.filter(isInScope),
    [fleet, ...SCOPES.map((part) => place.params.get(part))],
  );
  const shown = useMemo(() => scoped.filter(isWanted), [scoped, search, only]);
  /* The map keeps the neighbours of the chosen services. */
  const calls = useMemo(() => {
    const names = new Set(shown.map((one) => one.name));
    return fleet.calls.filter(({ client, server }) => names.has(client) || names.has(server));
  }, [shown]);
  const count = (health: string) => scoped.filter((one) => one.health === health).length;
  /* Without the answers, a count of 0 would only say that none is known. */
  const counted = scoped.some((one) => one.lacksAnswer)
    ? HEALTHS.filter((health) => count(health) > 0)
    : [...(count("down") > 0 ? ["down"] : []), "failing", "silent", "slow", "degraded"];
  const unknown = fleet.jobs.filter(isInScope).filter(isWanted);
  const jobs = unknown.length > 0 && <Jobs jobs={unknown} />;
  if (fleet.services.length === 0) {
    return (
      <>
        {fleet.problems.length === 0 && (
          <Empty title="There are no services yet.">
            <p>
              A service appears when it sends spans, logs or request metrics, or has an SLO or a firing alert.{" "}
              <code>docs/how-to/sending-traces.md</code> has examples.
            </p>
          </Empty>
        )}
        {jobs}
      </>
    );
  }
  return (
    <>
      <section class="card service-overview">
        <div class="tools">
          <Choice label="View" value={view} options={VIEWS} onChange={(chosen) => change(place, { view: chosen })} />
          <input
            type="search"
            aria-label="Search services"
            placeholder="Search"
            value={search}
            onInput={(event) => setSearch(event.currentTarget.value)}
          />
          {SCOPES.map((part) => {
            const chosen = place.params.get(part) ?? "";
            const values = [...new Set([chosen, ...[...fleet.services, ...fleet.jobs].map((one) => one[part])])]
              .filter(Boolean)
              .sort();
            return (
              values.length > 0 && (
                <select
                  aria-label={part}
                  value={chosen}
                  onChange={(event) => change(place, { [part]: event.currentTarget.value })}
                >
                  <option value="">All {part}s</option>
                  {values.map((value) => (
                    <option key={value}>{value}</option>
                  ))}
                </select>
              )
            );
          })}
          <label>
            <input type="checkbox" checked={only} onChange={() => change(place, { only: only ? null : "problems" })} />{" "}
            Only with problems
          </label>
          <span class="state" role="status">
            {plural(scoped.length, "service")}: {counted.map((health) => `${count(health)} ${health}`).join(", ")}
            {jobs && `; below, ${plural(unknown.length, "job")} without known requests`}
          </span>
          <Window period={period} />
        </div>
        {view === "map" ? (
          <ServiceMap
            services={scoped}
            databases={fleet.databases}
            calls={calls}
            marked={search ? matches : undefined}
          />
        ) : (
          <List services={shown} queries={fleet.requests} period={period} />
        )}
      </section>
      {jobs}
    </>
  );
}

export function ServicesPage({ place }: { place: Place }) {
  const time = useTime(place);
  const loaded = useLoaded((signal) => loadFleet(time.period, signal), [time.period]);
  const fleet = loaded.data;
  const name = place.params.get("service");
  const [namespace, environment] = SCOPES.map((part) => place.params.get(part) ?? "");
  const wanted = { name: name ?? "", namespace, environment };
  const meant = meantBy(fleet?.services ?? [], wanted);
  const service =
    [...meant, ...(fleet?.jobs ?? [])].find((one) => keyOf(one) === keyOf(wanted)) ?? meant[0] ?? unmeasured(wanted);
  return (
    <>
      {time.bar}
      <LoadView of={loaded} what="Cannot get the services.">
        {fleet?.problems.map((text) => (
          <Problem key={text} error={text} />
        ))}
        {name && fleet ? (
          <ServicePage key={keyOf(service)} place={place} service={service} fleet={fleet} time={time} />
        ) : (
          fleet && <Overview place={place} fleet={fleet} period={time.period} />
        )}
      </LoadView>
    </>
  );
}
