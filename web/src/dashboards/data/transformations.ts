/* Transformations of data frames. Source: Grafana documentation, "Transform data". */
import {
  calculate,
  calculationTitle,
  fieldNamed,
  isCalculation,
  isNumber,
  lengthOf,
  nameOf,
  type Field,
  type Frame,
  type Value,
} from "./frames";
import { lookUp, numberOf, patternOf, type Json, type Transformation } from "./model";

/** An option that the viewer does not have. The transformation is skipped. */
class Unsupported extends Error {}

const rowsOf = (frame: Frame) => Array.from({ length: lengthOf(frame) }, (_, row) => row);
const picked = (frame: Frame, rows: number[]): Frame =>
  frame.map((field) => ({ ...field, values: rows.map((row) => field.values[row] ?? null) }));
const keyOf = (fields: Field[], row: number) => JSON.stringify(fields.map((field) => field.values[row]));
const compare = (a: Value, b: Value) =>
  isNumber(a) && isNumber(b) ? a - b : String(a ?? "").localeCompare(String(b ?? ""), "en", { numeric: true });

function append<K, V>(map: Map<K, V[]>, key: K, value: V): void {
  if (map.has(key)) map.get(key)!.push(value);
  else map.set(key, [value]);
}

function calculation(name: string): (values: Value[]) => Value {
  if (!isCalculation(name)) throw new Unsupported(name);
  return (values) => calculate(name, values);
}

/** Numbers the fields that share their name: "Time 1", "Time 2". */
function numbered(frame: Frame): Frame {
  const namesakes = new Map<string, Field[]>();
  for (const field of frame) append(namesakes, nameOf(field), field);
  return frame.map((field) => {
    const all = namesakes.get(nameOf(field))!;
    return all.length > 1 ? { ...field, title: `${nameOf(field)} ${all.indexOf(field) + 1}` } : field;
  });
}

function joinByField(frames: Frame[], { byField, mode }: Json): Frame[] {
  const keyField = (frame: Frame) =>
    byField ? fieldNamed(frame, byField) : frame.find((field) => field.type === "time");
  const joined = frames.filter(keyField);
  if (joined.length === 0) return frames;
  const rows = joined.map((frame) => new Map(keyField(frame)!.values.map((key, row) => [key, row])));
  if (rows.some((one, n) => one.size < lengthOf(joined[n]))) throw new Unsupported("repeated keys");
  const keys = [...new Set(rows.flatMap((one) => [...one.keys()]))]
    .filter((key) => mode !== "inner" || rows.every((one) => one.has(key)))
    .sort(compare);
  const others = joined.flatMap((frame, n) =>
    picked(
      frame.filter((field) => field !== keyField(frame)),
      keys.map((key) => rows[n]!.get(key) ?? -1),
    ),
  );
  return [numbered([{ ...keyField(joined[0]!)!, values: keys }, ...others])];
}

/** Makes one frame. Rows become one if they agree in the fields that all frames have, and contradict each other in no other field. */
export function merge(all: Frame[]): Frame[] {
  const frames = all.filter(lengthOf);
  if (frames.length < 2) return frames;
  const columns = new Map(frames.flat().map((field) => [nameOf(field), field]));
  const shared = frames[0]!
    .map(nameOf)
    .filter((name) => frames.every((frame) => frame.some((field) => nameOf(field) === name)));
  const byKey = new Map<string, Map<string, Value>[]>();
  for (const frame of frames) {
    const keyFields = shared.map((name) => fieldNamed(frame, name)!);
    for (const row of rowsOf(frame)) {
      const cells = frame.map((field) => [nameOf(field), field.values[row] ?? null] as const);
      const key = keyOf(keyFields, row);
      const fitting = byKey
        .get(key)
        ?.find((other) => cells.every(([name, value]) => !other.has(name) || other.get(name) === value));
      if (fitting) cells.forEach(([name, value]) => fitting.set(name, value));
      else append(byKey, key, new Map(cells));
    }
  }
  const rows = [...byKey.values()].flat();
  return [[...columns].map(([name, field]) => ({ ...field, values: rows.map((row) => row.get(name) ?? null) }))];
}

function organize(frame: Frame, { excludeByName, includeByName, indexByName, renameByName }: Json): Frame {
  const option = (table: Json | undefined, field: Field) => lookUp(table, nameOf(field)) ?? lookUp(table, field.name);
  const includes = Object.values(includeByName ?? {}).includes(true);
  return frame
    .filter((field) => !option(excludeByName, field) && (!includes || option(includeByName, field)))
    .sort((a, b) => (option(indexByName, a) ?? 1e9) - (option(indexByName, b) ?? 1e9))
    .map((field) => ({ ...field, title: option(renameByName, field) || field.title }));
}

