/* Turns the replies to a panel's queries into what it shows, and names the parts of a panel that the viewer does not have. */
import { parseMatchers, type Matcher } from "../../matchers";
import { settings } from "../../settings";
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
import { linkHref } from "./links";
import type { Reply } from "./load";
import { patternOf, type Dashboard, type Link, type Panel } from "./model";
import type { Query } from "./queries";
import { merge, transform } from "./transformations";
import { interpolate, type Scope } from "./variables";

/** More series than that are slow to draw, and nobody can tell them apart. */
export const SERIES_MAX = 500;

export const SERIES_PANELS = [
  "timeseries",
  "stat",
  "gauge",
  "bargauge",
  "table",
  "heatmap",
  "state-timeline",
  "status-history",
  "piechart",
  "barchart",
] as const;
export const OTHER_PANELS = ["text", "logs", "alertlist", "dashlist"] as const;

const PROPERTIES = new Set([
  "unit",
  "decimals",
  "min",
  "max",
  "fieldMinMax",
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
    "fillBelowTo",
    "fillOpacity",
    "footer",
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

/** Returns null if the filter of an alert list cannot be read. */
export const alertFilterOf = ({ options }: Panel, scope: Scope): Matcher[] | null =>
  parseMatchers(interpolate(options?.alertInstanceLabelFilter ?? "", scope, "query"));

const namesOf = (conditions: Record<string, unknown>) => Object.keys(conditions).filter((name) => conditions[name]);

/** Names the settings of a dashboard that would change its time ranges. */
export function unsupportedTimes({ timezone, weekStart, timepicker, ...rest }: Dashboard): string[] {
  const roundedTo = [...JSON.stringify(rest).matchAll(/"(?:from|to|timeFrom|timeShift)":"[\w+-]*\/([dwMy])/g)].map(
    ([, unit]) => unit,
  );
  const zones = [
    "",
    "default",
    "browser",
    settings().utc ? "utc" : Intl.DateTimeFormat().resolvedOptions().timeZone.toLowerCase(),
  ];
  return namesOf({
    [`days in the time zone ${timezone}`]: roundedTo.length > 0 && !zones.includes(timezone?.toLowerCase() ?? ""),
    [`weeks that begin on ${weekStart}`]: roundedTo.includes("w") && /^s/.test(weekStart ?? ""),
    "a delay of “now”": timepicker?.nowDelay,
  });
}

/** Names the type, overrides and options of a panel that are not supported. */
export function unsupportedIn(panel: Panel, scope: Scope = new Map()): string[] {
  const { type, fieldConfig, options, transformations, timeCompare, unsupported } = panel;
  if (![...SERIES_PANELS, ...OTHER_PANELS].some((one) => one === type))
    return [panel.libraryPanel ? "library panels" : `panels of the type ${type}`];
  const overrides = fieldConfig?.overrides ?? [];
  const properties = overrides.flatMap((one) => one.properties ?? []).map(({ id }) => id);
  const calculations: string[] = [
    ...(options?.reduceOptions?.calcs ?? []),
    ...(options?.legend?.calcs ?? []),
    ...(options?.footer?.show ? (options.footer.reducer ?? []) : []),
    ...overrides.flatMap(({ matcher }) => matcher.options?.reducer ?? []),
  ];
  const links = [
    fieldConfig?.defaults?.links,
    ...overrides.flatMap((one) => one.properties ?? []).map(({ id, value }) => id === "links" && value),
  ].flat() as (Link | undefined)[];
  return [
    ...overrides.filter(({ matcher }) => !isMatcher(matcher.id)).map(({ matcher }) => `override ${matcher.id}`),
    ...properties.filter((id) => !PROPERTIES.has(id)).map((id) => `override of ${id}`),
    ...calculations.filter((name) => !isCalculation(name)).map((name) => `calculation ${name}`),
    ...namesOf({
      "data links to other pages of Grafana": links.some(
        (link) => link?.url && !link.url.startsWith("$") && !linkHref(link.url, scope),
      ),
      "percent change": type === "stat" && options?.showPercentChange,
      "buckets that are calculated from the values": type === "heatmap" && options?.calculate,
      "transformations of this type of panel":
        /^(heatmap|logs)$/.test(type) && transformations?.some((one) => !one.disabled && one.id !== "renameByRegex"),
      "this filter of alerts":
        type === "alertlist" && (!alertFilterOf(panel, scope) || options?.dashboardAlerts || options?.folder),
      "starred and recent dashboards": type === "dashlist" && (options?.showStarred || options?.showRecentlyViewed),
    }),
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
  const steps = JSON.parse(JSON.stringify(panel.transformations ?? []), (_, value) =>
    typeof value === "string" ? interpolate(value, scope, "raw") : value,
  );
  const frames = transform(framesOf(replies, panel), steps, unsupported).filter(lengthOf);
  return styled(/^(table|barchart)$/.test(panel.type) ? merge(frames) : frames, panel, scope, dark);
}

/** A value of a stat or a gauge. */
export interface Reading {
  field: StyledField;
  name: string;
  value: Value;
  /** Where the value is, unless it was calculated. */
  frame?: StyledField[];
  row?: number;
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
        value === null
          ? []
          : [{ field, value, frame, row, name: texts.map((one) => one.values[row]).join(" ") || field.title }],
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
