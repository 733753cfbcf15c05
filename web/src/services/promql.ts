/* The queries on span metrics, the service graph (docs/traces/span-metrics.md) and request metrics. `window` is in seconds. */
import { escapeRegex } from "../format";
import { ENVIRONMENT_LABELS, NAMESPACE_LABELS } from "../identity";

/** Queries about one kind of requests: of all services, or of those with a name. `by` has further labels of the results. */
export interface Queries {
  /** The shortest window that has several samples. */
  windowMin: number;
  /** Requests per second, also by status. */
  rate(window: number, service?: string, by?: string[]): string;
  /** A quantile of the duration in seconds. */
  latency(quantile: number, window: number, service?: string, by?: string[]): string;
  /** The mean duration in seconds. */
  mean(window: number): string;
}

/** Returns the sum of the rates of a metric, whose name is a histogram's with a suffix. */
type Rates = (suffix: string, by: string[], window: number, service?: string) => string;

const list = (...names: string[]) => names.join(", ");
const quote = (text: string) => JSON.stringify(text);

const durations = (windowMin: number, rates: Rates): Omit<Queries, "rate"> => ({
  windowMin,
  latency: (quantile, window, service, by = []) =>
    `histogram_quantile(${quantile}, ${rates("", by, window, service)}) >= 0 or ` +
    `histogram_quantile(${quantile}, ${rates("_bucket", [...by, "le"], window, service)})`,
  mean: (window) => `(${rates("_sum", [], window)}) / (${rates("_count", [], window)}) >= 0`,
});

/** How many times longer than usual requests take, where that is at least three times and 100 ms. Usual is the lower quartile
 * of the range, which holds until an incident fills three quarters of it. */
export function slowdownQuery({ mean, windowMin }: Omit<Queries, "rate">, window: number, range: number): string {
  const step = Math.max(windowMin, Math.round(range / 60));
  return `(${mean(window)} >= 0.1) / quantile_over_time(0.25, (${mean(step)})[${range}s:${step}s]) >= 3`;
}

/* ---- Spans ---- */

export const INBOUND = "SPAN_KIND_SERVER|SPAN_KIND_CONSUMER";
const SPAN_IDENTITY = list("service", "service_namespace", ...ENVIRONMENT_LABELS);

/** The requests of a service are its server and consumer spans. If it has none, all of its spans count. */
function spanRates(metric: string, by: string[], window: number, service?: string): string {
  const selector = (op: string) =>
    `${metric}{${service === undefined ? "" : `service=${quote(service)}, `}span_kind${op}"${INBOUND}"}`;
  const sum = (op: string) => `sum by (${list(SPAN_IDENTITY, ...by)}) (rate(${selector(op)}[${window}s]))`;
  return `${sum("=~")} or on (service, service_namespace) ${sum("!~")}`;
}

export const SPANS: Queries = {
  rate: (window, service, by = []) =>
    spanRates("traces_spanmetrics_calls_total", [...by, "status_code"], window, service),
  ...durations(60, (suffix, ...rest) => spanRates("traces_spanmetrics_latency" + suffix, ...rest)),
};

export const exemplarQuery = (service: string): string =>
  `traces_spanmetrics_latency_bucket{service=${quote(service)}}`;

export const overflowQuery = (window: number): string =>
  `sum(rate(traces_spanmetrics_calls_total{otel_metric_overflow="true"}[${window}s])) > 0`;

/** Calls per second by client and server. */
export const callsQuery = (failed: boolean, window: number): string =>
  `sum by (client, server, connection_type) (rate(traces_service_graph_request${failed ? "_failed" : ""}_total[${window}s]))`;

export const DATABASES = durations(
  60,
  (suffix, by, window) =>
    `sum by (${list("client", "server", ...by)}) ` +
    `(rate(traces_service_graph_request_client_seconds${suffix}{connection_type="database"}[${window}s]))`,
);

/* ---- Request metrics: those of OpenTelemetry, Micrometer and Prometheus' clients for HTTP servers ---- */

