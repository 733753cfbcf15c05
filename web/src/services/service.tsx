/* One service: its alerts, graphs, logs, traces, operations and calls in one time range. The address has `logs` and `traces`. */
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo } from "preact/hooks";
import { useMetricsOnly } from "../access";
import { withWarnings, type Warn } from "../api";
import { logsHref, serviceHref, tracesHref } from "../links";
import { ageClass, useFresh, useWarned } from "../loading";
import { queryLines } from "../loki/api";
import { Lines } from "../logs/lines";
import { Choice, Notes, Problem, Table, type Column } from "../parts";
import { change, type Place } from "../place";
import { pageHref, type Period } from "../range";
import type { PageTime } from "../time";
import { search } from "../traces/api";
import { TraceTable } from "../traces/table";
import { instant, windowOf, type LoadedFleet } from "./api";
import {
  downCount,
  errorShare,
  originsBehind,
  serviceKey,
  trafficBy,
  valuesBy,
  type Alert,
  type Fleet,
  type Service,
} from "./fleet";
import { Graphs } from "./graphs";
import { keyOf, overlaps, scopeText } from "../identity";
import { ServiceMap } from "./map";
import { Budget, DatabaseTable, Errors, latencyText, rateText, redColumns, ServiceLink, State, Window } from "./parts";
import { Pods } from "./pods";
import { SPANS } from "./promql";
import { spansOf, streamsOf } from "./signals";

const ROWS = 8;

interface RecentProps<T> {
  place: Place;
  period: Period;
  /** The title, and in lower case the parameter of the address. */
  title: string;
  /** Name, title and query of each choice. Until the user chooses, the first that has results is shown. */
  choices: [string, string, string][];
  load(query: string, signal: AbortSignal, warn: Warn): Promise<T[]>;
  href(query: string): string;
  children(items: T[]): ComponentChildren;
}

/** The newest lines or traces of a kind. */
function Recent<T>({ place, period, title, choices, load, href, children }: RecentProps<T>) {
  const param = title.toLowerCase();
  const chosen = choices.find(([name]) => name === place.params.get(param));
  const loaded = useFresh(
    (signal) =>
      withWarnings(async (warn) => {
        for (const choice of chosen ? [chosen] : choices) {
          const items = await load(choice[2], signal, warn);
          if (items.length > 0) return { choice, items };
        }
        return { choice: chosen ?? choices.at(-1)!, items: [] };
      }),
    [chosen?.[2]],
    period,
  );
  if (useMetricsOnly()) return null;
  const { data: answer, error } = loaded;
  const data = answer?.data;
  const [name, , query] = data?.choice ?? chosen ?? choices[0];
  return (
    <section class={`card ${ageClass(loaded)}`} aria-label={`${title} of the service`} aria-busy={!data && !error}>
      <div class="links">
        <h3>{title}</h3>
        <Choice
          label={title}
          value={name}
          options={choices.map(([key, text]) => [key, text])}
          onChange={(key) => change(place, { [param]: key }, true)}
        />
        <a href={href(query)}>Open in {title}</a>
      </div>
      <Problem error={error} />
      <Notes texts={answer?.warnings} />
      {data && (data.items.length > 0 ? children(data.items) : <p class="quiet none">None in this range.</p>)}
    </section>
  );
}

function Operations({ service, period }: { service: Service; period: Period }) {
  const { data, error, warnings, state } = useWarned(
    async (signal, warn) => {
      const queries = [
        SPANS.rate(windowOf(period), service.name, ["span_name"]),
        SPANS.latency(0.95, windowOf(period), service.name, ["span_name"]),
      ];
      const [rates, latencies] = await Promise.all(
        queries.map(async (query) =>
          (await instant(query, period, signal, warn)).filter(
            ({ metric }) => metric.span_name && serviceKey(metric) === keyOf(service),
          ),
        ),
      );
      const latency = valuesBy((labels) => labels.span_name, latencies);
      return [...trafficBy((labels) => labels.span_name, rates)]
        .map(([name, traffic]) => ({ name, traffic, latency: latency.get(name) }))
        .sort((a, b) => errorShare(b.traffic) - errorShare(a.traffic) || b.traffic.rate - a.traffic.rate);
    },
    [period],
  );
  if (!data?.length) return <Problem error={error} what="Cannot get the operations." />;
  const hrefOf = (name: string) => tracesHref(spansOf(service, `name = ${JSON.stringify(name)}`));
  const columns: Column<(typeof data)[0]>[] = [
    { title: "operation", by: (one) => one.name, cell: (one) => <a href={hrefOf(one.name)}>{one.name}</a> },
    ...redColumns(),
  ];
  return (
    <section class={`card ${ageClass({ state })}`}>
      <h3>
        Operations <Window period={period} />
      </h3>
      <Notes texts={warnings} />
      <Table label="Operations" columns={columns} rows={data} max={20} />
    </section>
  );
}

