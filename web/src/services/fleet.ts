/* What metrics, targets, alerts, SLOs and logs say about each service. Nothing here uses the document. */
import { isProblem } from "../alerts/active";
import type { Labels, Series } from "../api";
import { linesOf } from "../series";
import type { Objective } from "../slo-results";
import { firstOf, identityOf, keyOf, meantBy, overlaps, type Identity } from "../identity";
import { INBOUND, POD_LABELS } from "./promql";

/* Shares of failed requests. */
const ERRORS_BAD = 0.05;
const ERRORS_WARN = 0.01;
/** With fewer failed requests, a quiet service is only degraded. A single one can be a large share. */
const FAILING_ERRORS_MIN = 3;
/** A service is silent if at least so many requests are missing. Fewer can be chance. */
const MISSING_REQUESTS_MIN = 10;
/** With fewer requests, a single one can multiply the mean duration. */
const SLOW_REQUESTS_MIN = 30;

export const HEALTHS = ["down", "failing", "silent", "slow", "degraded", "healthy", "unknown"] as const;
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

/** The calls of one service to one database, in all environments. */
export interface Database extends Pick<Service, "health" | "traffic" | "latency" | "slowdown"> {
  client: string;
  server: string;
}

/** What `up` says about a scrape target. */
export interface Target {
  job: string;
  instance: string;
  /** Those of Kubernetes, or empty. */
  namespace: string;
  pod: string;
  isUp: boolean;
}

export interface Service extends Identity {
  health: Health;
  /** Its numbers are those of spans, and not of request metrics. */
  isTraced: boolean;
  /** Requests per second in the whole range. */
  usualRate: number;
  /** How many times longer than usual its requests take, if that is much. */
  slowdown?: number;
  /** Missing without span metrics and request metrics. */
  traffic?: Traffic;
  /** The 95th percentile in seconds. */
  latency?: number;
  targets: Target[];
  /** The label `job` of its series, if it sends them without being scraped. */
  pushedJob?: string;
  /** Those that are firing. */
  alerts: Alert[];
  /** The share of each error budget that remains, the lowest first. */
  budgets: { name: string; remaining: number }[];
  /** It fails, and its own calls do not explain that. */
  isOrigin: boolean;
  /** A query of requests has failed, so it may have some that are not known. */
  lacksAnswer?: boolean;
  /** What it lacks although another service of its name has it. Its lines and spans are then those without that. */
  lacks?: ("namespace" | "environment")[];
}

export interface Fleet {
  /** The worst first. */
  services: Service[];
  /** What is scraped or sends samples, but has neither spans nor known request metrics, the worst first. One with logs or alerts is a service, too. */
  jobs: Service[];
  calls: Call[];
  databases: Database[];
}

export interface Sources {
  /** Seconds at the end of the range. All rates and latencies but the usual ones are those of this window. */
  window: number;
  /** From span metrics. */
  rates: Series[];
  latencies: Series[];
  /** From request metrics. */
  requestRates: Series[];
  requestLatencies: Series[];
  /** In the whole range. */
  usualRates: Series[];
  usualRequestRates: Series[];
  /** Of services from either, and of calls to databases. */
  slowdowns: Series[];
  databaseLatencies: Series[];
  calls: Series[];
  failedCalls: Series[];
  /** The value of `up` for each target, and the services whose requests a target has reported in the range. */
  targets: Series[];
  reporters: Series[];
  /** The values of the label `job` that have samples, but none of a known request metric. */
  jobsWithoutRequests: string[];
  alerts: Alert[];
  slos: Pick<Objective, "service" | "name" | "labels" | "budgetRemaining">[];
  /** Services that have logs or spans. */
  names: string[];
}

const numberOf = (series: Series) => Number(series.value?.[1]);
const isError = ({ metric }: Series) =>
  /^(STATUS_CODE_)?ERROR$/i.test(metric.status_code) || metric.request_outcome === "failure";

export const serviceKey = (labels: Labels): string => keyOf(identityOf(labels));
const callKey = ({ client, server }: Labels) => JSON.stringify([client, server]);

export const isUnwell = ({ health }: { health: Health }): boolean => health !== "healthy" && health !== "unknown";
const byHealth = (a: { health: Health }, b: { health: Health }) =>
  HEALTHS.indexOf(a.health) - HEALTHS.indexOf(b.health);

