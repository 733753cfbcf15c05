/* Numbers, times, durations and series as text. */
import type { Labels } from "./api";
import { settings } from "./settings";

const UNITS: [string, number][] = [
  ["y", 31536000],
  ["w", 604800],
  ["d", 86400],
  ["h", 3600],
  ["m", 60],
  ["s", 1],
  ["ms", 0.001],
];

/** Parses "1h30m", "1.5h" or a number of seconds. Returns null if the text is neither, or not above 0. */
export function parseDuration(text: string): number | null {
  const clean = text.trim();
  if (/^\d+(\.\d+)?$/.test(clean)) return Number(clean) || null;
  if (!/^(\d+(\.\d+)?\s*(ms|[ywdhms])\s*)+$/.test(clean)) return null;
  let seconds = 0;
  for (const [, digits, unit] of clean.matchAll(/([\d.]+)\s*(ms|[ywdhms])/g))
    seconds += Number(digits) * UNITS.find(([name]) => name === unit)![1];
  return seconds || null;
}

/** Formats seconds as a duration of PromQL, for example 1h30m. */
export function durationText(seconds: number): string {
  let rest = Math.round(seconds * 1000);
  let text = "";
  for (const [name, size] of UNITS) {
    const count = Math.floor(rest / (size * 1000) + 1e-9);
    if (count > 0) text += count + name;
    rest -= Math.round(count * size * 1000);
  }
  return text || "0s";
}

/** Formats a time span for people, with at most two units. */
export function spanText(seconds: number): string {
  if (seconds < 1) return `${Number((seconds * 1000).toPrecision(3))} ms`;
  if (seconds < 60) return `${Number(seconds.toPrecision(3))} s`;
  return durationText(Math.round(seconds))
    .match(/\d+[a-z]+/g)!
    .slice(0, 2)
    .join(" ");
}

const two = (n: number) => String(n).padStart(2, "0");

/** Returns a date whose UTC fields show the time in the zone of the settings. */
export function zoned(seconds: number): Date {
  const date = new Date(seconds * 1000);
  return settings().utc ? date : new Date(date.getTime() - date.getTimezoneOffset() * 60000);
}

/** Formats a Unix time as 2026-12-24 01:02:03, the form of Prometheus' links if `utc` is set. */
export function timeText(seconds: number, utc = settings().utc): string {
  const d = utc ? new Date(seconds * 1000) : zoned(seconds);
  return `${d.getUTCFullYear()}-${two(d.getUTCMonth() + 1)}-${two(d.getUTCDate())} ${two(d.getUTCHours())}:${two(d.getUTCMinutes())}:${two(d.getUTCSeconds())}`;
}

/** Parses the value of a field for a date and time in the zone of the settings. */
export function parseTime(text: string, utc = settings().utc): number | null {
  const ms = Date.parse(text.trim().replace(" ", "T") + (utc ? "Z" : ""));
  return Number.isFinite(ms) ? ms / 1000 : null;
}

/** A function formats numbers like numberText(). */
export type Unit = "" | "bytes" | "bytes/s" | "seconds" | ((value: number, more?: number) => string);

const scaled = (value: number, base: number, names: string[], digits: number): string => {
  let size = 0;
  while (Math.abs(Number(value.toPrecision(digits))) >= base && size < names.length - 1) {
    value /= base;
    size++;
  }
  return `${Number(value.toPrecision(digits))}${names[size]}`;
};

/** Formats a number in short form, with `more` digits than usual. Its exact value belongs beside it, in a title or an export. */
export function numberText(value: number, unit: Unit = "", more = 0): string {
  if (typeof unit === "function") return unit(value, more);
  const digits = 4 + more;
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
  if (value === 0) return "0";
  const size = Math.abs(value);
  if (unit === "bytes/s")
    return size >= 1 ? numberText(value, "bytes", more) + "/s" : numberText(value, "", more) + " B/s";
  if (unit === "bytes" && size >= 1) return scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"], digits);
  if (unit === "seconds" && (size < 60 || more > 0))
    return size >= 1
      ? `${Number(value.toPrecision(digits))} s`
      : size >= 1e-3
        ? `${Number((value * 1e3).toPrecision(digits))} ms`
        : `${Number((value * 1e6).toPrecision(digits))} µs`;
  if (unit === "seconds" && size < 1e9) return (value < 0 ? "-" : "") + spanText(size);
  if (size < 1e-4 || size >= 1e15) return value.toExponential(digits - 1).replace(/\.?0+e/, "e");
  return size < 1e4
    ? String(Number(value.toPrecision(digits + 1)))
    : scaled(value, 1000, ["", "k", "M", "G", "T"], digits);
}

/** Formats a share of 1. A small share does not look like none. */
export const percentText = (share: number): string =>
  share > 0 && share < 0.0001 ? "< 0.01 %" : `${Number((100 * share).toPrecision(3))} %`;

/** Returns a regular expression that matches exactly this text, for JavaScript and for RE2. */
export const escapeRegex = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

/** Formats the ticks of an axis with as many digits as tell them apart. Empty texts stay. Null is a tick without a label,
 * as on a logarithmic axis. */
export function tickTexts(values: (number | null)[], format: (value: number, more: number) => string): string[] {
  const textsWith = (more: number) => values.map((value) => (value === null ? "" : format(value, more)));
  for (let more = 0; more <= 10; more++) {
    const texts = textsWith(more);
    if (texts.every((text, n) => !text || text !== texts[n - 1])) return texts;
  }
  return textsWith(0);
}

export const bytesText = (value: number | undefined): string => (value === undefined ? "" : numberText(value, "bytes"));
export const countText = (value: number): string => value.toLocaleString("en");
export const plural = (n: number, one: string, many = one + "s"): string => `${countText(n)} ${n === 1 ? one : many}`;

/** Returns a format for a column, with as many digits as tell its values apart. A plain number has all digits before its point. */
export function columnFormat(values: number[], unit: Unit): (value: number) => string {
  const distinct = [...new Set(values)];
  const format = (value: number, more: number) =>
    unit === "" && Math.abs(value) >= 1e4 && Math.abs(value) < 1e15
      ? String(Number(value.toFixed(more)))
      : numberText(value, unit, more);
  /* Values that differ only by the rounding of floats stay alike. */
  const counts = Array.from({ length: 9 }, (_, more) => more);
  const apart = (more: number) => new Set(distinct.map((value) => format(value, more))).size;
  const most = apart(counts.at(-1)!);
  const more = counts.find((one) => apart(one) === most);
  return (value) => format(value, more ?? 0);
}

/** Quotes a text for a command in a shell. */
export const shellText = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

const quoted = (name: string) => (/^[a-zA-Z_][a-zA-Z0-9_]*$/.test(name) ? name : JSON.stringify(name));

/** Formats a series as name{a="b"}, which is also a selector for it. */
export function seriesText(metric: Labels): string {
  const { __name__: name, ...labels } = metric;
  const plain = name === undefined || /^[a-zA-Z_:][a-zA-Z0-9_:]*$/.test(name);
  const pairs = Object.keys(labels)
    .sort()
    .map((label) => `${quoted(label)}=${JSON.stringify(labels[label])}`);
  if (!plain) pairs.unshift(JSON.stringify(name));
  return pairs.length > 0 || !name ? `${plain ? (name ?? "") : ""}{${pairs.join(", ")}}` : name;
}
