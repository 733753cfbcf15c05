/* What metrics, alerts, SLOs and logs say about each service. Nothing here uses the document. */
import type { Labels, Series } from "../api";
import { serviceOf } from "../links";
import { linesOf } from "../series";
import type { Objective } from "../slo-results";
import { STATUS_LABELS } from "./promql";

/* Shares of failed requests. */
const ERRORS_BAD = 0.05;
const ERRORS_WARN = 0.01;
/** A service is silent if at least so many requests are missing. Fewer can be chance. */
const MISSING_REQUESTS_MIN = 10;

export const HEALTHS = ["failing", "silent", "degraded", "healthy", "unknown"] as const;
export type Health = (typeof HEALTHS)[number];

export interface Alert {
  labels: Labels;
  annotations: Labels;
  state: string;
}

/** Requests per second. */
export interface Traffic {
  rate: number;
  errors: number;
}

export interface Call extends Traffic {
  client: string;
  server: string;
}

export interface Service {
  name: string;
  health: Health;
  /** Missing without span metrics and request metrics. */
  traffic?: Traffic;
  /** The 95th percentile in seconds. */
  latency?: number;
  /** Those that are firing. */
  alerts: Alert[];
  /** The share of each error budget that remains, the lowest first. */
  budgets: { name: string; remaining: number }[];
  /** It fails, and its own calls do not explain that. */
  isOrigin: boolean;
}

export interface Fleet {
  /** The worst first. */
  services: Service[];
  calls: Call[];
}

export interface Sources {
  /** Seconds at the end of the range. All rates and latencies but `usualRates` are those of this window. */
  window: number;
  /** From span metrics. */
  rates: Series[];
  latencies: Series[];
  /** From request metrics. */
  requestRates: Series[];
  requestLatencies: Series[];
  /** In the whole range, from either. */
  usualRates: Series[];
  calls: Series[];
  failedCalls: Series[];
  alerts: Alert[];
  slos: Pick<Objective, "service" | "name" | "labels" | "budgetRemaining">[];
  /** Services that have logs or spans. */
  names: string[];
}

const numberOf = (series: Series) => Number(series.value?.[1]);
const isError = ({ metric }: Series) =>
  STATUS_LABELS.some((label) => /^(5..|(STATUS_CODE_)?ERROR)$/i.test(metric[label]));

/** Returns the rates of span metrics, and those of request metrics for the services that have no spans. Request metrics without a status
 * are left out, because they would make a failing service look healthy. */
export function eitherRates(spans: Series[], requests: Series[]): Series[] {
  const isActive = ({ value, values }: Series) =>
    (value ? [value] : (values ?? [])).some(([, text]) => Number(text) > 0);
  const traced = new Set(spans.filter(isActive).map(({ metric }) => metric.service));
  return [
    ...spans,
    ...requests.filter(({ metric }) => !traced.has(metric.service) && STATUS_LABELS.some((label) => metric[label])),
  ];
}

export const errorShare = (traffic?: Traffic): number => (traffic?.rate ? traffic.errors / traffic.rate : 0);

export function healthOf(traffic?: Traffic): Health {
  const share = errorShare(traffic);
  return share >= ERRORS_BAD ? "failing" : share >= ERRORS_WARN ? "degraded" : traffic?.rate ? "healthy" : "unknown";
}

/** Adds up the result of an instant query by status_code for each value of a label. */
export function trafficBy(label: string, rates: Series[]): Map<string, Traffic> {
  const found = new Map<string, Traffic>();
  for (const series of rates.filter(({ metric }) => metric[label])) {
    const { rate, errors } = found.get(series.metric[label]) ?? { rate: 0, errors: 0 };
    found.set(series.metric[label], {
      rate: rate + numberOf(series),
      errors: errors + (isError(series) ? numberOf(series) : 0),
    });
  }
  return found;
}

/** Returns the numbers of an instant query for each value of a label. */
export const valuesBy = (label: string, result: Series[]): Map<string, number> =>
  new Map(
    result
      .filter((series) => Number.isFinite(numberOf(series)))
      .map((series) => [series.metric[label], numberOf(series)]),
  );