function groupBy(frame: Frame, { fields }: Json): Frame {
  const having = (operation: string) =>
    frame.filter((field) => lookUp<Json>(fields, nameOf(field))?.operation === operation);
  const keyFields = having("groupby");
  if (keyFields.length === 0) return frame;
  const byKey = new Map<string, number[]>();
  for (const row of rowsOf(frame)) append(byKey, keyOf(keyFields, row), row);
  const groups = [...byKey.values()];
  const aggregated = having("aggregate").flatMap((field) =>
    (fields[nameOf(field)].aggregations as string[]).map((name): Field => {
      const values = groups.map((rows) => calculation(name)(rows.map((row) => field.values[row]!)));
      return {
        name: `${nameOf(field)} (${name})`,
        type: /count/i.test(name) ? "number" : field.type,
        values,
        refId: field.refId,
      };
    }),
  );
  return [
    ...picked(
      keyFields,
      groups.map((rows) => rows[0]!),
    ),
    ...aggregated,
  ];
}

const OPERATORS: Record<string, (a: number, b: number) => number> = {
  "+": (a, b) => a + b,
  "-": (a, b) => a - b,
  "*": (a, b) => a * b,
  "/": (a, b) => a / b,
};

function binaryField(frame: Frame, { left, right, operator = "+" }: Json): Field {
  const apply = lookUp(OPERATORS, operator);
  if (!apply) throw new Unsupported(operator);
  if (left?.matcher?.id === "byType") throw new Unsupported("all number fields");
  /* An operand is the name of a field or a number. Newer versions wrap it in an object. */
  const [a, b] = [left, right].map((operand): string =>
    typeof operand === "string" ? operand : (operand?.matcher?.options ?? operand?.fixed),
  );
  const valueOf = (operand: string, row: number) =>
    fieldNamed(frame, operand)?.values[row] ?? numberOf(Number(operand));
  const values = rowsOf(frame).map((row) => {
    const [x, y] = [valueOf(a!, row), valueOf(b!, row)];
    return isNumber(x) && isNumber(y) ? apply(x, y) : null;
  });
  return { name: `${a} ${operator} ${b}`, type: "number", values };
}

function reducedField(frame: Frame, { reducer = "sum", include }: Json): Field {
  const fields = frame.filter((field) => (include?.length ? include.includes(nameOf(field)) : field.type === "number"));
  const values = rowsOf(frame).map((row) => calculation(reducer)(fields.map((field) => field.values[row]!)));
  return { name: calculationTitle(reducer), type: "number", values };
}

function calculateField(
  frames: Frame[],
  { mode = "reduceRow", binary = {}, reduce = {}, alias, replaceFields }: Json,
): Frame[] {
  if (mode !== "binary" && mode !== "reduceRow") throw new Unsupported(mode);
  const areSeries = frames.every((frame) => frame.some((field) => field.labels));
  return (areSeries ? joinByField(frames, {}) : frames).map((frame) => {
    const made = mode === "binary" ? binaryField(frame, binary) : reducedField(frame, reduce);
    return [...frame.filter((field) => !replaceFields || field.type === "time"), { ...made, name: alias || made.name }];
  });
}

function sortBy(frame: Frame, { sort }: Json): Frame {
  const field = sort?.[0] && fieldNamed(frame, sort[0].field);
  return field
    ? picked(
        frame,
        rowsOf(frame).sort((a, b) => compare(field.values[a], field.values[b]) * (sort[0].desc ? -1 : 1)),
      )
    : frame;
}

function labelsToFields(frame: Frame, { mode, keepLabels, valueLabel }: Json): Frame {
  if (mode === "rows") throw new Unsupported(mode);
  return frame.flatMap((field) => {
    if (!field.labels) return [field];
    const labels = Object.entries(field.labels).filter(
      ([name]) => name !== valueLabel && (!keepLabels?.length || keepLabels.includes(name)),
    );
    return [
      { ...field, name: lookUp(field.labels, valueLabel) ?? field.name, title: undefined, labels: undefined },
      ...labels.map(([name, text]): Field => ({
        name,
        type: "string",
        values: field.values.map(() => text),
        refId: field.refId,
      })),
    ];
  });
}

function filterFieldsByName(frame: Frame, { include, exclude }: Json): Frame {
  const isSet = (filter?: Json) => Boolean(filter?.names?.length || filter?.pattern);
  const matches = ({ names, pattern }: Json, field: Field) =>
    [nameOf(field), field.name].some((name) => names?.includes(name) || (pattern && patternOf(pattern).test(name)));
  return frame.filter(
    (field) => (!isSet(include) || matches(include, field)) && !(isSet(exclude) && matches(exclude, field)),
  );
}

function renameByRegex(frame: Frame, { regex = "(.*)", renamePattern = "$1" }: Json): Frame {
  const pattern = regex.startsWith("/") ? patternOf(regex) : new RegExp(regex);
  return frame.map((field) => ({ ...field, title: nameOf(field).replace(pattern, renamePattern) }));
}

