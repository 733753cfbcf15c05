/* What graphs need of an answer: lines on a common grid of times, and the cells of a heatmap. Nothing here uses the document. */
import type { Labels, Series } from "./api";

export interface Line {
  metric: Labels;
  /** One for each time of the grid, null where the series has no number. */
  values: (number | null)[];
  last: number;
  mean: number;
  max: number;
  colour: string;
}

/** Returns the times at which a range query is evaluated. */
export function gridOf(start: number, end: number, step: number): number[] {
  return Array.from({ length: Math.floor((end - start) / step + 1e-6) + 1 }, (_, i) => start + i * step);
}

/** Returns one of the usual steps, so that a graph has at most about `points` of them. */
export function chooseStep(range: number, points: number): number {
  const steps = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200];
  const least = range / Math.max(points, 50);
  return steps.find((step) => step >= least) ?? Math.ceil(least / 86400) * 86400;
}

/** Each hue is the golden angle away from the one before it. */
const hueOf = (n: number) => ((235 + n * 137.508) % 360).toFixed(0);

/** Returns the colour of the n-th line. Neighbours differ as much as possible, and n decides alone, so colours stay when values change. */
export function colourOf(n: number, dark: boolean): string {
  const light = (dark ? 0.74 : 0.54) + (Math.floor(n / 9) % 3) * (dark ? 0.07 : -0.07);
  return `oklch(${light.toFixed(2)} 0.15 ${hueOf(n)})`;
}

/** So many of the first colours are easy to tell apart. */
const DISTINCT_COLOURS = 8;

/** Returns the colours of lines with these highest values. If there are more lines than distinct colours, the highest get them, because
 * these are the lines that a reader looks up in the legend. The others are fainter, so that none of them looks like one of the highest. */
export function lineColours(peaks: number[], dark: boolean): string[] {
  if (peaks.length <= DISTINCT_COLOURS) return peaks.map((_, n) => colourOf(n, dark));
  const size = (n: number) => (Number.isFinite(peaks[n]) ? Math.abs(peaks[n]) : -1);
  const faint = (n: number) => `oklch(${dark ? 0.58 : 0.68} 0.08 ${hueOf(n)})`;
  const highest = [...peaks.keys()].sort((a, b) => size(b) - size(a)).slice(0, DISTINCT_COLOURS);
  return peaks.map((_, n) => (highest.includes(n) ? colourOf(highest.indexOf(n), dark) : faint(n)));
}

export function linesOf(series: Series[], times: number[], dark: boolean): Line[] {
  const start = times[0]!;
  const step = times.length > 1 ? times[1]! - start : 1;
  const lines = series.map((one) => {
    const values = new Array<number | null>(times.length).fill(null);
    let last = NaN,
      sum = 0,
      count = 0,
      max = -Infinity;
    for (const [time, text] of one.values ?? []) {
      const at = Math.round((time - start) / step);
      const value = Number(text.replace("Inf", "Infinity"));
      last = value;
      if (!Number.isFinite(value) || at < 0 || at >= times.length) continue;
      values[at] = value;
      sum += value;
      count++;
      max = Math.max(max, value);
    }
    return {
      metric: one.metric,
      values,
      last,
      mean: sum / count,
      max: count > 0 ? max : NaN,
    };
  });
  const peaks = lines.map((line) => line.max);
  return lineColours(peaks, dark).map((colour, n) => ({ ...lines[n], colour }));
}

/** A run of consecutive samples of a series. */
export interface Run {
  metric: Labels;
  start: number;
  end: number;
}

/** Returns the runs in the result of a range query, the latest first. With `hold`, a run begins so many seconds after its first sample,
 * as an alert fires after its `for`. */
export function runsOf(series: Series[], step: number, hold = 0): Run[] {
  const runs: Run[] = [];
  for (const { metric, values = [] } of series)
    values.forEach(([time], n) => {
      if (n > 0 && time - values[n - 1][0] < 1.5 * step) runs.at(-1)!.end = time;
      else runs.push({ metric, start: time + Math.ceil(hold / step) * step, end: time });
    });
  return runs.filter(({ start, end }) => start <= end).sort((a, b) => b.end - a.end || b.start - a.start);
}

/** Divides labels into those that all series share and those that tell them apart. */
export function splitLabels(metrics: Labels[]): { shared: Labels; names: string[] } {
  const shared: Labels = { ...metrics[0] };
  const names = new Set<string>();
  for (const metric of metrics) {
    for (const name of Object.keys(metric)) names.add(name);
    for (const name of Object.keys(shared)) if (metric[name] !== shared[name]) delete shared[name];
  }
  if (metrics.length < 2) return { shared: {}, names: [...names].sort() };
  return { shared, names: [...names].filter((name) => !(name in shared)).sort() };
}