/** The alerts of senders have no summary, so those of several pods would all look alike. */
const distinct = (alerts: Alert[]) => [
  ...new Map(alerts.map((one) => [`${one.labels.alertname} ${one.annotations.summary}`, one])).values(),
];

function Summary({ service, fleet }: { service: Service; fleet: Fleet }) {
  const origins = originsBehind(fleet, service.name).filter((one) =>
    overlaps(one, { ...one, environment: service.environment }),
  );
  return (
    <>
      {origins.length > 0 && (
        <p class="verdict warn">
          Calls of this service fail. The errors begin in{" "}
          {origins.map((origin, n) => (
            <>
              {n > 0 && ", "}
              <a href={serviceHref(origin)}>
                <b>{origin.name}</b>
              </a>
            </>
          ))}
          .
        </p>
      )}
      {service.alerts.length > 0 && (
        <p class="verdict bad service-alerts">
          {distinct(service.alerts).map(({ labels, annotations }, n) => (
            <span key={n}>
              <a href={pageHref("alerts", { search: labels.alertname })}>
                <b>{labels.alertname}</b>
              </a>{" "}
              {annotations.summary}
            </span>
          ))}
        </p>
      )}
    </>
  );
}

export function ServicePage({
  place,
  service,
  fleet,
  time,
}: {
  place: Place;
  service: Service;
  fleet: LoadedFleet;
  time: PageTime;
}) {
  const { period } = time;
  const { name } = service;
  const others = fleet.services.filter((one) => one.name === name && one !== service);
  const databases = fleet.databases.filter(({ client }) => client === name);
  const calls = useMemo(() => fleet.calls.filter(({ client, server }) => client === name || server === name), [fleet]);
  const stream = streamsOf(service);
  const spans = (...more: string[]) => spansOf(service, ...more);
  const slow = `duration >= ${Math.max(1, Math.round(1000 * (service.latency ?? 1)))}ms`;
  useLayoutEffect(() => scrollTo(0, 0), []);
  return (
    <div class="service">
      <div class="links service-head">
        <h2>
          <a href={pageHref("services")}>Services</a> / {name} <span class="quiet">{scopeText(service)}</span>
        </h2>
        <span>
          <State service={service} />
        </span>
        {service.traffic && (
          <>
            <span>
              rate <b>{rateText(service.traffic)}</b>
            </span>
            <span>
              errors{" "}
              <b>
                <Errors traffic={service.traffic} />
              </b>
            </span>
          </>
        )}
        {service.latency !== undefined && (
          <span>
            p95 <b>{latencyText(service.latency)}</b>
          </span>
        )}
        <Window period={period} />
        {service.budgets.map((one) => (
          <span key={one.name}>
            <a href={pageHref("slos", { search: name })}>{one.name}</a> budget{" "}
            <b>
              <Budget {...one} />
            </b>
          </span>
        ))}
      </div>
      {others.length > 0 && (
        <p class="links">
          {others.slice(0, 20).map((one) => (
            <span>
              <ServiceLink service={one} />{" "}
              <State service={{ ...one, targets: [], slowdown: undefined, isOrigin: false }} />
            </span>
          ))}
        </p>
      )}
      <Summary service={service} fleet={fleet} />
      <Graphs service={service} requests={fleet.requests} time={time} />
      {service.targets.length > 0 && (!service.isTraced || downCount(service) > 0) && (
        <Pods targets={service.targets} time={time} />
      )}
      {databases.length > 0 && (
        <section class="card">
          <h3>
            Databases <Window period={period} />
            {others.length > 0 && <span class="quiet">, for all services of this name</span>}
          </h3>
          <DatabaseTable databases={databases} />
        </section>
      )}
      <Recent
        place={place}
        period={period}
        title="Logs"
        href={logsHref}
        load={(query, signal, warn) => queryLines(query, period, { limit: ROWS }, signal, warn)}
        choices={[
          ["errors", "Errors", `${stream} | detected_level=~"error|critical|fatal"`],
          ["warnings", "Warnings", `${stream} | detected_level="warn"`],
          ["all", "All", stream],
        ]}
      >
        {(entries) => <Lines entries={entries} />}
      </Recent>
      <Recent
        place={place}
        period={period}
        title="Traces"
        href={tracesHref}
        load={(query, signal, warn) => search(query, period, ROWS, signal, warn)}
        choices={[
          ["failed", "Failed", spans("status = error")],
          ["slow", "Slow", spans(slow)],
          ["all", "All", spans()],
        ]}
      >
        {(traces) => <TraceTable traces={traces} toSpan />}
      </Recent>
      <div class="columns">
        <Operations service={service} period={period} />
        {calls.length > 0 && (
          <section class="card">
            <h3>Calls</h3>
            <ServiceMap
              services={fleet.services.filter((one) => overlaps(one, { ...one, environment: service.environment }))}
              databases={databases}
              calls={calls}
              marked={(one) => one === name}
            />
          </section>
        )}
      </div>
    </div>
  );
}
