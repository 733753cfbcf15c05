/* The numbers that the graph of a time series panel draws: on common times, mirrored and stacked. */
import type { TimeSeries } from "./content";
import type { StyledField } from "./fields";
import { isNumber } from "./frames";

/** Null is a gap. Undefined is a time that only other series have. */
type Column = (number | null | undefined)[];

export interface Trace {
  field: StyledField;
  /** The values as they were measured, and where they are drawn. */
  values: Column;
  drawn: Column;
  /** The index of the trace that this one is stacked on, or -1. */
  below: number;
  /** -1 if it is mirrored below the axis. */
  sign: number;
  isPercent: boolean;
  /** Traces with the same scale share an axis. */
  scale: string;
}

function traceOf({ field, times: own }: TimeSeries, times: number[]): Trace {
  const { custom, unit } = field.config;
  const finite = field.values.map((value) => (isNumber(value) && Number.isFinite(value) ? value : null));
  const byTime = own === times ? null : new Map(own.map((time, n) => [time, finite[n]]));
  const values = byTime ? times.map((time) => byTime.get(time)) : finite;
  const sign = custom.transform === "negative-Y" ? -1 : 1;
  const first = values.find((value) => typeof value === "number");
  const drawn = values.map((value) =>
    custom.transform === "constant" ? first : typeof value === "number" ? sign * value : value,
  );
  const isPercent = custom.stacking?.mode === "percent";
  return {
    field,
    values,
    drawn,
    below: -1,
    sign,
    isPercent,
    scale: `${custom.axisPlacement === "right" ? "right" : "left"} ${isPercent ? "%" : unit}`,
  };
}

/** Adds to each trace those before it. A time at which none has a value stays a gap. */
function stack(members: Trace[], all: Trace[]): void {
  const totals = members[0]!.drawn.map((_, at) =>
    members.reduce<number | null>(
      (total, { drawn }) => (typeof drawn[at] === "number" ? (total ?? 0) + Math.abs(drawn[at]) : total),
      null,
    ),
  );
  const sums = totals.map(() => 0);
  members.forEach((trace, n) => {
    trace.below = n > 0 ? all.indexOf(members[n - 1]!) : -1;
    trace.drawn = trace.drawn.map((value, at) => {
      if (totals[at] === null) return value;
      sums[at]! += value ?? 0;
      return trace.isPercent ? sums[at]! / (totals[at] || 1) : sums[at];
    });
  });
}

export function tracesOf(series: TimeSeries[]): { times: number[]; traces: Trace[] } {
  const grids = [...new Set(series.map((one) => one.times))];
  const times = [...new Set(grids.flat())].sort((a, b) => a - b);
  const isCommon = (grid: number[]) => grid.length === times.length && grid.every((time, n) => time === times[n]);
  const common = new Set(grids.filter(isCommon));
  const traces = series.map((one) => traceOf(common.has(one.times) ? { ...one, times } : one, times));
  const stacks = new Map<string, Trace[]>();
  for (const trace of traces) {
    const { mode = "none", group = "A" } = trace.field.config.custom.stacking ?? {};
    const key = `${group} ${trace.scale} ${trace.sign}`;
    if (mode !== "none") stacks.set(key, [...(stacks.get(key) ?? []), trace]);
  }
  stacks.forEach((members) => stack(members, traces));
  return { times, traces };
}