/** Returns for each service of a range query by status_code its traffic at each time, or null where it has none. */
export function historyOf(rates: Series[], times: number[]): Map<string, (Traffic | null)[]> {
  const found = new Map<string, (Traffic | null)[]>();
  linesOf(rates, times, false).forEach(({ metric, values }, n) => {
    const before = found.get(metric.service);
    found.set(
      metric.service,
      values.map((value, at) =>
        value === null
          ? (before?.[at] ?? null)
          : {
              rate: (before?.[at]?.rate ?? 0) + value,
              errors: (before?.[at]?.errors ?? 0) + (isError(rates[n]) ? value : 0),
            },
      ),
    );
  });
  return found;
}

function callsOf({ calls, failedCalls }: Sources): Call[] {
  const keyOf = ({ metric }: Series) => JSON.stringify([metric.client, metric.server]);
  const failed = new Map(failedCalls.map((series) => [keyOf(series), numberOf(series)]));
  return calls
    .filter((series) => series.metric.client && series.metric.server && numberOf(series) > 0)
    .map((series) => ({
      client: series.metric.client,
      server: series.metric.server,
      rate: numberOf(series),
      errors: failed.get(keyOf(series)) ?? 0,
    }));
}

export function fleetOf(sources: Sources): Fleet {
  const calls = callsOf(sources);
  const traffics = trafficBy("service", eitherRates(sources.rates, sources.requestRates));
  const traced = trafficBy("service", sources.rates);
  const usual = trafficBy("service", sources.usualRates);
  const latencies = valuesBy("service", [...sources.requestLatencies, ...sources.latencies]);
  const firing = sources.alerts.filter((alert) => alert.state === "firing");
  const budgets = sources.slos.map((slo) => ({
    service: serviceOf(slo.labels) ?? slo.service,
    name: slo.name,
    remaining: slo.budgetRemaining,
  }));
  const names = new Set([
    ...traffics.keys(),
    ...usual.keys(),
    ...sources.names,
    ...budgets.map((one) => one.service),
    ...firing.flatMap((one) => serviceOf(one.labels) ?? []),
  ]);

  const services = [...names].map((name): Service => {
    const traffic = traffics.get(name);
    const alerts = firing.filter((alert) => serviceOf(alert.labels) === name);
    const own = budgets
      .flatMap(({ service, name: slo, remaining }) =>
        service === name && remaining !== null ? [{ name: slo, remaining }] : [],
      )
      .sort((a, b) => a.remaining - b.remaining);
    const isSilent = !traffic?.rate && (usual.get(name)?.rate ?? 0) * sources.window >= MISSING_REQUESTS_MIN;
    const measured = isSilent ? "silent" : healthOf(traffic);
    const health =
      alerts.length > 0 || measured === "failing"
        ? "failing"
        : !isSilent && own[0]?.remaining < 0
          ? "degraded"
          : measured;
    /* A failed call to a service that has no errors of its own, such as a timeout, began here. */
    const passedOn = calls
      .filter((call) => call.client === name && call.server !== name && traffics.get(call.server)?.errors)
      .reduce((sum, call) => sum + call.errors, 0);
    /* Without spans, the calls of a service are not known. */
    const isOrigin = calls.length > 0 && errorShare(traced.get(name)) >= ERRORS_WARN && passedOn < traffic!.errors / 2;
    return { name, health, traffic, latency: latencies.get(name), alerts, budgets: own, isOrigin };
  });
  const isWell = (one: Service) => one.health === "healthy" || one.health === "unknown";
  return {
    calls,
    services: services.sort(
      (a, b) =>
        HEALTHS.indexOf(a.health) - HEALTHS.indexOf(b.health) ||
        Number(b.isOrigin) - Number(a.isOrigin) ||
        (isWell(a) ? 0 : Math.sign(b.alerts.length) - Math.sign(a.alerts.length)) ||
        errorShare(b.traffic) - errorShare(a.traffic) ||
        a.name.localeCompare(b.name),
    ),
  };
}

/** Returns the origins of failures that a service reaches through calls with errors. */
export function originsBehind({ services, calls }: Fleet, name: string): Service[] {
  const reached = new Set([name]);
  for (const client of reached)
    for (const call of calls) if (call.client === client && errorShare(call) >= ERRORS_WARN) reached.add(call.server);
  return services.filter((service) => service.isOrigin && service.name !== name && reached.has(service.name));
}
