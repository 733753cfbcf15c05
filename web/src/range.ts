/* The time range that follows the user from page to page, and addresses that contain it. Nothing here uses the document. */
import { durationText, parseDuration, parseTime, timeText } from "./format";

export interface TimeRange {
  /** Seconds. */
  range: number;
  /** Unix time in seconds, or null for the present. */
  end: number | null;
}

/** Unix times in whole seconds. */
export interface Period {
  start: number;
  end: number;
}

export type Params = Record<string, string | number | string[] | null | undefined>;

let latest: TimeRange = { range: 3600, end: null };

/** Returns the range of the last page that had one. */
export const latestRange = (): TimeRange => latest;

/** Returns the times of that range. */
export function latestPeriod(): Period {
  const end = latest.end ?? Math.ceil(Date.now() / 1000);
  return { start: end - latest.range, end };
}

export function keepRange(range: TimeRange): void {
  latest = range;
}

/** Reads the parameters `range` and `end`. Returns null if the address has neither. */
export function rangeIn(params: URLSearchParams): TimeRange | null {
  if (!params.has("range") && !params.has("end")) return null;
  return { range: parseDuration(params.get("range") ?? "") ?? 3600, end: parseTime(params.get("end") ?? "", true) };
}

/** Returns what is left of a period after the Unix time `last`, in the direction of reading. If that is still the whole period, because a
 * range has whole seconds, it `skips` the second of `last`. Returns null if nothing is left then. */
export function restOf(
  { start, end }: Period,
  last: number,
  isForward: boolean,
): { rest: TimeRange; skips: boolean } | null {
  const second = Math.floor(last);
  const skips = isForward ? second <= start : second + 1 >= end;
  if (skips && end - start <= 1) return null;
  return {
    rest: isForward ? between(skips ? start + 1 : second, end) : between(start, skips ? end - 1 : second + 1),
    skips,
  };
}

/** Returns the range of whole seconds that contains two Unix times in seconds. */
export function between(from: number, to: number): TimeRange {
  const end = Math.ceil(to);
  return { range: Math.max(1, end - Math.floor(from)), end };
}

export const rangeParams = ({ range, end }: TimeRange): Params => ({
  range: durationText(range),
  end: end === null ? null : timeText(end, true),
});

/** Returns an address in which `changes` replace the parameters of the same names. An empty value removes a parameter. */
export function changedHref(place: { page: string; params: URLSearchParams }, changes: Params): string {
  const params = new URLSearchParams(place.params);
  for (const [name, value] of Object.entries(changes)) {
    if (Array.isArray(value)) {
      params.delete(name);
      value.forEach((one) => params.append(name, one));
    } else if (value === null || value === undefined || value === "") {
      params.delete(name);
    } else {
      params.set(name, String(value));
    }
  }
  const text = params.toString();
  return `#${place.page}${text && "?" + text}`;
}

/** Returns the address of a page with a time range, by default the one that the user is looking at. */
export const pageHref = (page: string, params: Params = {}, range = latest): string =>
  changedHref({ page, params: new URLSearchParams() }, { ...params, ...rangeParams(range) });
