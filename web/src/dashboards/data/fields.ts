/* How the values of a field are shown: overrides, units, value mappings, thresholds and colours. */
import { timeText } from "../../format";
import { colourOf, lineColours } from "../../series";
import { cssColour, schemeColour } from "./colours";
import { calculate, isNumber, least, most, nameOf, type Field, type Frame, type Value } from "./frames";
import { lookUp, numberOf, patternOf, type FieldConfig, type Json, type Panel } from "./model";
import { unitText } from "./units";
import { extended, interpolate, type Scope } from "./variables";

export interface StyledField extends Field {
  title: string;
  config: FieldConfig & { custom: Json };
  /** The ends of gauges and of continuous colours: those of the configuration, or else those of the panel's values. */
  min: number;
  max: number;
  /** The colour in the palette. */
  colour: string;
}

const MATCHERS: Record<string, (field: Field, options: any) => boolean> = {
  byName: (field, name) => nameOf(field) === name || field.name === name,
  byNames: (field, { names = [], mode }) => names.includes(nameOf(field)) !== (mode === "exclude"),
  byRegexp: (field, pattern) => patternOf(pattern).test(nameOf(field)),
  byType: (field, type) => field.type === type,
  byValue: (field, { reducer, op, value }) => {
    const found = field.type === "number" ? calculate(reducer, field.values) : null;
    if (!isNumber(found) || /^allIs/.test(reducer)) return Boolean(found);
    return (
      found < value ? ["lt", "lte", "neq"] : found > value ? ["gt", "gte", "neq"] : ["eq", "lte", "gte"]
    ).includes(op);
  },
  byFrameRefID: (field, refId) => field.refId === refId,
};

export const isMatcher = (id: string): boolean => Object.hasOwn(MATCHERS, id);

function configOf(field: Field, { fieldConfig }: Panel, scope: Scope): StyledField["config"] {
  const config: Json & StyledField["config"] = {
    ...fieldConfig?.defaults,
    custom: { ...fieldConfig?.defaults?.custom },
  };
  for (const { matcher, properties = [] } of fieldConfig?.overrides ?? []) {
    const options = typeof matcher.options === "string" ? interpolate(matcher.options, scope, "raw") : matcher.options;
    if (!lookUp(MATCHERS, matcher.id)?.(field, options ?? "")) continue;
    for (const { id, value } of properties) {
      if (id.startsWith("custom.")) config.custom = { ...config.custom, [id.slice("custom.".length)]: value };
      else config[id] = value;
    }
  }
  return config;
}

/** Returns a scope with the names that describe a field. */
export function fieldScope(field: Field, scope: Scope): Scope {
  const labels = Object.entries(field.labels ?? {}).map(([name, value]) => [`__field.labels.${name}`, value]);
  return extended(scope, {
    "__field.name": field.name,
    "__field.displayName": nameOf(field),
    "__series.name": nameOf(field),
    ...Object.fromEntries(labels),
  });
}

function extentOf(fields: Field[]): [number, number] {
  const numbers = fields
    .filter((field) => field.type === "number")
    .flatMap((field) => field.values.filter(isNumber).filter(Number.isFinite));
  return [Math.min(0, least(numbers)), Math.max(0, most(numbers))];
}

/** Gives each field its configuration. */
export function styled(frames: Frame[], panel: Panel, scope: Scope, dark: boolean): StyledField[][] {
  const common = extentOf(frames.flat());
  const peaks = frames.flat().flatMap((field) => (field.type === "number" ? [extentOf([field])[1]] : []));
  const colours = lineColours(peaks, dark);
  let count = 0;
  return frames.map((frame) =>
    frame.map((field) => {
      const config = configOf(field, panel, scope);
      const [low, high] = config.fieldMinMax ? extentOf([field]) : common;
      const full = config.unit === "percent" ? 100 : config.unit === "percentunit" ? 1 : 0;
      return {
        ...field,
        config,
        title: config.displayName ? interpolate(config.displayName, fieldScope(field, scope), "text") : nameOf(field),
        min: numberOf(config.min) ?? low,
        max: numberOf(config.max) ?? (full || high),
        colour: field.type === "number" ? colours[count++] : colourOf(0, dark),
      };
    }),
  );
}

/** Returns the place of a value between the ends of its field, from 0 to 1. */
export const shareOf = ({ min, max }: StyledField, value: Value): number =>
  isNumber(value) && max > min ? Math.min(1, Math.max(0, (value - min) / (max - min))) : 0;

/** Returns the thresholds as absolute values, in ascending order. The first one is -Infinity. */
export function stepsOf({ config: { thresholds }, min, max }: StyledField): { value: number; colour?: string }[] {
  const absolute = (value: number) => (thresholds?.mode === "percentage" ? min + ((max - min) * value) / 100 : value);
  return (thresholds?.steps ?? [])
    .map(({ value, color }, n) => ({
      value: n === 0 ? -Infinity : absolute(numberOf(value) ?? -Infinity),
      colour: cssColour(color),
    }))
    .sort((a, b) => a.value - b.value || 0);
}

const SPECIAL: Record<string, (value: Value) => boolean> = {
  null: (value) => value === null,
  nan: Number.isNaN,
  "null+nan": (value) => value === null || Number.isNaN(value),
  empty: (value) => value === "",
};

/** Returns what a value mapping makes of a value, or undefined if it does not apply. The numbered types are those of Grafana 7. */
function mapped({ type, options = {}, ...old }: Json, value: Value): { text?: string; color?: string } | undefined {
  const within = (from: unknown, to: unknown) =>
    isNumber(value) && value >= (numberOf(from) ?? -Infinity) && value <= (numberOf(to) ?? Infinity);
  switch (type) {
    case "value":
      return lookUp(options, String(value));
    case "range":
      return within(options.from, options.to) ? options.result : undefined;
    case "special":
      return lookUp(SPECIAL, options.match)?.(value) ? options.result : undefined;
    case "regex": {
      const pattern = patternOf(options.pattern);
      return typeof value === "string" && pattern.test(value)
        ? { ...options.result, text: value.replace(pattern, options.result.text ?? "$&") }
        : undefined;
    }
    case 1:
      return String(value) === old.value ? old : undefined;
    case 2:
      return within(old.from, old.to) ? old : undefined;
    default:
      return undefined;
  }
}

function mappingOf({ config }: StyledField, value: Value) {
  for (const mapping of config.mappings ?? []) {
    const found = mapped(mapping, value);
    if (found) return found;
  }
  return undefined;
}

export function textOf(field: StyledField, value: Value): string {
  const { unit, decimals, noValue, custom } = field.config;
  const text = mappingOf(field, value)?.text;
  if (text) return String(text);
  if (value === null) return String(noValue ?? "–");
  if (typeof value === "string") return value;
  return field.type === "time"
    ? timeText(value)
    : `${custom.prefix ?? ""}${unitText(value, unit, decimals)}${custom.suffix ?? ""}`;
}

/** Returns the colour of a value, or undefined for that of text. `usual` is the mode of a field that names none. */
export function colourOfValue(field: StyledField, value: Value, usual = "thresholds"): string | undefined {
  const { mode = usual, fixedColor } = field.config.color ?? {};
  const ofMapping = cssColour(mappingOf(field, value)?.color);
  if (ofMapping) return ofMapping;
  if (mode === "fixed" || mode === "shades") return cssColour(fixedColor);
  if (mode.startsWith("continuous-")) return schemeColour(mode, shareOf(field, value));
  if (mode !== "thresholds") return field.colour;
  return stepsOf(field).findLast((step) => step.value <= (isNumber(value) ? value : -Infinity))?.colour;
}
