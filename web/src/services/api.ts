/* Loads what the pages of services show. */
import { ApiError, call, get, post, type Series } from "../api";
import { labelValues } from "../logs/api";
import type { Period } from "../range";
import { chooseStep, gridOf } from "../series";
import { loadSlos } from "../slo-results";
import { eitherRates, fleetOf, type Alert, type Fleet } from "./fleet";
import { callsQuery, latencyQuery, rateQuery, requestLatencyQuery, requestRateQuery } from "./promql";

const WINDOW_MIN = 60; /* Four samples of span metrics. */
/** A mean over a longer time would hide an outage that has just begun, and show one that is over. */
const WINDOW_MAX = 300;

/** Returns the seconds at the end of a period that the state and the numbers of services describe. */
export const windowOf = ({ start, end }: Period): number => Math.min(WINDOW_MAX, Math.max(WINDOW_MIN, end - start));

/** Returns about `points` times in a period, and the window of rates at these times. */
export function stepsOf({ start, end }: Period, points: number) {
  const step = chooseStep(end - start, points);
  const first = end - Math.floor((end - start) / step) * step;
  return { params: { start: first, end, step }, times: gridOf(first, end, step), window: Math.max(WINDOW_MIN, step) };
}

export const instant = async (query: string, { end }: Period, signal: AbortSignal): Promise<Series[]> =>
  (await post<{ result: Series[] }>("query", { query, time: end }, signal)).data.result;

export const ranged = async (
  query: string,
  { params }: ReturnType<typeof stepsOf>,
  signal: AbortSignal,
): Promise<Series[]> => (await post<{ result: Series[] }>("query_range", { query, ...params }, signal)).data.result;

/** A source that fails is named in `problems`, and the others are shown. One that this process does not have is no problem. */
export async function loadFleet(period: Period, signal: AbortSignal): Promise<Fleet & { problems: string[] }> {
  const problems = new Set<string>();
  const optional = <T>(what: string, list: Promise<T[]>) =>
    list.catch((error): T[] => {
      if (!(error instanceof ApiError && error.status === 404))
        problems.add(`Cannot get the ${what}: ${error.message}`);
      return [];
    });
  const window = windowOf(period);
  const metrics = (query: string) => optional("span metrics", instant(query, period, signal));
  const requests = (query: string) => optional("request metrics", instant(query, period, signal));
  const whole = Math.max(window, period.end - period.start);
  const [
    rates,
    latencies,
    requestRates,
    requestLatencies,
    usualRates,
    calls,
    failedCalls,
    alerts,
    slos,
    logged,
    traced,
  ] = await Promise.all([
    metrics(rateQuery(window)),
    metrics(latencyQuery(0.95, window)),
    requests(requestRateQuery(window)),
    requests(requestLatencyQuery(0.95, window)),
    Promise.all([metrics(rateQuery(whole)), requests(requestRateQuery(whole))]).then((both) => eitherRates(...both)),
    metrics(callsQuery(false, window)),
    metrics(callsQuery(true, window)),
    optional(
      "alerts",
      get<{ alerts: Alert[] }>("alerts", {}, signal).then(({ data }) => data.alerts),
    ),
    optional("SLOs", loadSlos(signal)),
    optional("services with logs", labelValues("service_name", { ...period }, signal)),
    optional(
      "services with spans",
      call("jaeger/api/services", {}, { signal }).then(
        async (response): Promise<string[]> => (await response.json()).data ?? [],
      ),
    ),
  ]);
  return {
    ...fleetOf({
      window,
      rates,
      latencies,
      requestRates,
      requestLatencies,
      usualRates,
      calls,
      failedCalls,
      alerts,
      slos,
      names: [...logged, ...traced],
    }),
    problems: [...problems],
  };
}
