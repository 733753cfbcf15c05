/* Calls of Tempo's API. Whole traces come from Jaeger's, which has true OTLP with ids in hexadecimal. */
import { call, type Series, type Warn } from "../api";
import { parseTraceId } from "../links";
import type { Period } from "../range";
import { valueText, type Attribute, type ResourceSpans } from "./trace";

/** A trace that a search has found. */
export interface Found {
  id: string;
  service: string;
  name: string;
  /** Unix time in seconds. */
  start: number;
  /** Seconds, in whole milliseconds. */
  duration: number;
  spans: number;
  errors: number;
  /** Those with errors first. */
  services: { name: string; errors: number }[];
  /** The first span that matches. It is missing if the search was for failures: the span in which these began says more. */
  span?: string;
}

interface SearchResult {
  traceID: string;
  rootServiceName?: string;
  rootTraceName?: string;
  startTimeUnixNano: string;
  durationMs?: number;
  spanSets?: { spans?: { spanID: string; attributes?: Attribute[] }[] }[];
  serviceStats?: Record<string, { spanCount?: number; errorCount?: number }>;
}

/** Most of Tempo's bodies have no place for a reason, so it comes in the header Warning. */
async function json<T>(
  path: string,
  params: Parameters<typeof call>[1],
  signal?: AbortSignal,
  warn?: Warn,
): Promise<T> {
  const response = await call(path, params, { signal });
  for (const [, text] of (response.headers.get("Warning") ?? "").matchAll(/199 tidemark "([^"]*)"/g)) warn?.(text);
  return response.json();
}

function foundOf(result: SearchResult): Found {
  const stats = Object.entries(result.serviceStats ?? {});
  const match = result.spanSets?.[0]?.spans?.[0];
  return {
    id: parseTraceId(result.traceID.padStart(32, "0")) ?? result.traceID,
    service: result.rootServiceName ?? "",
    name: result.rootTraceName ?? "",
    start: Number(result.startTimeUnixNano) / 1e9,
    duration: (result.durationMs ?? 0) / 1000,
    spans: stats.reduce((sum, [, one]) => sum + (one.spanCount ?? 0), 0),
    errors: stats.reduce((sum, [, one]) => sum + (one.errorCount ?? 0), 0),
    services: stats.map(([name, one]) => ({ name, errors: one.errorCount ?? 0 })).sort((a, b) => b.errors - a.errors),
    /* A span has only the attributes that the query has named. */
    span: labelsOf(match?.attributes ?? []).status === "error" ? undefined : match?.spanID,
  };
}

/** Returns the newest traces that match. */
export async function search(
  q: string,
  period: Period,
  limit: number,
  signal: AbortSignal,
  warn?: Warn,
): Promise<Found[]> {
  const { traces = [] } = await json<{ traces?: SearchResult[] }>(
    "tempo/api/search",
    { q, ...period, limit, spss: 1 },
    signal,
    warn,
  );
  return traces.map(foundOf);
}

export async function getTrace(
  id: string,
  signal: AbortSignal,
): Promise<{ resourceSpans: ResourceSpans[]; warnings: string[] }> {
  type Body = { result: { resourceSpans?: ResourceSpans[] }; warnings?: string[] };
  const { result, warnings = [] } = await json<Body>(`jaeger/api/v3/traces/${encodeURIComponent(id)}`, {}, signal);
  return { resourceSpans: result.resourceSpans ?? [], warnings };
}

/** Returns the names of attributes with their scope, such as span.http.method. */
export async function attributeNames(period: Period, signal?: AbortSignal, warn?: Warn): Promise<string[]> {
  const { scopes = [] } = await json<{ scopes?: { name: string; tags?: string[] }[] }>(
    "tempo/api/v2/search/tags",
    { ...period },
    signal,
    warn,
  );
  return scopes
    .filter(({ name }) => name !== "intrinsic")
    .flatMap(({ name, tags = [] }) =>
      tags.map((tag) => `${name}.${/^[\w.-]+$/.test(tag) ? tag : JSON.stringify(tag)}`),
    );
}

/** Returns the values of an attribute in the spans that match `q`, which may be empty. */
export async function attributeValues(
  name: string,
  q: string,
  period: Period,
  signal?: AbortSignal,
  warn?: Warn,
): Promise<{ type: string; value: string }[]> {
  const path = `tempo/api/v2/search/tag/${encodeURIComponent(name)}/values`;
  return (
    (await json<{ tagValues?: { type: string; value: string }[] }>(path, { q, ...period }, signal, warn)).tagValues ??
    []
  );
}

const labelsOf = (labels: Attribute[]) => Object.fromEntries(labels.map(({ key, value }) => [key, valueText(value)]));

/** Is like queryMetrics(), with one value for the whole period. */
export async function queryTotals(q: string, period: Period, signal: AbortSignal, warn?: Warn): Promise<Series[]> {
  const { series = [] } = await json<{ series?: { labels?: Attribute[]; value?: number }[] }>(
    "tempo/api/metrics/query",
    { q, ...period },
    signal,
    warn,
  );
  return series.map(({ labels = [], value = 0 }) => ({
    metric: labelsOf(labels),
    values: [[period.end, String(value)]],
  }));
}

/** Returns the result of a metrics query in the form of Prometheus. */
export async function queryMetrics(
  q: string,
  period: Period,
  step: number,
  signal: AbortSignal,
  warn?: Warn,
): Promise<Series[]> {
  type Body = { series?: { labels?: Attribute[]; samples?: { timestampMs: string; value?: number | string }[] }[] };
  const { series = [] } = await json<Body>(
    "tempo/api/metrics/query_range",
    { q, ...period, step: `${step}s` },
    signal,
    warn,
  );
  return series.map(({ labels = [], samples = [] }) => ({
    metric: labelsOf(labels),
    values: samples.map(({ timestampMs, value = 0 }) => [
      Number(timestampMs) / 1000,
      String(value).replace("Infinity", "Inf"),
    ]),
  }));
}