type Keys = { ctrlKey: boolean; metaKey: boolean; shiftKey: boolean };

/** Returns the names of the lines that are hidden after a click on one in a legend. It shows this line alone, or again all. With a key, it hides
 * or shows only this one. */
export function hiddenAfterClick(names: string[], hidden: ReadonlySet<string>, name: string, keys: Keys): Set<string> {
  const others = names.filter((other) => other !== name);
  if (keys.ctrlKey || keys.metaKey || keys.shiftKey)
    return new Set(hidden.has(name) ? others.filter((other) => hidden.has(other)) : [...hidden, name]);
  return new Set(!hidden.has(name) && others.every((other) => hidden.has(other)) ? [] : others);
}

/** The lines that the user has chosen in a legend, or else those that they have hidden. */
export interface LineChoice {
  kind: "only" | "hide";
  names: string[];
}

/** Returns the shorter form, which fits into an address. */
export function choiceOf(names: string[], hidden: ReadonlySet<string>): LineChoice | undefined {
  const shown = names.filter((name) => !hidden.has(name));
  if (hidden.size === 0) return undefined;
  return shown.length > 0 && shown.length <= hidden.size
    ? { kind: "only", names: shown }
    : { kind: "hide", names: [...hidden] };
}

/** Returns the hidden ones of some lines. If none of the chosen lines exists any more, all are shown. */
export function hiddenBy(choice: LineChoice | undefined, names: string[]): Set<string> {
  const named = new Set(choice?.names);
  if (!names.some((name) => named.has(name))) return new Set();
  return new Set(names.filter((name) => named.has(name) === (choice!.kind === "hide")));
}

/** Returns for each line the sum of itself and all before it. */
export function stacked(lines: (number | null)[][]): (number | null)[][] {
  const sums: number[] = [];
  return lines.map((values) =>
    values.map((value, i) => {
      sums[i] = (sums[i] ?? 0) + (value ?? 0);
      return sums[i]!;
    }),
  );
}

export interface Cell {
  time: number;
  /** The cell reaches from bounds[low] to bounds[high]. */
  low: number;
  high: number;
  count: number;
}
export interface Heat {
  bounds: number[];
  cells: Cell[];
  max: number;
}

const bound = (text: string): number => Number(text.replace("Inf", "Infinity"));

/** Returns the cells of histograms: of native ones, or of series with the label `le`, whose counts are cumulative. Several histograms are
 * added up. The result is null if there are none. */
export function heatOf(series: Series[]): Heat | null {
  const found = new Map<string, { time: number; low: number; high: number; count: number }>();
  const add = (time: number, low: number, high: number, count: number) => {
    const key = `${time} ${low} ${high}`;
    const cell = found.get(key);
    if (cell) cell.count += count;
    else found.set(key, { time, low, high, count });
  };
  for (const one of series)
    for (const [time, histogram] of one.histograms ?? [])
      for (const [, low, high, count] of histogram.buckets ?? []) add(time, bound(low), bound(high), Number(count));
  addClassic(
    series.filter((one) => "le" in one.metric),
    add,
  );
  const raw = [...found.values()].filter((cell) => cell.count > 0);
  if (raw.length === 0) return null;
  /* A zero bucket without width has its bound twice, so that it gets a row. */
  const points = new Set(raw.filter((cell) => cell.low === cell.high).map((cell) => cell.low));
  const bounds = [...new Set(raw.flatMap((cell) => [cell.low, cell.high])), ...points].sort((a, b) => a - b);
  const last = new Map(bounds.map((value, n) => [value, n]));
  const first = (value: number) => last.get(value)! - Number(points.has(value));
  return {
    bounds,
    cells: raw.map((cell) =>
      cell.low === cell.high
        ? { ...cell, low: first(cell.low), high: last.get(cell.high)! }
        : { ...cell, low: last.get(cell.low)!, high: first(cell.high) },
    ),
    max: raw.reduce((max, cell) => Math.max(max, cell.count), 0),
  };
}

function addClassic(series: Series[], add: (time: number, low: number, high: number, count: number) => void): void {
  const sums = new Map<number, Map<number, number>>(); /* The cumulative counts of each time by upper bound. */
  for (const one of series) {
    const le = bound(one.metric.le!);
    for (const [time, text] of one.values ?? []) {
      const counts = sums.get(time) ?? sums.set(time, new Map()).get(time)!;
      counts.set(le, (counts.get(le) ?? 0) + Number(text));
    }
  }
  for (const [time, counts] of sums) {
    let below = 0;
    let low = 0;
    for (const [le, count] of [...counts].sort(([a], [b]) => a - b)) {
      add(time, le <= low ? -Infinity : low, le, Math.max(0, count - below));
      below = Math.max(below, count);
      low = le;
    }
  }
}
