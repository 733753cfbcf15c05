/* The durations of all spans that a search matches, and what sets the slow ones apart. Nothing here uses the document. */
import type { Series } from "../api";
import type { Heat } from "../series";

const SLOW_SHARE = 0.1;
/** Smaller differences between two shares, and values of fewer spans, are mostly chance. */
const DIFFERENCE_MIN = 0.1,
  SPANS_MIN = 3;

const totalOf = ({ values = [] }: Series) => values.reduce((sum, [, value]) => sum + Number(value), 0);

/** Converts the result of histogram_over_time(duration), whose buckets end at powers of two of nanoseconds. */
export function durationHeat(series: Series[]): Heat | null {
  const found = series.filter((one) => totalOf(one) > 0);
  const powers = found.map(({ metric }) => Math.round(Math.log2(Math.max(1, Number(metric.__bucket) * 1e9))));
  const lowest = Math.min(...powers) - 1;
  if (found.length === 0) return null;
  const cells = found
    .flatMap(({ values }, n) =>
      values!.map(([time, count]) => ({
        time,
        low: powers[n] - lowest - 1,
        high: powers[n] - lowest,
        count: Number(count),
      })),
    )
    .filter(({ count }) => count > 0);
  return {
    cells,
    bounds: Array.from({ length: Math.max(...powers) - lowest + 1 }, (_, n) => 2 ** (lowest + n) / 1e9),
    max: cells.reduce((max, { count }) => Math.max(max, count), 0),
  };
}

/** Returns the bound above which the share of spans is nearest to a tenth, or undefined if all are in one bucket. */
export function slowBound({ bounds, cells }: Heat): number | undefined {
  const above = bounds.map((_, row) => cells.reduce((sum, { low, count }) => sum + (low >= row ? count : 0), 0));
  const distance = (row: number) => Math.abs(Math.log(above[row] / above[0] / SLOW_SHARE));
  return bounds[[...bounds.keys()].slice(1, -1).sort((a, b) => distance(a) - distance(b) || b - a)[0]];
}

export interface Difference {
  attribute: string;
  value: string;
  /** The shares of the slow spans and of the others that have the value. */
  slow: number;
  others: number;
  /** `others` is only an upper bound, because the value is not among their most frequent ones. */
  isBound: boolean;
}

/** Reads the result of compare() for the `top` values of each attribute. The largest difference is first. */
export function differencesOf(
  series: Series[],
  top: number,
): { slowCount: number; otherCount: number; differences: Difference[] } {
  const counts = series.map((one) => {
    const [attribute, value] = Object.entries(one.metric).find(([name]) => !name.startsWith("__meta")) ?? ["", ""];
    return { type: one.metric.__meta_type, attribute, value, count: totalOf(one) };
  });
  const of = (type: string, attribute: string) =>
    counts.filter((one) => one.type === type && one.attribute === attribute);
  /* Every span has a name. */
  const [slowCount, otherCount] = ["selection_total", "baseline_total"].map((type) => of(type, "name")[0]?.count ?? 0);
  const differences = counts
    .filter(({ type, count }) => type === "selection" && count >= SPANS_MIN)
    .map(({ attribute, value, count }) => {
      const baseline = of("baseline", attribute);
      const known = baseline.find((one) => one.value === value)?.count;
      const isBound = known === undefined && baseline.length >= top;
      return {
        attribute,
        value,
        isBound,
        slow: count / slowCount,
        others: (isBound ? Math.min(...baseline.map((one) => one.count)) : (known ?? 0)) / otherCount,
      };
    })
    .filter(({ slow, others }) => slow - others >= DIFFERENCE_MIN)
    .sort((a, b) => b.slow - b.others - (a.slow - a.others));
  return { slowCount, otherCount, differences };
}
