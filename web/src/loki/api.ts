/* Calls of Loki's API. */
import { ApiError, call, type Series, type Warn } from "../api";
import type { Period } from "../range";
import { entriesOf, type Direction, type Entry, type Stream } from "./entry";

type Params = Parameters<typeof call>[1];

const BASE = "loki/api/v1/";
const HEADERS = { "X-Loki-Response-Encoding-Flags": "categorize-labels" };

/** The selector of all streams: each has this label unless the server is set not to add it. */
export const ALL_STREAMS = '{service_name=~".+"}';

/** Returns the whole body of a response, with its warnings. */
export const lokiBody = async (path: string, params: Params, signal?: AbortSignal) =>
  (await call(BASE + path, params, { method: "POST", headers: HEADERS, signal })).json();

export async function loki<T>(path: string, params: Params, signal?: AbortSignal, warn?: Warn): Promise<T> {
  const body = await lokiBody(path, params, signal);
  for (const text of body.warnings ?? []) warn?.(text);
  return body.data ?? body;
}

export const labelValues = async (name: string, params: Params, signal?: AbortSignal): Promise<string[]> =>
  [await loki<string[]>(`label/${encodeURIComponent(name)}/values`, params, signal)].filter(Array.isArray).flat();

export const querySeries = async (
  path: "query" | "query_range",
  params: Params,
  signal: AbortSignal,
  warn?: Warn,
): Promise<Series[]> => (await loki<{ result: Series[] }>(path, params, signal, warn)).result;

export interface LineOptions {
  limit: number;
  direction?: Direction;
}

/** Unix times in seconds, or in nanoseconds if they are bigints. */
export type Bounds = Record<keyof Period, number | bigint>;

export async function queryLines(
  query: string,
  period: Bounds,
  options: LineOptions,
  signal?: AbortSignal,
  warn?: Warn,
): Promise<Entry[]> {
  const { limit, direction = "backward" } = options;
  const params = { query, start: String(period.start), end: String(period.end), limit, direction };
  const { resultType, result } = await loki<{ resultType: string; result: Stream[] }>(
    "query_range",
    params,
    signal,
    warn,
  );
  if (resultType !== "streams") throw new ApiError("This query returns numbers, not lines.", "bad_data");
  return entriesOf(result, direction);
}

/** Returns up to about `limit` entries that follow those in `before`. Many entries can have the time at which a page ends, so the next page
 * begins at this time, and is longer by the entries that are known. */
export async function nextLines(
  query: string,
  period: Bounds,
  before: Entry[],
  { limit, direction }: Required<LineOptions>,
  signal?: AbortSignal,
  warn?: Warn,
): Promise<{ entries: Entry[]; done: boolean }> {
  const time = before.at(-1)?.time;
  const seen = new Set(
    before.slice(before.findLastIndex((entry) => entry.time !== time) + 1).map((entry) => entry.key),
  );
  const rest =
    time === undefined ? period : direction === "forward" ? { ...period, start: time } : { ...period, end: time + 1n };
  const found = await queryLines(query, rest, { limit: limit + seen.size, direction }, signal, warn);
  const entries = found.filter((entry) => !seen.has(entry.key));
  return { entries, done: found.length < limit + seen.size || entries.length === 0 };
}

/** Hands new entries to `take` until `signal` aborts. It always ends with an error. */
export async function tail(
  query: string,
  start: number,
  take: (entries: Entry[], warnings?: string[]) => void,
  signal: AbortSignal,
): Promise<never> {
  const response = await call(BASE + "tail", { query, start }, { headers: HEADERS, signal });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  take([]);
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop()!;
    for (const line of lines.filter((one) => one.trim())) {
      const message = JSON.parse(line) as { streams: Stream[]; error?: string; warnings?: string[] };
      if (message.error) throw new ApiError(message.error, "tail");
      take(entriesOf(message.streams, "backward"), message.warnings);
    }
  }
  throw new ApiError("The server has closed the connection.", "network");
}

/** Returns the queries for the lines of traces, whose ids have 32 digits: by structured metadata, which is fast, and by the text. */
export function traceQueries(traces: string[], span?: string): [string, string] {
  const quote = JSON.stringify;
  const short = traces.map((id) => quote(id.replace(/^0{16}/, "")));
  return [
    `${ALL_STREAMS} | trace_id${traces.length > 1 ? "=~" : "="}${quote(traces.join("|"))}${span ? ` | span_id=${quote(span)}` : ""}`,
    `${ALL_STREAMS} |= ${short.join(" or ")}${span ? ` |= ${quote(span)}` : ""}`,
  ];
}

/** Returns the first query that has lines, with the oldest of them. If none has, it is the first of all. */
export async function firstWithLines(queries: string[], period: Period, limit: number, signal: AbortSignal) {
  for (const query of queries) {
    const entries = await queryLines(query, period, { limit, direction: "forward" }, signal);
    if (entries.length > 0) return { query, entries };
  }
  return { query: queries[0], entries: [] };
}