function indexBy<T>(items: T[], key: (item: T) => string): (key: string) => T[] {
  const found = new Map<string, T[]>();
  for (const item of items) (found.get(key(item)) ?? found.set(key(item), []).get(key(item))!).push(item);
  return (name) => found.get(name) ?? [];
}

/** Returns the rates of span metrics, and those of request metrics for the services that have no spans. */
export function eitherRates(spans: Series[], requests: Series[]): Series[] {
  const isActive = ({ value, values }: Series) =>
    (value ? [value] : (values ?? [])).some(([, text]) => Number(text) > 0);
  const traced = indexBy(
    spans.filter(isActive).map(({ metric }) => identityOf(metric)),
    (one) => one.name,
  );
  const isTraced = (one: Identity) => traced(one.name).some((other) => overlaps(one, other));
  return [...spans, ...requests.filter(({ metric }) => !isTraced(identityOf(metric)))];
}

export const errorShare = (traffic?: Traffic): number => (traffic?.rate ? traffic.errors / traffic.rate : 0);

export function healthOf(traffic?: Traffic): Health {
  const share = errorShare(traffic);
  return share >= ERRORS_BAD ? "failing" : share >= ERRORS_WARN ? "degraded" : traffic?.rate ? "healthy" : "unknown";
}

/** Adds up the result of an instant query by status for each key. */
export function trafficBy(key: (labels: Labels) => string, rates: Series[]): Map<string, Traffic> {
  const found = new Map<string, Traffic>();
  for (const series of rates.filter(({ metric }) => metric.service)) {
    const { rate, errors } = found.get(key(series.metric)) ?? { rate: 0, errors: 0 };
    found.set(key(series.metric), {
      rate: rate + numberOf(series),
      errors: errors + (isError(series) ? numberOf(series) : 0),
    });
  }
  return found;
}

/** Returns the numbers of an instant query for each key. */
export const valuesBy = (key: (labels: Labels) => string, result: Series[]): Map<string, number> =>
  new Map(
    result
      .filter((series) => Number.isFinite(numberOf(series)))
      .map((series) => [key(series.metric), numberOf(series)]),
  );

