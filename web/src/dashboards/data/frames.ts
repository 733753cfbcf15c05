/* Results of queries as data frames: tables whose columns are called fields. Transformations and panels work on them. */
import type { Labels, Series } from "../../api";
import { seriesText } from "../../format";
import { gridOf } from "../../series";
import { lookUp, type Target } from "./model";

export type Value = number | string | null;

export interface Field {
  name: string;
  /** The legend of a series, or the name that a transformation has given. */
  title?: string;
  type: "time" | "number" | "string";
  /** Times are in seconds. */
  values: Value[];
  labels?: Labels;
  /** The query that the values are from. */
  refId?: string;
}
export type Frame = Field[];

export const nameOf = (field: Field): string => field.title ?? field.name;
export const lengthOf = (frame: Frame): number => frame[0]?.values.length ?? 0;
export const fieldNamed = (frame: Frame, name: string): Field | undefined =>
  frame.find((field) => nameOf(field) === name) ?? frame.find((field) => field.name === name);

const parse = (text: string) => Number(text.replace("Inf", "Infinity"));

/** Returns the samples of a series. A native histogram stands for its count. */
function samplesOf({ value, values, histogram, histograms }: Series): [number, number][] {
  return [
    ...(value ? [value] : (values ?? [])).map(([time, text]): [number, number] => [time, parse(text)]),
    ...(histogram ? [histogram] : (histograms ?? [])).map(([time, { count }]): [number, number] => [
      time,
      parse(count),
    ]),
  ];
}

function legendOf({ legendFormat, expr }: Target, labels: Labels): string {
  const names = Object.keys(labels);
  const formatted =
    legendFormat === "__auto"
      ? names.length === 1
        ? labels[names[0]!]
        : ""
      : legendFormat?.replace(/\{\{\s*(.+?)\s*\}\}/g, (_, name: string) => lookUp(labels, name) ?? "");
  return formatted?.trim() || (names.length > 0 ? seriesText(labels) : (expr ?? "Value"));
}

/** Returns a frame for each series. They share one array of times, which `grid` describes for a range query. */
export function seriesFrames(
  series: Series[],
  target: Target,
  grid: { start: number; end: number; step: number },
): Frame[] {
  const { refId } = target;
  const times = gridOf(grid.start, grid.end, grid.step);
  return series.map((one) => {
    const values = new Array<Value>(times.length).fill(null);
    for (const [time, value] of samplesOf(one)) {
      const at = times.length > 1 ? Math.round((time - grid.start) / grid.step) : 0;
      if (at >= 0 && at < times.length) values[at] = value;
    }
    return [
      { name: "Time", type: "time", values: times, refId },
      { name: "Value", title: legendOf(target, one.metric), type: "number", values, labels: one.metric, refId },
    ];
  });
}

/** Turns the frames of cumulative buckets into the count of each bucket, in the order of their bounds. Other frames stay as they are. */
export function bucketFrames(frames: Frame[]): Frame[] {
  const boundOf = (frame: Frame) => parse(frame[1].labels?.le ?? "NaN");
  const isBucket = (frame: Frame) => !Number.isNaN(boundOf(frame));
  const lower = new Map<string, Value[]>(); /* The previous bucket of each histogram. */
  const buckets = frames
    .filter(isBucket)
    .sort((a, b) => boundOf(a) - boundOf(b))
    .map(([time, field]) => {
      const histogram = seriesText({ ...field.labels, le: "" });
      const below = lower.get(histogram);
      lower.set(histogram, field.values);
      const values = field.values.map((value, n) => (isNumber(value) ? value - Number(below?.[n] ?? 0) : value));
      return [time, { ...field, values }];
    });
  return [...buckets, ...frames.filter((frame) => !isBucket(frame))];
}

