/* Calls of Loki's API. */
import { ApiError, call, type Series, type Warn } from "../api";
import { countText, escapeRegex } from "../format";
import type { Period } from "../range";
import { entriesOf, idLabels, sorted, type Direction, type Entry, type Stream } from "./entry";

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

/** Unix times in seconds, of which the end is included, as it is in all counts and graphs. Or in nanoseconds if they are bigints, of which
 * the start is included, as it is in Loki's API. */
export type Bounds = Record<keyof Period, number | bigint>;

const nanosecondsOf = (bound: number | bigint) =>
  typeof bound === "bigint" ? bound : BigInt(Math.round(bound * 1000)) * 1000000n + 1n;

/** Returns the parameters that select the lines within bounds. */
export const boundParams = ({ start, end }: Bounds) => ({
  start: String(nanosecondsOf(start)),
  end: String(nanosecondsOf(end)),
});

/** The default of logs.max_entries_limit_per_query. */
export const ENTRIES_MAX = 5000;

export async function queryLines(
  query: string,
  period: Bounds,
  options: LineOptions,
  signal?: AbortSignal,
  warn?: Warn,
): Promise<Entry[]> {
  const { limit, direction = "backward" } = options;
  const params = { query, ...boundParams(period), limit, direction };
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
  const from = (at: bigint) => (direction === "forward" ? { ...period, start: at } : { ...period, end: at + 1n });
  const isNew = (entry: Entry) => !seen.has(entry.key);
  if (time !== undefined && seen.size >= ENTRIES_MAX) {
    /* No page can reach further into the entries of this time, so the rest of them is read from their other end. */
    const opposite = { limit: ENTRIES_MAX, direction: direction === "forward" ? "backward" : "forward" } as const;
    const last = (await queryLines(query, { start: time, end: time + 1n }, opposite, signal, warn)).reverse();
    if (last.length === ENTRIES_MAX && last.every(isNew))
      warn?.(
        `Of the lines with one timestamp, only ${countText(2 * ENTRIES_MAX)} can be read. A filter gets the others.`,
      );
    const beyond = from(direction === "forward" ? time + 1n : time - 1n);
    const further = await queryLines(query, beyond, { limit, direction }, signal, warn);
    return { entries: [...last.filter(isNew), ...further], done: further.length < limit };
  }
  const asked = Math.min(ENTRIES_MAX, limit + seen.size);
  const found = await queryLines(
    query,
    time === undefined ? period : from(time),
    { limit: asked, direction },
    signal,
    warn,
  );
  const entries = found.filter(isNew);
  return { entries, done: found.length < asked || entries.length === 0 };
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

/** Returns the stages that keep the lines whose text has a match in any case, or whose labels meet one of some conditions. Only filters of
 * labels can be combined with "or", so the match becomes a label for a moment. */
export const textOrLabels = (regex: string, conditions: string[]): string =>
  `| regexp ${JSON.stringify(`(?i)(?P<in_text>${regex})`)} | ${['in_text!=""', ...conditions].join(" or ")} | drop in_text`;

/** Returns what finds ids with or without their leading zeros: in the text, and in the metadata. */
function idFilters(kind: "trace" | "span", ids: string[]): [regex: string, conditions: string[]] {
  const inLabel = JSON.stringify(`(?i)0*(${ids.map((id) => escapeRegex(id.replace(/^0+/, ""))).join("|")})`);
  const inText = ids.map((id) => escapeRegex(kind === "trace" ? id.replace(/^0{1,16}/, "") : id)).join("|");
  return [inText, idLabels(kind).map((name) => `${name}=~${inLabel}`)];
}

/** Returns the lines of traces, whose ids have 32 digits, or of one span, the oldest first. The metadata of OTLP, other metadata and the
 * text are searched apart, because that is faster. The query that is returned is the simplest that finds all of these lines. */
export async function traceLines(
  traces: string[],
  span: string | undefined,
  period: Period,
  limit: number,
  signal: AbortSignal,
) {
  const quote = JSON.stringify;
  const [regex, conditions] = idFilters("trace", traces);
  const ofSpan = span ? " " + textOrLabels(...idFilters("span", [span])) : "";
  const usual = [
    `trace_id${traces.length > 1 ? "=~" : "="}${quote(traces.join("|"))}`,
    ...(span ? [`span_id=${quote(span)}`] : []),
  ];
  const unusual = `| ${usual.map((condition) => condition.replace(/=~?/, (operator) => (operator === "=" ? "!=" : "!~"))).join(" or ")}`;
  const inText = `|~ ${quote("(?i)" + regex)}${ofSpan}`;
  const searches = [
    `| ${usual.join(" | ")}`,
    `${inText} ${unusual}`,
    `| ${conditions.join(" or ")}${ofSpan} ${unusual}`,
  ];
  const found = await Promise.all(
    searches.map((stages) => queryLines(`${ALL_STREAMS} ${stages}`, period, { limit, direction: "forward" }, signal)),
  );
  const [hasUsual, hasText, hasOther] = found.map((entries) => entries.length > 0);
  const stages =
    hasOther || (hasUsual && hasText) ? textOrLabels(regex, conditions) + ofSpan : hasText ? inText : searches[0];
  const entries = [...new Map(found.flat().map((entry) => [entry.key, entry])).values()];
  return { query: `${ALL_STREAMS} ${stages}`, entries: sorted(entries, "forward").slice(0, limit) };
}
