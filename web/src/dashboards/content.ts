/* Turns the replies to a panel's queries into what it shows, and names the parts of a panel that the viewer does not have. */
import { isMatcher, styled, type StyledField } from "./fields";
import {
  bucketFrames,
  calculate,
  isCalculation,
  lengthOf,
  seriesFrames,
  tableFrame,
  type Frame,
  type Value,
} from "./frames";
import type { Reply } from "./load";
import { patternOf, type Panel } from "./model";
import type { Query } from "./queries";
import { merge, transform } from "./transformations";
import type { Scope } from "./variables";

/** More series than that are slow to draw, and nobody can tell them apart. */
export const SERIES_MAX = 500;

const PROPERTIES = new Set([
  "unit",
  "decimals",
  "min",
  "max",
  "noValue",
  "displayName",
  "color",
  "thresholds",
  "mappings",
  "links",
  ...[
    "align",
    "axisCenteredZero",
    "axisLabel",
    "axisPlacement",
    "axisSoftMax",
    "axisSoftMin",
    "cellOptions",
    "displayMode",
    "drawStyle",
    "fillOpacity",
    "hidden",
    "hideFrom",
    "hideFrom.viz",
    "lineInterpolation",
    "lineStyle",
    "lineWidth",
    "scaleDistribution",
    "showPoints",
    "spanNulls",
    "stacking",
    "thresholdsStyle",
    "transform",
    /* These only change the look, and are ignored. */
    "axisColorMode",
    "axisWidth",
    "barAlignment",
    "filterable",
    "gradientMode",
    "inspect",
    "minWidth",
    "pointSize",
    "width",
  ].map((name) => "custom." + name),
]);

/** Names the overrides and options of a panel that are not supported. */
export function unsupportedIn({
  type,
  fieldConfig,
  options,
  transformations,
  timeCompare,
  unsupported,
}: Panel): string[] {
  const overrides = fieldConfig?.overrides ?? [];
  const properties = overrides.flatMap((one) => one.properties ?? []).map(({ id }) => id);
  const calculations: string[] = [...(options?.reduceOptions?.calcs ?? []), ...(options?.legend?.calcs ?? [])];
  return [
    ...overrides.filter(({ matcher }) => !isMatcher(matcher.id)).map(({ matcher }) => `override ${matcher.id}`),
    ...properties.filter((id) => !PROPERTIES.has(id)).map((id) => `override of ${id}`),
    ...calculations.filter((name) => !isCalculation(name)).map((name) => `calculation ${name}`),
    ...(type !== "table" && (fieldConfig?.defaults?.links?.length || properties.includes("links"))
      ? ["data links"]
      : []),
    ...(type === "table" && options?.footer?.show ? ["table footer"] : []),
    ...(transformations ?? [])
      .filter((one) => one.filter && !one.disabled)
      .map(({ id }) => `the filter of transformation ${id}`),
    ...(timeCompare ? ["time comparison"] : []),
    ...(unsupported ?? []),
  ];
}

/** Grafana's data source for Loki has no option for the format: it makes a table of every instant query. */
const isLokiTable = ({ language, instant }: Query) => language === "logql" && instant;

/** Returns whether the result of a query becomes one table, and not a frame for each series. */
export const isTable = (query: Query, { type }: Panel): boolean =>
  (query.target.format === "table" || isLokiTable(query)) && type !== "timeseries";

function framesOf(replies: Reply[], panel: Panel): Frame[] {
  const several = replies.filter(({ query }) => isTable(query, panel) && !isLokiTable(query)).length > 1;
  return replies
    .flatMap(({ query, series }) => {
      if (isTable(query, panel)) return [tableFrame(series, query.target, several || isLokiTable(query))];
      const frames = seriesFrames(series.slice(0, SERIES_MAX), query.target, query);
      return query.target.format === "heatmap" ? bucketFrames(frames) : frames;
    })
    .filter(lengthOf);
}

/** Returns the frames of a panel after its transformations and overrides. A table has at most one. */
export function contentOf(
  replies: Reply[],
  panel: Panel,
  scope: Scope,
  dark: boolean,
  unsupported: string[],
): StyledField[][] {
  const frames = transform(framesOf(replies, panel), panel.transformations ?? [], unsupported).filter(lengthOf);
  return styled(panel.type === "table" ? merge(frames) : frames, panel, scope, dark);
}

/** A value of a stat or a gauge. */
export interface Reading {
  field: StyledField;
  name: string;
  value: Value;
}

/** Reduces each field to one value, or with the option `values` lists those of its rows. */
export function readingsOf(frames: StyledField[][], { options }: Panel): Reading[] {
  const { calcs, fields: wanted, values, limit } = options?.reduceOptions ?? {};
  const isWanted = (field: StyledField) =>
    wanted ? [field.title, field.name].some((name) => patternOf(wanted).test(name)) : field.type === "number";
  const readings = frames.flatMap((frame) =>
    frame.filter(isWanted).flatMap((field): Reading[] => {
      if (!values) return [{ field, name: field.title, value: calculate(calcs?.[0] ?? "lastNotNull", field.values) }];
      const texts = frame.filter((other) => other.type === "string" && other !== field);
      return field.values.flatMap((value, row) =>
        value === null ? [] : [{ field, value, name: texts.map((one) => one.values[row]).join(" ") || field.title }],
      );
    }),
  );
  return values ? readings.slice(0, limit || 25) : readings;
}

/** A field of values over time. */
export interface TimeSeries {
  field: StyledField;
  times: number[];
}

export function timeSeriesOf(frames: StyledField[][]): TimeSeries[] {
  return frames.flatMap((frame) => {
    const times = frame.find((field) => field.type === "time")?.values as number[] | undefined;
    return times ? frame.filter((field) => field.type === "number").map((field) => ({ field, times })) : [];
  });
}
