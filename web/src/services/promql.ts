/* The queries on span metrics and the service graph (docs/traces/span-metrics.md). `window` is in seconds. */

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
