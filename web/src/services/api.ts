/* Loads what the pages of services show. */
import { loadAlertSeries, sentAlerts } from "../alerts/active";
import { ApiError, browseSeries, call, get, unlessForbidden, type Params, type Series, type Warn } from "../api";
import { labelValues } from "../loki/api";
import type { Period } from "../range";
import { loadConventions, metricsOf } from "../request-metrics";
import { chooseStep, gridOf } from "../series";
import { loadSlos } from "../slo-results";
import { fleetOf, type Alert, type Fleet, type Sources } from "./fleet";
import { callsQuery, DATABASES, overflowQuery, slowdownQuery, SPANS, TARGETS_QUERY } from "./promql";
import { requestQueries, type RequestQueries } from "./requests";

const WINDOW_MIN = SPANS.windowMin;
/** A mean over a longer time would hide an outage that has just begun, and show one that is over. */
const WINDOW_MAX = 300;

/** Returns the seconds at the end of a period that the state and the numbers of services describe. */
export const windowOf = ({ start, end }: Period): number => Math.min(WINDOW_MAX, Math.max(WINDOW_MIN, end - start));

/** Returns about `points` times in a period, up to the last one with complete span metrics, and the window of rates at these times. */
export function stepsOf({ start, end: wanted }: Period, points: number, windowMin = WINDOW_MIN) {
  const end = Math.max(start, Math.min(wanted, lastComplete()));
  const step = chooseStep(wanted - start, points);
  const first = end - Math.floor((end - start) / step) * step;
  return { params: { start: first, end, step }, times: gridOf(first, end, step), window: Math.max(windowMin, step) };
}

/** Span metrics are up to 27 s behind, which would make a rate at the present too low by a changing part. */
const lastComplete = () => 15 * Math.floor(Date.now() / 15000) - 15;

/** An empty query has no result. */
export const instant = async (query: string, { end }: Period, signal: AbortSignal, warn: Warn): Promise<Series[]> =>
  query ? browseSeries("query", { query, time: Math.min(end, lastComplete()) }, signal, warn) : [];

export const ranged = async (
  query: string,
  { params }: ReturnType<typeof stepsOf>,
  signal: AbortSignal,
  warn: Warn,
): Promise<Series[]> => (query ? browseSeries("query_range", { query, ...params }, signal, warn) : []);

/** Returns the queries on those request metrics that have samples in a period, or in the window before it, and the jobs that have only other
 * metrics at its end. Lists of label values answer that without a query over all series. */
async function loadRequestMetrics(period: Period, signal: AbortSignal) {
  const conventions = await loadConventions(signal);
  const selector = `{__name__=~"${[...new Set(conventions.flatMap(metricsOf))].join("|")}"}`;
  /* A later end than that of `up` would make a job that has just begun to be scraped look pushed. */
  const end = Math.min(period.end, lastComplete());
  const values = async (label: string, params: Params) =>
    (await get<string[]>(`label/${label}/values`, { ...params, browse: 1 }, signal)).data;
  const ofRequests = { "match[]": selector, start: period.start - WINDOW_MAX, end: period.end };
  const [names, jobs, jobsWithRequests] = await Promise.all([
    values("__name__", ofRequests),
    values("job", { start: end - WINDOW_MAX, end }),
    values("job", ofRequests).then((list) => new Set(list)),
  ]);
  return {
    queries: requestQueries(conventions, new Set(names)),
    jobsWithoutRequests: jobs.filter((job) => !jobsWithRequests.has(job)),
  };
}

export interface LoadedFleet extends Fleet {
  requests: RequestQueries;
  /** What is missing or wrong in it. */
  problems: string[];
}

/** A source that fails is named in `problems`, like the warnings of queries, and the others are shown. One that this process does not have is no problem, and neither is
 * a list that the user may not see. It fails only if the server does not respond. */
