/* Log entries and their fields. Nothing here uses the document. */
import type { Labels } from "../api";
import { parseTraceId } from "../links";

export interface Entry {
  /** Tells the entry from all others. */
  key: string;
  /** Unix time in nanoseconds. */
  time: bigint;
  line: string;
  stream: Labels;
  /** Structured metadata, and the labels that the query has parsed. */
  labels: Labels;
}

/** A stream of a response with the flag categorize-labels. */
export interface Stream {
  stream: Labels;
  values: [time: string, line: string, more?: { structuredMetadata?: Labels; parsed?: Labels }][];
}

export type Direction = "backward" | "forward";

/** Where a field is: a query has to parse the line before it can filter by a field of the kinds json and logfmt. */
export type Kind = "stream" | "label" | "json" | "logfmt";

export interface Field {
  name: string;
  kind: Kind;
}

/** From the most severe. */
export const LEVELS = ["critical", "error", "warn", "info", "debug", "trace", "unknown"] as const;
export type Level = (typeof LEVELS)[number];

const ALIASES = new Map([
  ["fatal", "critical"],
  ["crit", "critical"],
  ["warning", "warn"],
]);
/** The names of the metadata that have the id of a trace and of a span. A line links to a trace by the names that the trace finds it by. */
export const idLabels = (kind: "trace" | "span"): string[] => {
  const capital = kind[0].toUpperCase() + kind.slice(1);
  return [
    `${kind}_id`,
    `${kind}ID`,
    `${kind}Id`,
    `${kind}id`,
    `${capital}ID`,
    `${capital}Id`,
    `${kind.toUpperCase()}_ID`,
  ];
};
const DEPTH_MAX = 8; /* Objects in a JSON line have their fields listed down to this depth. */

export function levelOf(detected = ""): Level {
  const name = ALIASES.get(detected) ?? detected;
  return LEVELS.find((level) => level === name) ?? "unknown";
}

/** Returns all detected levels that are shown like this one, or none if it is no level. */
export function namesOfLevel(name: string): string[] {
  const level = levelOf(name);
  return level === "unknown" ? [] : [level, ...[...ALIASES.keys()].filter((alias) => ALIASES.get(alias) === level)];
}

export const secondsOf = (time: bigint): number => Number(time / 1000n) / 1e6;

export function sorted(entries: Entry[], direction: Direction): Entry[] {
  return entries.sort((a, b) => Number(direction === "forward" ? a.time - b.time : b.time - a.time));
}

export function entriesOf(streams: Stream[], direction: Direction): Entry[] {
  const repeats = new Map<string, number>(); /* An event can be stored several times with one timestamp. */
  return sorted(
    streams.flatMap(({ stream, values }) =>
      values.map(([time, line, more]): Entry => {
        const labels = { ...more?.structuredMetadata, ...more?.parsed };
        const content = JSON.stringify([time, stream, labels, line]);
        const repeat = repeats.get(content) ?? 0;
        repeats.set(content, repeat + 1);
        return { key: content + repeat, time: BigInt(time), line, stream, labels };
      }),
    ),
    direction,
  );
}

/** Returns the name that the parsers of LogQL give to a key. */
export const labelName = (key: string): string => key.replace(/\W/g, "_").replace(/^\d/, "_$&");

function flatten(object: object, prefix: string, depth: number): [string, string][] {
  return Object.entries(object).flatMap(([key, value]): [string, string][] => {
    if (typeof value !== "object") return [[labelName(prefix + key), String(value)]];
    return value === null || Array.isArray(value) || depth === DEPTH_MAX
      ? []
      : flatten(value, `${prefix}${key}_`, depth + 1);
  });
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Puts the numbers of valid JSON in quotes. LogQL keeps their text, and JavaScript would round long ids and drop the zero of 1.50. */
const withQuotedNumbers = (json: string) =>
  json.replace(/"(?:\\.|[^"\\])*"|-?\d[\d.eE+-]*/g, (token) => (token[0] === '"' ? token : `"${token}"`));

/** Returns the fields that `| json` or `| logfmt` would find in a line. */
function parseLine(line: string): { kind: Kind; pairs: [string, string][] } {
  if (line.startsWith("{") && parsed(line))
    return { kind: "json", pairs: flatten(JSON.parse(withQuotedNumbers(line)), "", 1) };
  const found = /^[\w.-]+=/.test(line) ? [...line.matchAll(/(?:^|\s)([\w.-]+)=("(?:\\.|[^"\\])*"|[^\s"]+)/g)] : [];
  return {
    kind: "logfmt",
    pairs: found.map(([, key, value]) => [labelName(key), value[0] === '"' ? String(parsed(value) ?? value) : value]),
  };
}

const known = new WeakMap<Entry, Map<string, Field & { value: string }>>();

/** Returns all fields of an entry by name. Of equal names the first counts, as in LogQL. */
export function fieldsOf(entry: Entry): Map<string, Field & { value: string }> {
  let fields = known.get(entry);
  if (fields) return fields;
  known.set(entry, (fields = new Map()));
  const parts: { kind: Kind; pairs: [string, string][] }[] = [
    { kind: "stream", pairs: Object.entries(entry.stream) },
    { kind: "label", pairs: Object.entries(entry.labels) },
    parseLine(entry.line),
  ];
  for (const { kind, pairs } of parts)
    for (const [name, value] of pairs) if (!fields.has(name)) fields.set(name, { name, kind, value });
  return fields;
}

export interface FieldCounts extends Field {
  /** The number of entries with each value. */
  values: Map<string, number>;
}

export function countFields(entries: Entry[]): FieldCounts[] {
  const found = new Map<string, FieldCounts>();
  for (const entry of entries) {
    for (const { name, kind, value } of fieldsOf(entry).values()) {
      const { values } = found.get(name) ?? found.set(name, { name, kind, values: new Map() }).get(name)!;
      values.set(value, (values.get(value) ?? 0) + 1);
    }
  }
  return [...found.values()].sort((a, b) => a.name.localeCompare(b.name));
}

/** Returns the trace and the span of an entry, from its labels or else from its text. */
export function traceOf({ labels, line }: Entry): { trace: string; span?: string } | null {
  const inLabels = (kind: "trace" | "span") =>
    idLabels(kind)
      .map((name) => labels[name])
      .find(Boolean);
  const trace = parseTraceId(inLabels("trace") ?? /trace[_.-]?id\W{1,5}([0-9a-f]{16,32})\b/i.exec(line)?.[1] ?? "");
  const span = inLabels("span") ?? /span[_.-]?id\W{1,5}([0-9a-f]{16})\b/i.exec(line)?.[1];
  return trace ? { trace, span: span?.toLowerCase() } : null;
}

const isoOf = (time: bigint) =>
  new Date(Number(time / 1000000n)).toISOString().slice(0, 20) + String(time % 1000000000n).padStart(9, "0") + "Z";

export const textOf = (entries: Entry[]): string =>
  entries.map(({ time, line }) => `${isoOf(time)} ${line.trimEnd()}\n`).join("");

export const jsonLinesOf = (entries: Entry[]): string =>
  entries
    .map(
      ({ time, line, stream, labels }) =>
        JSON.stringify({ time: isoOf(time), labels: { ...labels, ...stream }, line }) + "\n",
    )
    .join("");