/** Returns for each service of a range query by status its traffic at each time, or null where it has none. */
export function historyOf(rates: Series[], times: number[]): Map<string, (Traffic | null)[]> {
  const found = new Map<string, (Traffic | null)[]>();
  linesOf(rates, times, false).forEach(({ metric, values }, n) => {
    const before = found.get(serviceKey(metric));
    found.set(
      serviceKey(metric),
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
  const [all, failed] = [calls, failedCalls].map((some) => indexBy(some, ({ metric }) => callKey(metric)));
  const sum = (some: Series[]) => some.reduce((total, series) => total + numberOf(series), 0);
  return [...new Map(calls.map(({ metric }) => [callKey(metric), metric]))]
    .map(([key, { client, server }]) => ({ client, server, rate: sum(all(key)), errors: sum(failed(key)) }))
    .filter(({ client, server, rate }) => client && server && rate > 0);
}

function measure(traffic: Traffic | undefined, factor: number | undefined, window: number) {
  const slowdown = (traffic?.rate ?? 0) * window >= SLOW_REQUESTS_MIN ? factor : undefined;
  const hasFewErrors = (traffic?.errors ?? 0) * window < FAILING_ERRORS_MIN;
  const byErrors = healthOf(traffic) === "failing" && hasFewErrors ? "degraded" : healthOf(traffic);
  const health: Health = slowdown && byErrors !== "failing" ? "slow" : byErrors;
  return { traffic, slowdown, health };
}

function databasesOf(sources: Sources, calls: Call[]): Database[] {
  const [known, latencies, slowdowns] = [
    sources.calls.filter(({ metric }) => metric.connection_type === "database"),
    sources.databaseLatencies,
    sources.slowdowns,
  ].map((result) => valuesBy(callKey, result));
  return calls
    .flatMap(({ client, server, ...traffic }) => {
      const key = callKey({ client, server });
      return known.has(key)
        ? [{ client, server, latency: latencies.get(key), ...measure(traffic, slowdowns.get(key), sources.window) }]
        : [];
    })
    .sort(byHealth);
}

export const unmeasured = (identity: Identity): Service => ({
  ...identity,
  health: "unknown",
  isTraced: false,
  usualRate: 0,
  targets: [],
  alerts: [],
  budgets: [],
  isOrigin: false,
});

/** Returns the services that have had requests in the range. */
function measuredServices(sources: Sources): Service[] {
  /* When the series of its requests have ended, the background work of a service does not take their place. */
  const isInbound = ({ metric }: Series) => INBOUND.split("|").includes(metric.span_kind);
  const serving = new Set(sources.usualRates.filter(isInbound).map(({ metric }) => serviceKey(metric)));
  const spans = sources.rates.filter((series) => isInbound(series) || !serving.has(serviceKey(series.metric)));
  const now = eitherRates(spans, sources.requestRates);
  const before = eitherRates(sources.usualRates, sources.usualRequestRates);
  const [traffics, usual, traced, usuallyTraced] = [now, before, spans, sources.usualRates].map((rates) =>
    trafficBy(serviceKey, rates),
  );
  const latencies = valuesBy(serviceKey, [...sources.requestLatencies, ...sources.latencies]);
  const slowdowns = valuesBy(serviceKey, sources.slowdowns);
  const identities = new Map([...now, ...before].map(({ metric }) => [serviceKey(metric), identityOf(metric)]));
  const all = [...identities].map(([key, identity]): Service => {
    const traffic = traffics.get(key),
      usualRate = usual.get(key)?.rate ?? 0;
    return {
      ...unmeasured(identity),
      ...measure(traffic, slowdowns.get(key), sources.window),
      ...(!traffic?.rate && usualRate * sources.window >= MISSING_REQUESTS_MIN && { health: "silent" }),
      usualRate,
      latency: traffic && latencies.get(key),
      isTraced: Boolean((traffic?.rate ? traced : usuallyTraced).get(key)?.rate),
    };
  });
  /* A service that has begun to name its environment or namespace has not gone silent. */
  const active = indexBy(
    all.filter((one) => one.traffic?.rate),
    (one) => one.name,
  );
  const continues = (old: Service, next: Service) =>
    [next.namespace, ""].includes(old.namespace) && [next.environment, ""].includes(old.environment);
  /* Its requests must have moved, too: a small staging does not continue a production without a label. */
  const hasMoved = (old: Service) => {
    const next = active(old.name).filter((one) => continues(old, one));
    const rate = next.reduce((sum, one) => sum + one.traffic!.rate, 0);
    return rate > next.reduce((sum, one) => sum + one.usualRate, old.usualRate) / 2;
  };
  return all.filter((one) => one.name && (one.traffic?.rate || !hasMoved(one)));
}

export const downCount = ({ targets = [] }: Partial<Service>): number => targets.filter((one) => !one.isUp).length;

/** A rate still has the requests from before an outage, so `up` decides first. But spans show that a service works, whatever is wrong with
 * the port of its metrics. */
function healthWithTargets(service: Service): Health {
  const down = downCount(service);
  const isServing = service.isTraced && Boolean(service.traffic?.rate);
  if (down > 0 && down === service.targets.length && !isServing) return "down";
  return down > 0 && !isUnwell(service) ? "degraded" : service.health;
}

/** Gives each target to its services, and returns the jobs that belong to no service with requests. */
function assignTargets(sources: Sources, named: (name: string) => Service[]): Service[] {
  const targetKey = ({ job, instance }: Labels) => JSON.stringify([job, instance]);
  const reportsOf = indexBy(sources.reporters, ({ metric }) => targetKey(metric));
  /* Spans have OpenTelemetry's namespace, which need not be that of Kubernetes. */
  const matching = (identity: Identity) =>
    named(identity.name).filter((one) => overlaps(one, one.isTraced ? { ...identity, namespace: "" } : identity));
  const isMeasured = (one: Service) => Boolean(one.traffic) || one.usualRate > 0;
  const jobs = new Map<string, Service>();
  const addJob = (identity: Identity) => {
    const job = jobs.get(keyOf(identity)) ?? matching(identity)[0] ?? unmeasured(identity);
    jobs.set(keyOf(identity), job);
    return job;
  };
  for (const series of sources.targets) {
    const { metric } = series;
    const identity = identityOf(metric);
    /* The labels of the target come first, because its address may have been that of another service earlier in the range. */
    let owners = matching(identity).filter(isMeasured);
    if (owners.length === 0)
      owners = reportsOf(targetKey(metric))
        .flatMap((report) => matching(identityOf(report.metric)))
        .filter(isMeasured);
    if (owners.length === 0 && identity.name) owners = [addJob(identity)];
    const target: Target = {
      job: metric.job ?? "",
      instance: metric.instance ?? "",
      namespace: firstOf(metric, ["namespace", "kubernetes_namespace"]),
      pod: firstOf(metric, POD_LABELS),
      isUp: numberOf(series) > 0,
    };
    for (const owner of new Set(owners)) owner.targets.push(target);
  }
  /* What arrives by OTLP or through a Pushgateway has no `up`. */
  const scraped = new Set(sources.targets.map(({ metric }) => metric.job));
  for (const job of sources.jobsWithoutRequests.filter((name) => !scraped.has(name))) {
    const identity = identityOf({ job });
    if (identity.name && !matching(identity).some(isMeasured)) addJob(identity).pushedJob = job;
  }
  return [...new Set(jobs.values())];
}

export function fleetOf(sources: Sources): Fleet {
  const byName = new Map<string, Service[]>();
  const add = (service: Service) => (byName.set(service.name, [...(byName.get(service.name) ?? []), service]), service);
  const about = (labels: Labels) => {
    const identity = identityOf(labels);
    const found = meantBy(byName.get(identity.name) ?? [], identity);
    return found.length > 0 || !identity.name ? found : [add(unmeasured(identity))];
  };
  measuredServices(sources).forEach(add);
  for (const { service, name, labels, budgetRemaining: remaining } of sources.slos)
    for (const one of about(identityOf(labels).name ? labels : { ...labels, service }))
      if (remaining !== null) one.budgets.push({ name, remaining });
  for (const service of sources.names) about({ service });
  for (const alert of sources.alerts.filter(isProblem)) {
    /* A scrape job such as kubernetes-pods is no service. */
    const isService = byName.has(identityOf(alert.labels).name) || identityOf({ ...alert.labels, job: "" }).name;
    for (const one of isService ? about(alert.labels) : []) one.alerts.push(alert);
  }

  const jobs = assignTargets(sources, (name) => byName.get(name) ?? []);
  const calls = callsOf(sources);
  const callsFrom = indexBy(calls, (call) => call.client);
  /* Calls have no environment, so they are compared with the errors in all. */
  const errorsOf = (name: string) => (byName.get(name) ?? []).reduce((sum, one) => sum + (one.traffic?.errors ?? 0), 0);
  const services = [...byName.values()].flat();
  for (const one of services) {
    one.lacks = (["namespace", "environment"] as const).filter(
      (part) => !one[part] && byName.get(one.name)!.some((other) => other[part]),
    );
    one.budgets.sort((a, b) => a.remaining - b.remaining);
    if (one.alerts.length > 0 && one.health !== "silent") one.health = "failing";
    if (!isUnwell(one) && one.budgets[0]?.remaining < 0) one.health = "degraded";
    /* A failed call to a service that has no errors of its own, such as a timeout, began here. */
    const passedOn = callsFrom(one.name)
      .filter(({ server }) => server !== one.name && errorsOf(server))
      .reduce((sum, call) => sum + call.errors, 0);
    /* Without spans, the calls of a service are not known. */
    one.isOrigin =
      calls.length > 0 && one.isTraced && errorShare(one.traffic) >= ERRORS_WARN && passedOn < errorsOf(one.name) / 2;
  }
  for (const one of new Set([...services, ...jobs])) one.health = healthWithTargets(one);
  jobs.sort((a, b) => byHealth(a, b) || b.targets.length - a.targets.length || a.name.localeCompare(b.name));
  services.sort(
    (a, b) =>
      byHealth(a, b) ||
      Number(b.isOrigin) - Number(a.isOrigin) ||
      Math.sign(b.alerts.length) - Math.sign(a.alerts.length) ||
      errorShare(b.traffic) - errorShare(a.traffic) ||
      a.name.localeCompare(b.name) ||
      a.environment.localeCompare(b.environment),
  );
  return { services, jobs, calls, databases: databasesOf(sources, calls) };
}

/** Returns the origins of failures that a service reaches through calls with errors. */
export function originsBehind({ services, calls }: Fleet, name: string): Service[] {
  const reached = new Set([name]);
  for (const client of reached)
    for (const call of calls) if (call.client === client && errorShare(call) >= ERRORS_WARN) reached.add(call.server);
  return services.filter((service) => service.isOrigin && service.name !== name && reached.has(service.name));
}