const CONDITIONS: Record<string, (value: Value, options: Json) => boolean> = {
  isNull: (value) => value === null,
  isNotNull: (value) => value !== null,
  equal: (value, options) => String(value) === String(options.value),
  notEqual: (value, options) => String(value) !== String(options.value),
  greater: (value, options) => isNumber(value) && value > options.value,
  greaterOrEqual: (value, options) => isNumber(value) && value >= options.value,
  lower: (value, options) => isNumber(value) && value < options.value,
  lowerOrEqual: (value, options) => isNumber(value) && value <= options.value,
  range: (value, options) => isNumber(value) && value > options.from && value < options.to,
  regex: (value, options) => new RegExp(options.value).test(String(value)),
};

function filterByValue(frame: Frame, { filters = [], type, match }: Json): Frame {
  const tests = (filters as Json[]).flatMap(({ fieldName, config }) => {
    const [field, holds] = [fieldNamed(frame, fieldName), lookUp(CONDITIONS, config.id)];
    if (!holds) throw new Unsupported(config.id);
    return field ? [(row: number) => holds(field.values[row]!, config.options)] : [];
  });
  const matches = (row: number) => tests[match === "all" ? "every" : "some"]((test) => test(row));
  return tests.length > 0
    ? picked(
        frame,
        rowsOf(frame).filter((row) => matches(row) !== (type === "exclude")),
      )
    : frame;
}

function reduce(frames: Frame[], { reducers = [], mode, labelsToFields: withLabels }: Json): Frame[] {
  if (mode === "reduceFields") {
    if (reducers.length > 1) throw new Unsupported("several calculations");
    const reduced = (field: Field) => ({ ...field, values: [calculation(reducers[0])(field.values)] });
    return frames.map((frame) => frame.filter((field) => field.type !== "time").map(reduced));
  }
  const fields = frames.flat().filter((field) => field.type === "number");
  const labels = withLabels ? [...new Set(fields.flatMap((field) => Object.keys(field.labels ?? {})))] : [];
  return [
    [
      { name: "Field", type: "string", values: fields.map(nameOf) },
      ...labels.map((name): Field => ({
        name,
        type: "string",
        values: fields.map((field) => lookUp(field.labels, name) ?? null),
      })),
      ...reducers.map((name: string) => ({
        name: calculationTitle(name),
        type: "number",
        values: fields.map((field) => calculation(name)(field.values)),
      })),
    ],
  ];
}

function seriesToRows(frames: Frame[]): Frame[] {
  const rows = frames
    .flatMap(([time, ...fields]) =>
      fields
        .filter((field) => field.type === "number")
        .flatMap((field) =>
          field.values.flatMap((value, row) => (value === null ? [] : [[time!.values[row]!, nameOf(field), value]])),
        ),
    )
    .sort((a, b) => compare(b[0]!, a[0]!));
  const columns = [
    ["Time", "time"],
    ["Metric", "string"],
    ["Value", "number"],
  ] as const;
  return [columns.map(([name, type], n) => ({ name, type, values: rows.map((row) => row[n]!) }))];
}

function convertFieldType(frame: Frame, { conversions = [] }: Json): Frame {
  return frame.map((field): Field => {
    const type = (conversions as Json[]).find(({ targetField }) => targetField === nameOf(field))?.destinationType;
    if (type === "number") return { ...field, type, values: field.values.map((value) => numberOf(value) ?? null) };
    if (type === "string")
      return { ...field, type, values: field.values.map((value) => (value === null ? null : String(value))) };
    if (type !== undefined) throw new Unsupported(type);
    return field;
  });
}

const each = (change: (frame: Frame, options: Json) => Frame) => (frames: Frame[], options: Json) =>
  frames.map((frame) => change(frame, options));

const TRANSFORMATIONS: Record<string, (frames: Frame[], options: Json) => Frame[]> = {
  calculateField,
  joinByField,
  merge,
  reduce,
  seriesToRows,
  seriesToColumns: joinByField,
  convertFieldType: each(convertFieldType),
  filterByRefId: (frames, { include }) =>
    frames.filter((frame) => !include || patternOf(include).test(frame[0]?.refId ?? "")),
  filterByValue: each(filterByValue),
  filterFieldsByName: each(filterFieldsByName),
  groupBy: each(groupBy),
  labelsToFields: each(labelsToFields),
  limit: each((frame, { limitField }) => picked(frame, rowsOf(frame).slice(0, numberOf(limitField) ?? 10))),
  organize: each(organize),
  renameByRegex: each(renameByRegex),
  sortBy: each(sortBy),
};

/** Applies transformations in their order. Those that are not supported are skipped, and named in `unsupported`. */
export function transform(frames: Frame[], transformations: Transformation[], unsupported: string[]): Frame[] {
  for (const { id, options, disabled } of transformations) {
    const apply = lookUp(TRANSFORMATIONS, id);
    if (disabled) continue;
    try {
      if (apply) frames = apply(frames, options ?? {});
      else unsupported.push(`transformation ${id}`);
    } catch (error) {
      if (!(error instanceof Unsupported)) throw error;
      unsupported.push(`transformation ${id} with ${error.message}`);
    }
  }
  return frames;
}