export async function loadFleet(period: Period, signal: AbortSignal): Promise<LoadedFleet> {
  const problems = new Set<string>();
  const failures = new Map<string, unknown>();
  const fail = (what: string, error: Error) => {
    failures.set(what, error);
    problems.add(`Cannot get the ${what}: ${error.message}`);
  };
  const ask = (query: string) => instant(query, period, signal, (text) => problems.add(text));
  const optional = <T>(what: string, list: Promise<T[]>) =>
    list.catch((error): T[] => {
      if (!(error instanceof ApiError && error.status === 404)) fail(what, error);
      return [];
    });
  const allowed = <T>(what: string, list: Promise<T[]>) =>
    optional(
      what,
      unlessForbidden(list).then((items) => items ?? []),
    );
  const { queries, jobsWithoutRequests } = await loadRequestMetrics(period, signal).catch((error) => {
    fail("request metrics", error);
    return { queries: requestQueries([], new Set()), jobsWithoutRequests: [] };
  });
  const window = windowOf(period);
  const metrics = (query: string) => optional("span metrics", ask(query));
  const requests = (query: string) => optional("request metrics", ask(query));
  const whole = Math.max(window, period.end - period.start);
  const traced = call("jaeger/api/services", {}, { signal }).then(
    async (response): Promise<string[]> => (await response.json()).data ?? [],
  );
  const joined = async <T>(...lists: Promise<T[]>[]) => (await Promise.all(lists)).flat();
  /* Without the present rates, the usual ones would make every service silent. */
  const presentAndUsual = (what: string, query: (seconds: number) => string) => {
    const [now, usual] = [window, whole].map((seconds) => ask(query(seconds)));
    return [now, Promise.all([now, usual]).then(() => usual)].map((list) => optional(what, list));
  };
  const [rates, usualRates] = presentAndUsual("span metrics", (seconds) =>
    SPANS.rate(seconds, undefined, ["span_kind"]),
  );
  const [requestRates, usualRequestRates] = presentAndUsual("request metrics", queries.rate);
  const alerts = Promise.all([
    allowed(
      "alerts",
      get<{ alerts: Alert[] }>("alerts", {}, signal).then(({ data }) => data.alerts),
    ),
    optional("alerts of senders", loadAlertSeries(signal)),
  ]).then(([own, series]) => [...own, ...sentAlerts(series, own)]);
  const pending: { [K in keyof Sources]: Sources[K] | Promise<Sources[K]> } = {
    window,
    rates,
    latencies: metrics(SPANS.latency(0.95, window)),
    usualRates,
    requestRates,
    requestLatencies: requests(queries.latency(0.95, window)),
    usualRequestRates,
    slowdowns: joined(
      ...[queries, SPANS, DATABASES].map((kind) =>
        optional("usual latencies", ask(slowdownQuery(kind, window, whole))),
      ),
    ),
    calls: metrics(callsQuery(false, window)),
    failedCalls: metrics(callsQuery(true, window)),
    databaseLatencies: metrics(DATABASES.latency(0.95, window)),
    targets: optional("targets", ask(TARGETS_QUERY)),
    reporters: requests(queries.reporters(whole)),
    jobsWithoutRequests,
    alerts,
    slos: allowed("SLOs", loadSlos(signal)),
    names: joined(
      allowed("services with logs", labelValues("service_name", { ...period }, signal)),
      allowed("services with spans", traced),
    ),
  };
  const sources = await Promise.all(Object.entries(pending).map(async ([name, list]) => [name, await list]));
  const [overflow, pairs] = await Promise.all([
    metrics(overflowQuery(window)),
    optional(
      "pairs of senders",
      get<{ message: string }[]>("status/ha_pairs", { time: period.end }, signal).then(({ data }) => data),
    ),
  ]);
  for (const { message } of pairs) problems.add(message);
  if (overflow.length > 0)
    problems.add(
      "Span metrics exceed span_metrics.max_label_sets or its limit for a service, so some requests lack their environment or service.",
    );
  const fleet = fleetOf(Object.fromEntries(sources));
  const failure = failures.get("span metrics") ?? failures.get("request metrics");
  if (failure instanceof ApiError && failure.kind === "network") throw failure;
  for (const one of [...fleet.services, ...fleet.jobs]) one.lacksAnswer = Boolean(failure);
  return { ...fleet, requests: queries, problems: [...problems] };
}