/** Returns one frame with a row for each sample and a field for each label. With `withRefId`, the name of the values has that of the query. */
export function tableFrame(series: Series[], { refId }: Target, withRefId: boolean): Frame {
  const rows = series.flatMap((one) => samplesOf(one).map(([time, value]) => ({ time, value, labels: one.metric })));
  const names = [...new Set(series.flatMap((one) => Object.keys(one.metric)))].sort();
  return [
    { name: "Time", type: "time", values: rows.map((row) => row.time), refId },
    ...names.map((name): Field => ({
      name,
      type: "string",
      values: rows.map((row) => lookUp(row.labels, name) ?? ""),
      refId,
    })),
    { name: withRefId ? `Value #${refId}` : "Value", type: "number", values: rows.map((row) => row.value), refId },
  ];
}

/* ---- Calculations ---- */

export const isNumber = (value: Value | undefined): value is number =>
  typeof value === "number" && !Number.isNaN(value);
const isPresent = (value: Value) => value !== null && !Number.isNaN(value);
const sum = (numbers: number[]) => numbers.reduce((total, number) => total + number, 0);
export const least = (numbers: number[]): number => numbers.reduce((a, b) => Math.min(a, b), Infinity);
export const most = (numbers: number[]): number => numbers.reduce((a, b) => Math.max(a, b), -Infinity);
const ofNumbers = (calculate: (numbers: number[]) => number) => (values: Value[]) => {
  const numbers = values.filter(isNumber);
  return numbers.length > 0 ? calculate(numbers) : null;
};
const percentile = (share: number) =>
  ofNumbers((numbers) => {
    const at = (numbers.sort((a, b) => a - b).length - 1) * share;
    return numbers[Math.floor(at)]! + (numbers[Math.ceil(at)]! - numbers[Math.floor(at)]!) * (at % 1);
  });

/** Null is a gap in the grid of times and no sample, so `last` skips it, too. */
const CALCULATIONS: Record<string, [title: string, calculate: (values: Value[]) => Value]> = {
  lastNotNull: ["Last *", (values) => values.findLast(isPresent) ?? null],
  last: ["Last", (values) => values.findLast((value) => value !== null) ?? null],
  firstNotNull: ["First *", (values) => values.find(isPresent) ?? null],
  first: ["First", (values) => values.find((value) => value !== null) ?? null],
  min: ["Min", ofNumbers(least)],
  max: ["Max", ofNumbers(most)],
  mean: ["Mean", ofNumbers((numbers) => sum(numbers) / numbers.length)],
  median: ["Median", percentile(0.5)],
  p90: ["90th %", percentile(0.9)],
  p95: ["95th %", percentile(0.95)],
  p99: ["99th %", percentile(0.99)],
  sum: ["Total", ofNumbers(sum)],
  count: ["Count", (values) => values.filter((value) => value !== null).length],
  distinctCount: ["Distinct count", (values) => new Set(values.filter(isPresent)).size],
  allIsNull: ["All nulls", (values) => Number(values.every((value) => value === null))],
  allIsZero: ["All zeros", ofNumbers((numbers) => Number(numbers.every((number) => number === 0)))],
  diffperc: ["Difference percent", ofNumbers((numbers) => (100 * (numbers.at(-1)! - numbers[0])) / numbers[0])],
  range: ["Range", ofNumbers((numbers) => most(numbers) - least(numbers))],
  diff: ["Difference", ofNumbers((numbers) => numbers.at(-1)! - numbers[0]!)],
  /* The increase of a counter, which may have been reset. */
  delta: [
    "Delta",
    ofNumbers((numbers) =>
      sum(numbers.slice(1).map((number, n) => (number < numbers[n]! ? number : number - numbers[n]!))),
    ),
  ],
};

export const isCalculation = (name: string): boolean => Object.hasOwn(CALCULATIONS, name);
export const calculationTitle = (name: string): string => lookUp(CALCULATIONS, name)?.[0] ?? name;
/** Returns null if there are no values, or if the calculation is not supported. */
export const calculate = (name: string, values: Value[]): Value => lookUp(CALCULATIONS, name)?.[1](values) ?? null;
