/* The variables of a dashboard: their options, their values, and their replacement in texts. Source: Grafana documentation, "Variable syntax"
 * and "Prometheus template variables". Nothing here uses the document. */
import { isTransient } from "../../api";
import { durationText } from "../../format";
import { chooseStep } from "../../series";
import { filterParam } from "./adhoc";
import { lookUp, patternOf, type VariableModel } from "./model";

export const ALL = "$__all";
const AUTO = "$__auto";

export interface Option {
  text: string;
  value: string;
}

export interface Variable {
  model: VariableModel;
  options: Option[];
  /** As in the address: values, or only ALL. */
  selected: string[];
  error?: unknown;
}

/** What a name stands for in a text. */
export interface Binding {
  values: string[];
  text: string;
  /** The variable can have several values, so queries use it in a regular expression. */
  isMulti?: boolean;
  isAll?: boolean;
  /** Replaces the values in queries, and is not escaped. */
  verbatim?: string;
  /** The values are ad hoc filters of this variable. */
  adhoc?: VariableModel;
}
export type Scope = ReadonlyMap<string, Binding>;

const REFERENCE = /\$(\w+)|\$\{([^}:]+)(?::([^}]*))?\}|\[\[(\w+)(?::(\w+))?\]\]/g;

const escapeRegex = (text: string) => text.replace(/[\\^$*+?.()|[\]{}]/g, "\\$&");
const escapeString = (text: string) => text.replace(/[\\"]/g, "\\$&").replaceAll("\n", "\\n");
const alternatives = (values: string[]) => (values.length > 1 ? `(${values.join("|")})` : (values[0] ?? ""));

const FORMATS: Record<string, (binding: Binding, name: string) => string> = {
  query: ({ values, isMulti, verbatim }) =>
    verbatim ?? alternatives(values.map((value) => escapeString(isMulti ? escapeRegex(value) : value))),
  text: ({ text }) => text,
  regex: ({ values, verbatim }) => verbatim ?? alternatives(values.map(escapeRegex)),
  pipe: ({ values, verbatim }) => verbatim ?? values.join("|"),
  csv: ({ values, verbatim }) => verbatim ?? values.join(","),
  raw: ({ values, verbatim }) => verbatim ?? values.join(","),
  json: ({ values, isMulti }) => JSON.stringify(isMulti ? values : values[0]),
  doublequote: ({ values }) => values.map((value) => JSON.stringify(value)).join(","),
  singlequote: ({ values }) => values.map((value) => `'${value.replaceAll("'", "\\'")}'`).join(","),
  percentencode: ({ values, isAll }) => encodeURIComponent(isAll ? ALL : values.join(",")),
  queryparam: ({ values, isAll }, name) =>
    (isAll ? [ALL] : values).map((value) => `var-${name}=${encodeURIComponent(value)}`).join("&"),
};

/** Replaces the variables in a text. `usual` is the format of those that name none. Unknown names stay, such as $1 in label_replace(). */
export function interpolate(
  text: string,
  scope: Scope,
  usual: "query" | "text" | "regex" | "raw" | "percentencode",
): string {
  return String(text).replace(REFERENCE, (whole, plain, braced, format, old, oldFormat) => {
    const name: string = plain ?? braced ?? old;
    const binding = scope.get(name);
    return binding ? (lookUp(FORMATS, format ?? oldFormat ?? usual) ?? FORMATS[usual]!)(binding, name) : whole;
  });
}

/** Returns the formats of variables in a text that are not supported. */
export const unknownFormats = (text: string, scope: Scope): string[] =>
  [...text.matchAll(REFERENCE)].flatMap(([, , name, format]) =>
    scope.has(name) && format && format !== "value" && !lookUp(FORMATS, format) ? format : [],
  );

/** Returns a scope with further names that have one value each. */
export function extended(scope: Scope, values: Record<string, string | number>): Scope {
  return new Map([
    ...scope,
    ...Object.entries(values).map(([name, value]): [string, Binding] => [
      name,
      { values: [String(value)], text: String(value) },
    ]),
  ]);
}

/** Returns the names that describe a time range, and the step of a query in it. All arguments are in seconds. */
export function timeValues(
  start: number,
  end: number,
  step: number,
  scrapeInterval: number,
): Record<string, string | number> {
  const rate = Math.max(step + scrapeInterval, 4 * scrapeInterval);
  return {
    __from: start * 1000,
    __to: end * 1000,
    __range: `${end - start}s`,
    __range_s: end - start,
    __range_ms: (end - start) * 1000,
    __interval: durationText(step),
    __interval_ms: step * 1000,
    __auto: durationText(step),
    __rate_interval: durationText(rate),
    __rate_interval_ms: rate * 1000,
  };
}

function bindingOf({ model, options, selected }: Variable, range: number): Binding {
  const isMulti = Boolean(model.multi || model.includeAll);
  if (model.type === "adhoc") return { values: selected, text: selected.join(", "), adhoc: model };
  if (selected[0] === ALL)
    return {
      values: options.map((option) => option.value),
      text: "All",
      isMulti,
      isAll: true,
      verbatim: model.allValue || undefined,
    };
  const values = selected.map((value) =>
    value === AUTO ? durationText(chooseStep((range * 50) / (model.auto_count || 30), 50)) : value,
  );
  const text = values.map((value) => options.find((option) => option.value === value)?.text ?? value).join(" + ");
  /* Dashboards keep parts of queries in these, such as a list of matchers. */
  const isText = !isMulti && ["constant", "textbox", "custom"].includes(model.type);
  return { values, text, isMulti, verbatim: isText ? values[0] : undefined };
}

/* ---- Options ---- */

/** The requests that a variable's query may need. */
export interface Lookups {
  labelValues(label: string, selector: string, model: VariableModel): Promise<string[]>;
  labelNames(selector: string, model: VariableModel): Promise<string[]>;
  /** Returns each series of an instant query as `name{labels} value time`. */
  results(expr: string): Promise<string[]>;
  series(selector: string): Promise<string[]>;
}

function queryOf({ query }: VariableModel): string {
  if (typeof query !== "object" || query === null) return String(query ?? "");
  if (query.query !== undefined) return String(query.query);
  return query.label
    ? `label_values(${query.stream ? query.stream + "," : ""}${query.label})`
    : "label_names()"; /* Loki's form. */
}

async function runQuery(query: string, model: VariableModel, lookups: Lookups): Promise<string[]> {
  const [, name, inner = ""] = /^(label_values|label_names|metrics|query_result)\s*\((.*)\)$/s.exec(query) ?? [];
  const comma = inner.lastIndexOf(",");
  switch (name) {
    case "label_values":
      return lookups.labelValues(inner.slice(comma + 1).trim(), inner.slice(0, Math.max(0, comma)).trim(), model);
    case "label_names":
      return lookups.labelNames(inner.trim(), model);
    case "metrics":
      return (await lookups.labelValues("__name__", "", model)).filter((metric) =>
        new RegExp(inner.trim()).test(metric),
      );
    case "query_result":
      return lookups.results(inner);
    default:
      return query ? lookups.series(query) : [];
  }
}

/** Keeps the texts that match. The groups `text` and `value`, or else the first group, select a part of each. */
function extracted(texts: string[], regex: string): Option[] {
  const pattern = regex ? patternOf(regex) : /.*/s;
  const options = new Map<string, Option>();
  for (const whole of texts) {
    const found = pattern.exec(whole);
    const value = found?.groups?.value ?? found?.groups?.text ?? found?.[1] ?? whole;
    if (found) options.set(value, { value, text: found.groups?.text ?? value });
  }
  return [...options.values()];
}

/** Odd orders ascend and even ones descend. 1 and 2 compare characters, and the others also numbers. */
function sorted(options: Option[], order = 0): Option[] {
  const { compare } = new Intl.Collator("en", { numeric: order > 2 });
  return order ? options.sort((a, b) => compare(a.text, b.text) * (order % 2 ? 1 : -1)) : options;
}

/** Reads "a,b" and "text : value". A backslash escapes a comma. */
function listed(query: string): Option[] {
  return (query.match(/(?:\\,|[^,])+/g) ?? []).map((item) => {
    const [text, value] = item
      .replaceAll("\\,", ",")
      .split(" : ")
      .map((part) => part.trim());
    return { text: text!, value: value ?? text! };
  });
}

async function optionsOf(model: VariableModel, scope: Scope, lookups: Lookups): Promise<Option[]> {
  const query = queryOf(model);
  switch (model.type) {
    case "query": {
      const texts = await runQuery(interpolate(query, scope, "query").trim(), model, lookups);
      return sorted(extracted(texts, interpolate(model.regex ?? "", scope, "regex")), model.sort);
    }
    case "adhoc":
      return extracted(await lookups.labelNames("", model), "");
    case "custom":
      return listed(interpolate(query, scope, "raw"));
    case "interval":
      return [...(model.auto ? [{ text: "auto", value: AUTO }] : []), ...listed(query)];
    case "constant": {
      const value = interpolate(query, scope, "raw");
      return [{ text: value, value }];
    }
    case "textbox":
    case "datasource":
      return [{ text: query, value: query }];
    default:
      throw new Error(`Variables of the type “${model.type}” are not supported.`);
  }
}

/** A value in the address counts even if it is no option, so that a link never shows something else than it names. */
function selectedOf(model: VariableModel, options: Option[], named: string[]): string[] {
  if (model.type === "adhoc") return named.length > 0 ? named.filter(Boolean) : (model.filters ?? []).map(filterParam);
  const isAll = (value: string) => Boolean(model.includeAll) && (value === ALL || value === "All");
  const saved = [model.current?.value ?? []]
    .flat()
    .map(String)
    .filter((value) => isAll(value) || model.type === "textbox" || options.some((option) => option.value === value));
  const wanted = named.length > 0 && model.type !== "constant" ? named : saved;
  if (wanted.some(isAll) || (wanted.length === 0 && model.includeAll)) return [ALL];
  return wanted.length === 0 ? [options[0]?.value ?? ""] : model.multi ? wanted : [wanted[0]!];
}

/* ---- Dependencies ---- */

function namesIn(model: VariableModel): string[] {
  return [...`${queryOf(model)} ${model.regex}`.matchAll(REFERENCE)].map(
    (found) => (found[1] ?? found[2] ?? found[4])!,
  );
}

/** Returns the names of the variables whose options depend on this one, also through others. */
export function dependents(models: VariableModel[], name: string): string[] {
  const found = new Set([name]);
  for (const known of found) for (const model of models) if (namesIn(model).includes(known)) found.add(model.name);
  return [...found].slice(1);
}

/** Gets the options and values of all variables, each after those that it uses. `given` has the names of the time range. */
export async function resolveVariables(
  models: VariableModel[],
  params: URLSearchParams,
  given: Scope,
  lookups: Lookups,
) {
  const scope = new Map(given);
  const range = Number(given.get("__range_s")?.text);
  const checked = dependents(models, params.get("changed") ?? "");
  const resolved = new Map<VariableModel, Variable>();
  const resolve = async (model: VariableModel) => {
    let error: unknown;
    const options = await optionsOf(model, scope, lookups).catch((reason) => {
      /* Panels would run with empty values, and claim that there is no data. */
      if (isTransient(reason)) throw reason;
      error = reason;
      return [];
    });
    const exists = (value: string) => value === ALL || options.some((option) => option.value === value);
    const named = params.getAll("var-" + model.name);
    const variable = {
      model,
      options,
      error,
      selected: selectedOf(model, options, checked.includes(model.name) ? named.filter(exists) : named),
    };
    resolved.set(model, variable);
    scope.set(model.name, bindingOf(variable, range));
  };
  while (resolved.size < models.length) {
    const open = models.filter((model) => !resolved.has(model));
    const ready = open.filter((model) => !open.some((other) => other !== model && namesIn(model).includes(other.name)));
    await Promise.all(
      (ready.length > 0 ? ready : [open[0]!]).map(resolve),
    ); /* A cycle is broken at its first variable. */
  }
  return { variables: models.map((model) => resolved.get(model)!), scope: scope as Scope };
}