const OTEL = "http_server_request_duration_seconds";
const DURATIONS = [OTEL, "http_server_requests_seconds", "http_request_duration_seconds"];
const COUNTERS = ["http_requests_total", ...DURATIONS.map((name) => name + "_count")];
/** The first of these that a series has names its service. */
const NAME_LABELS = ["service", "service_name", "app", "job"];
export const STATUS_LABELS = ["status_code", "status", "code", "http_response_status_code"];
export const VERSION_LABELS = ["service_version", "app_kubernetes_io_version", "version"];

/** Returns matchers for each label that can name a service. OpenTelemetry's job is "namespace/name". */
const matchersOf = (service: string) =>
  NAME_LABELS.map((label, n) =>
    list(
      ...NAME_LABELS.slice(0, n).map((earlier) => `${earlier}=""`),
      label === "job" ? `job=~${quote("(.*/)?" + escapeRegex(service))}` : `${label}=${quote(service)}`,
    ),
  );

/** Sets a label to a part of the values of others, which have semicolons between them: by default to the first. */
const derived = (expr: string, label: string, from: string[], pattern = ";*([^;]+).*") =>
  `label_replace(label_join(${expr}, "joined", ";", ${list(...from.map(quote))}), "${label}", "$1", "joined", "${pattern}")`;

/** OTLP leaves the environment on target_info, unless it is promoted. */
function withTargetInfo(rates: string, window: number): string {
  const info = derived(`last_over_time(target_info[${window + 300}s])`, "env", ENVIRONMENT_LABELS);
  return `${rates} * on (job, instance) group_left (env) topk by (job, instance) (1, ${info} unless on (env) vector(1)) or on (job, instance) ${rates}`;
}

/** Only the first metric that a service has counts, because they count the same requests. */
function requestRates(metrics: string[], by: string[], window: number, service?: string): string {
  const names = list(...NAME_LABELS, ...NAMESPACE_LABELS, ...ENVIRONMENT_LABELS);
  const sum = (metric: string) => {
    const rates = (service === undefined ? [""] : matchersOf(service))
      .map((one) => `rate(${metric}{${one}}[${window}s])`)
      .join(" or ");
    return `sum by (${list(names, ...by)}) (${metric.startsWith(OTEL) ? withTargetInfo(`(${rates})`, window) : rates})`;
  };
  let expr = metrics
    .flatMap((metric) => {
      /* A native histogram has no series for its count and sum. */
      const [, histogram, part] = /^(.*)_(count|sum)$/.exec(metric) ?? [];
      return part ? [sum(metric), `histogram_${part}(${sum(histogram)})`] : sum(metric);
    })
    .join(` or on (${names}) `);
  /* Series that differ only in which label has a value would otherwise become duplicates. */
  expr = `label_join(${expr}, "original", ";", ${list(...names.split(", ").map(quote))})`;
  expr = derived(expr, "job_namespace", NAME_LABELS, ";;;(.*)/.*");
  expr = derived(expr, "namespace", [...NAMESPACE_LABELS, "job_namespace"]);
  expr = derived(expr, "environment", ENVIRONMENT_LABELS);
  expr = derived(expr, "service", NAME_LABELS, "(?:;;;.*/|;*)([^;]+).*");
  return `sum by (${list("service", "namespace", "environment", ...by)}) (${expr})`;
}

export const REQUESTS: Queries = {
  rate: (window, service, by = []) => requestRates(COUNTERS, [...by, ...STATUS_LABELS], window, service),
  /* By default, Prometheus scrapes and OpenTelemetry exports once a minute. */
  ...durations(180, (suffix, ...rest) =>
    requestRates(
      DURATIONS.map((name) => name + suffix),
      ...rest,
    ),
  ),
};

/** Has a series for each version of a service without spans, while it runs. */
export const versionsQuery = (service: string, window: number): string =>
  matchersOf(service)
    .flatMap((matchers) =>
      ["target_info", ...COUNTERS].map(
        (metric) =>
          `group by (${list(...NAME_LABELS, ...NAMESPACE_LABELS, ...ENVIRONMENT_LABELS, ...VERSION_LABELS)}) (last_over_time(${metric}{${matchers}}[${window}s]))`,
      ),
    )
    .join(" or ");
