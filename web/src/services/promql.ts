/* The queries on span metrics, the service graph (docs/how-to/span-metrics.md) and scrape targets. `window` is in seconds. */
import { ENVIRONMENT_LABELS, NAMESPACE_LABELS, SERVICE_LABELS } from "../identity";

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
  if (!mean(window)) return "";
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

/* ---- Scrape targets ---- */

export const POD_LABELS = ["pod", "kubernetes_pod_name", "pod_name"];

/** 1 for each target that is up, also if only one replica of a pair reaches it, and 0 for the others. */
export const TARGETS_QUERY = `max by (${list("job", "instance", ...SERVICE_LABELS, ...NAMESPACE_LABELS, ...ENVIRONMENT_LABELS, ...POD_LABELS)}) (up)`;
