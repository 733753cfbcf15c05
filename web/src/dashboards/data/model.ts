/* The parts of Grafana's dashboard JSON that the viewer reads. Source: Grafana documentation, "Dashboard JSON model". Nothing is checked here:
 * a member of a wrong type causes an error on its panel. */

/** JSON whose members depend on a type of panel, transformation or override. */
export type Json = Record<string, any>;

export type DataSource = string | { type?: string; uid?: string } | null;

export interface Target {
  refId?: string;
  expr?: string;
  legendFormat?: string;
  format?: string;
  instant?: boolean;
  range?: boolean;
  queryType?: string;
  interval?: string;
  /** The step of a query to Loki. Old queries to Prometheus have a number here that means nothing. */
  step?: string | number;
  /** Both multiply the step: for Prometheus and for Loki. */
  intervalFactor?: number;
  resolution?: number;
  hide?: boolean;
  exemplar?: boolean;
  maxLines?: number;
  datasource?: DataSource;
}

export interface Link {
  title?: string;
  url?: string;
  /** Of the links of a dashboard: "link", or "dashboards" for all that have these tags. */
  type?: string;
  tags?: string[];
  includeVars?: boolean;
}

export interface Thresholds {
  mode?: "absolute" | "percentage";
  steps?: { color?: string; value?: number | null }[];
}

export interface FieldConfig {
  unit?: string;
  decimals?: number | null;
  min?: number | null;
  max?: number | null;
  fieldMinMax?: boolean;
  noValue?: string;
  displayName?: string;
  color?: { mode?: string; fixedColor?: string };
  thresholds?: Thresholds;
  mappings?: Json[];
  links?: Link[];
  custom?: Json;
}

export interface Override {
  matcher: { id: string; options?: any };
  properties?: { id: string; value?: unknown }[];
}

export interface Transformation {
  id: string;
  options?: Json;
  disabled?: boolean;
  /** Limits it to some frames. */
  filter?: Json;
}

export interface GridPos {
  x: number;
  y: number;
  w: number;
  h: number;
}

export interface Panel {
  id?: number;
  type: string;
  title?: string;
  description?: string;
  gridPos?: GridPos;
  datasource?: DataSource;
  targets?: Target[];
  interval?: string;
  maxDataPoints?: number;
  timeFrom?: string;
  timeShift?: string;
  timeCompare?: string;
  fieldConfig?: { defaults?: FieldConfig; overrides?: Override[] };
  options?: Json;
  transformations?: Transformation[];
  links?: Link[];
  repeat?: string;
  repeatDirection?: "h" | "v";
  maxPerRow?: number;
  libraryPanel?: Json;
  /** What was lost in the conversion from V2. Grafana does not have this member. */
  unsupported?: string[];
  /** The parts of a V2 resource that it was converted from. Edits change these. */
  origin?: { layout: Json; item: Json; element: Json };
  /** Only rows have these two. */
  collapsed?: boolean;
  panels?: Panel[];
  /** The width in twelfths, before there was gridPos. */
  span?: number;
}

export interface VariableModel {
  name: string;
  type: string;
  label?: string;
  /** 1 hides the label, 2 the variable. */
  hide?: number;
  query?: string | Json;
  datasource?: DataSource;
  regex?: string;
  sort?: number;
  multi?: boolean;
  includeAll?: boolean;
  allValue?: string | null;
  current?: { value?: string | string[] };
  auto?: boolean;
  auto_count?: number;
  /** Of ad hoc filters. */
  filters?: Json[];
  baseFilters?: Json[];
}

export interface Dashboard {
  uid?: string;
  title: string;
  tags?: string[];
  time?: { from?: string; to?: string };
  refresh?: string | false;
  /** What Grafana asks for when it imports a dashboard that was exported for sharing. */
  __inputs?: { name: string; type: string; value?: string }[];
  links?: Link[];
  annotations?: { list?: Json[] };
  timezone?: string;
  weekStart?: string;
  timepicker?: { nowDelay?: string };
  templating?: { list?: VariableModel[] };
  panels?: Panel[];
  /** Before schema version 16, panels were in rows. */
  rows?: {
    title?: string;
    showTitle?: boolean;
    collapse?: boolean;
    repeat?: string;
    height?: string | number;
    panels?: Panel[];
    /** The grid of a V2 resource that it was converted from. */
    layout?: Json;
  }[];
}

/** Returns a member that a table has itself. A name from a dashboard may be "constructor". */
export const lookUp = <T>(table: Record<string, T> | undefined, name: string): T | undefined =>
  table && Object.hasOwn(table, name) ? table[name] : undefined;

/** Reads "/pattern/flags". Any other text must match as a whole. */
export function patternOf(text: string): RegExp {
  const found = /^\/(.*)\/([gimsuy]*)$/s.exec(text);
  return found ? new RegExp(found[1]!, found[2]!.replace(/[gy]/g, "")) : new RegExp(`^(?:${text})$`);
}

/** Returns a number that is written as a number or a string, and undefined for anything else. */
export function numberOf(value: unknown): number | undefined {
  const number = typeof value === "number" ? value : typeof value === "string" ? parseFloat(value) : NaN;
  return Number.isFinite(number) ? number : undefined;
}

export const clamp = (value: number, low: number, high: number): number => Math.min(high, Math.max(low, value));
