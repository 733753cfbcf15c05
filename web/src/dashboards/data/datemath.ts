/* Grafana's relative times, such as "now-6h" and "now-1d/d". Source: Grafana documentation, "Time units and relative ranges". */
import { parseTime, zoned } from "../../format";

const SECONDS: Record<string, number> = { s: 1, m: 60, h: 3600 };

/** Moves a time by `count` units, and with `round` on to the start of its unit. Days and longer units follow the calendar in the zone of
 * the settings, and weeks begin on Monday. */
function moved(time: number, count: number, unit: string, round: boolean): number {
  const date = zoned(time);
  const size = SECONDS[unit];
  if (size) return time + count * size - (round ? (date.getTime() / 1000) % size : 0);
  const [year, month, day] = [date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()];
  if (unit === "d") date.setUTCDate(day + count);
  else if (unit === "w") date.setUTCDate(day + 7 * count - (round ? (date.getUTCDay() + 6) % 7 : 0));
  else {
    const wanted = unit === "M" ? month + count : 12 * count + (round ? 0 : month);
    const lastDay = new Date(Date.UTC(year, wanted + 1, 0)).getUTCDate();
    date.setUTCMonth(wanted, round ? 1 : Math.min(day, lastDay));
  }
  if (round) date.setUTCHours(0, 0, 0, 0);
  return parseTime(date.toJSON()?.slice(0, -1) ?? "") ?? NaN;
}

/** Returns the Unix time of an expression, or null if it cannot be read. "6h" means "now-6h". "/d" rounds down to the start of the day, or
 * with `isEnd` up to its end. */
export function relativeTime(text: unknown, now: number, isEnd = false): number | null {
  const found = /^now(?:-(\d+)([smhdwMy]))?(?:\/([smhdwMy]))?$/.exec(String(text).trim().replace(/^\d/, "now-$&"));
  if (!found) return null;
  const [, count, unit, rounding] = found;
  const time = unit ? moved(now, -Number(count), unit, false) : now;
  const rounded = rounding ? moved(time, isEnd ? 1 : 0, rounding, true) : time;
  return Number.isFinite(rounded) ? rounded : null;
}

/** Is like relativeTime(), and also reads the absolute times of a saved range: ISO 8601, or Unix time in milliseconds. */
export function savedTime(text: unknown, now: number, isEnd = false): number | null {
  const ms = /^\d{11,}$/.test(String(text))
    ? Number(text)
    : /^\d{4}-/.test(String(text))
      ? Date.parse(String(text))
      : NaN;
  return Number.isFinite(ms) ? Math.round(ms / 1000) : relativeTime(text, now, isEnd);
}
