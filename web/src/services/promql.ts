/* The queries on span metrics, the service graph (docs/traces/span-metrics.md) and request metrics. `window` is in seconds. */
import { escapeRegex } from "../format";

const INBOUND = "SPAN_KIND_SERVER|SPAN_KIND_CONSUMER";

/** The requests of a service are its server and consumer spans. If it has none, all of its spans count. */
function requests(metric: string, by: string, window: number, service?: string): string {
  const selector = (op: string) =>
    `${metric}{${service === undefined ? "" : `service=${JSON.stringify(service)}, `}span_kind${op}"${INBOUND}"}`;
  const sum = (op: string) => `sum by (service${by && ", " + by}) (rate(${selector(op)}[${window}s]))`;
  return `${sum("=~")} or on (service) ${sum("!~")}`;
}

/** Requests per second by service, status_code and the labels in `by`. */
export const rateQuery = (window: number, service?: string, by = ""): string =>
  requests("traces_spanmetrics_calls_total", [by, "status_code"].filter(Boolean).join(", "), window, service);

/** A quantile of the duration in seconds, by service and the labels in `by`. Older data has no native histogram. */
export const latencyQuery = (quantile: number, window: number, service?: string, by = ""): string =>
  `histogram_quantile(${quantile}, ${requests("traces_spanmetrics_latency", by, window, service)}) >= 0 or ` +
  `histogram_quantile(${quantile}, ${requests("traces_spanmetrics_latency_bucket", [by, "le"].filter(Boolean).join(", "), window, service)})`;

export const exemplarQuery = (service: string): string =>
  `traces_spanmetrics_latency_bucket{service=${JSON.stringify(service)}}`;

/** Calls per second by client and server. */
export const callsQuery = (failed: boolean, window: number): string =>
  `sum by (client, server) (rate(traces_service_graph_request${failed ? "_failed" : ""}_total[${window}s]))`;

/* ---- Request metrics: those of OpenTelemetry, Micrometer and Prometheus' clients for HTTP servers ---- */

const DURATIONS = [
  "http_server_request_duration_seconds",
  "http_server_requests_seconds",
  "http_request_duration_seconds",
];
const COUNTERS = ["http_requests_total", ...DURATIONS.map((name) => name + "_count")];
/** The first of these that a series has names its service. */
const NAME_LABELS = ["service", "service_name", "app", "job"];
export const STATUS_LABELS = ["status_code", "status", "code", "http_response_status_code"];

/** Returns matchers for each label that can name a service. OpenTelemetry's job is "namespace/name". */
const matchersOf = (service: string) =>
  NAME_LABELS.map((label, n) =>
    [
      ...NAME_LABELS.slice(0, n).map((earlier) => `${earlier}=""`),
      label === "job"
        ? `job=~${JSON.stringify("(.*/)?" + escapeRegex(service))}`
        : `${label}=${JSON.stringify(service)}`,
    ].join(", "),
  );

/** Adds up rates by service and the labels in `by`. Only the first metric that a service has counts, because they count the same requests. */
function requestMetrics(metrics: string[], by: string, window: number, service?: string): string {
  const names = NAME_LABELS.join(", ");
  const rates = metrics
    .flatMap((metric) => (service === undefined ? [metric] : matchersOf(service).map((one) => `${metric}{${one}}`)))
    .map((selector) => `sum by (${names}, ${by}) (rate(${selector}[${window}s]))`)
    .join(` or on (${names}) `);
  const joined = `label_join(${rates}, "names", ";", ${NAME_LABELS.map((name) => `"${name}"`).join(", ")})`;
  return `sum by (service, ${by}) (label_replace(${joined}, "service", "$1", "names", "(?:;;;.*/|;*)([^;]+).*"))`;
}

/** Requests per second by service and status. */
export const requestRateQuery = (window: number, service?: string): string =>
  requestMetrics(COUNTERS, STATUS_LABELS.join(", "), window, service);

/** A quantile of the duration in seconds by service. */
export const requestLatencyQuery = (quantile: number, window: number, service?: string): string =>
  `histogram_quantile(${quantile}, ${requestMetrics(
    DURATIONS.map((name) => name + "_bucket"),
    "le",
    window,
    service,
  )})`;
