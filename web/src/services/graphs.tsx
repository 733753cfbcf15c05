/* Rate, errors and duration of one service over time. */
import { useMemo } from "preact/hooks";
import { post, type Labels, type Warn } from "../api";
import { spanText, timeText } from "../format";
import { Graph } from "../graph";
import { ageClass, useWarned } from "../loading";
import { Notes, Problem } from "../parts";
import { NEW_PANEL, queryHref } from "../place";
import { latestRange, type Period } from "../range";
import { markOf, type Exemplar } from "../results";
import { linesOf, type Line } from "../series";
import { useSettings } from "../settings";
import type { PageTime } from "../time";
import { ranged, stepsOf } from "./api";
import { errorShare, historyOf, serviceKey, type Service } from "./fleet";
import { keyOf } from "../identity";
import { exemplarQuery, SPANS } from "./promql";
import type { RequestQueries } from "./requests";
import { loadReleases } from "./signals";

const POINTS = 120;
const EXEMPLARS = 30;
const HEIGHT = 170;
const [GREEN, BLUE, PURPLE, RED] = ["rgb(90 167 138)", "rgb(43 143 168)", "rgb(154 111 208)", "rgb(224 67 47)"];
const QUANTILES = [
  [0.5, GREEN],
  [0.95, BLUE],
  [0.99, PURPLE],
] as const;
const NO_MARKS: never[] = [];

/** Returns the slowest exemplar of each part of the period. All of them would hide the graph. */
function slowest(exemplars: Exemplar[], { start, end }: Period): Exemplar[] {
  const ascending = exemplars.sort((a, b) => Number(a.value) - Number(b.value));
  return [
    ...new Map(
      ascending.map((one) => [Math.floor((EXEMPLARS * (one.timestamp - start)) / (end - start)), one]),
    ).values(),
  ];
}

const lineOf = (name: string, colour: string, values: Line["values"]): Line => ({
  metric: { "": name },
  colour,
  values,
  last: NaN,
  mean: NaN,
  max: NaN,
});

async function load(service: Service, requests: RequestQueries, period: Period, signal: AbortSignal, warn: Warn) {
  const queries = service.isTraced ? SPANS : requests;
  const steps = stepsOf(period, POINTS, queries.windowMin);
  const { times, window } = steps;
  const isOwn = (labels: Labels) => serviceKey(labels) === keyOf(service);
  const own = async (query: string) => (await ranged(query, steps, signal, warn)).filter(({ metric }) => isOwn(metric));
  const [exemplars, rates, ...latencies] = await Promise.all([
    post<{ seriesLabels: Labels; exemplars: Exemplar[] }[]>(
      "query_exemplars",
      { query: exemplarQuery(service.name), ...period },
      signal,
    ),
    own(queries.rate(window, service.name)),
    ...QUANTILES.map(([quantile]) => own(queries.latency(quantile, window, service.name))),
  ]);
  const history = historyOf(rates, times).get(keyOf(service));
  return (
    history && {
      times,
      window,
      queries,
      exemplars: slowest(
        exemplars.data.flatMap((one) => (isOwn(one.seriesLabels) ? one.exemplars : [])),
        period,
      ),
      rate: [
        lineOf(
          "requests/s",
          BLUE,
          history.map((one) => one && one.rate),
        ),
      ],
      errors: [
        lineOf(
          "% of requests",
          RED,
          history.map((one) => one && 100 * errorShare(one)),
        ),
      ],
      latency: QUANTILES.map(([quantile, colour], n) =>
        lineOf(`p${100 * quantile}`, colour, linesOf(latencies[n], times, false)[0]?.values ?? times.map(() => null)),
      ),
    }
  );
}

interface GraphsProps {
  service: Service;
  requests: RequestQueries;
  time: PageTime;
}

export function Graphs({ service, requests, time: { period, zoom } }: GraphsProps) {
  const { traces } = useSettings();
  /* Another range may have other metrics, which are known a moment later. */
  const keys = [period, requests.rate(requests.windowMin)];
  const { data, error, warnings, state } = useWarned(
    (signal, warn) => load(service, requests, period, signal, warn),
    keys,
  );
  const releases = useWarned((signal, warn) => loadReleases(service, requests, period, signal, warn), keys);
  const marks = useMemo(() => data?.exemplars.map(markOf) ?? [], [data, traces]);
  const notes = <Notes texts={[...new Set([...warnings, ...releases.warnings])]} />;
  if (!data) return error ? <Problem error={error} what="Cannot get the metrics of the service." /> : notes;
  const href = (expr: string, exemplars = false) =>
    queryHref({
      panels: [{ ...NEW_PANEL, expr, exemplars }],
      range: period.end - period.start,
      end: latestRange().end ?? undefined,
      step: null,
    });
  const common = { times: data.times, focus: -1, height: HEIGHT, onZoom: zoom, annotations: releases.data };
  return (
    <>
      <p class="links">
        {releases.data?.slice(-5).map(({ time, text }) => (
          <span>
            Version <b>{text}</b> since {timeText(time).slice(0, 16)}
          </span>
        ))}
        {Boolean(releases.error) && <span>Cannot get the versions: {(releases.error as Error).message}</span>}
        <span class="state">
          From {service.isTraced ? "spans" : "request metrics"}. Each point covers {spanText(data.window)}.
        </span>
      </p>
      {notes}
      <div class={`service-graphs ${ageClass({ state })}`}>
        <section class="card">
          <h3>
            <a href={href(data.queries.rate(data.window, service.name))}>Requests per second</a>
          </h3>
          <Graph {...common} stack lines={data.rate} unit="" marks={NO_MARKS} label="Graph of the rate" />
        </section>
        <section class="card">
          <h3>
            <a href={href(data.queries.rate(data.window, service.name, ["span_name"]))}>Errors in %</a>
          </h3>
          <Graph {...common} stack lines={data.errors} unit="" marks={NO_MARKS} label="Graph of the errors" />
        </section>
        <section class="card">
          <h3>
            <a href={href(data.queries.latency(0.95, data.window, service.name), true)}>Latency</a>
            {data.latency.map(({ metric, colour }) => (
              <span key={colour}>
                <i class="swatch" style={{ background: colour }} />
                {metric[""]}
              </span>
            ))}
            {marks.length > 0 && <span>◆ trace</span>}
          </h3>
          <Graph
            {...common}
            stack={false}
            lines={data.latency}
            unit="seconds"
            marks={marks}
            label="Graph of the latency"
          />
        </section>
      </div>
    </>
  );
}
