/* Reads and writes the TraceQL of the search form. Nothing here uses the document. */
import type { AnyValue } from "./trace";

const STRING = /"(\\.|[^"\\])*"|`[^`]*`/g;

/** Returns a text of the same length in which strings contain no syntax. */
const blanked = (query: string) => query.replace(STRING, (text) => "'".repeat(text.length));

export const isMetricsQuery = (query: string): boolean => /\|\s*(rate|compare|\w+_over_time)\s*\(/.test(blanked(query));

/** Returns the conditions of a query of the form { a && b }, or null if it has another form. */
export function conditionsOf(query: string): string[] | null {
  const text = query.trim() || "{}";
  /* Alternatives in parentheses are one condition. */
  const bare = blanked(text).replace(/\([^(){}&"`]*\)/g, (group) => "'".repeat(group.length));
  if (!/^\{[^{}|()"`]*\}$/.test(bare)) return null;
  let at = 1;
  return bare
    .slice(1, -1)
    .split("&&")
    .map((part) => text.slice(at, (at += part.length + 2) - 2).trim())
    .filter(Boolean);
}

export const queryFrom = (conditions: string[]): string =>
  conditions.length > 0 ? `{ ${conditions.join(" && ")} }` : "";

/** The conditions that have a field in the form. */
const FIELDS = {
  service: {
    start: "resource.service.name = ",
    pattern: /^resource\.service\.name\s*=\s*("(\\["\\]|[^"\\])*")$/,
    isText: true,
  },
  name: { start: "name = ", pattern: /^(?:span:)?name\s*=\s*("(\\["\\]|[^"\\])*")$/, isText: true },
  status: { start: "status = ", pattern: /^(?:span:)?status\s*=\s*(error|ok|unset)$/, isText: false },
  min: { start: "duration >= ", pattern: /^(?:span:)?duration\s*>=\s*(\S+)$/, isText: false },
  max: { start: "duration <= ", pattern: /^(?:span:)?duration\s*<=\s*(\S+)$/, isText: false },
};
export type FieldName = keyof typeof FIELDS;

export function fieldValue(conditions: string[], field: FieldName): string {
  const { pattern, isText } = FIELDS[field];
  const value = conditions.map((one) => pattern.exec(one)?.[1]).find(Boolean) ?? "";
  return isText ? value.slice(1, -1).replace(/\\(.)/g, "$1") : value;
}

/** Sets a field, or removes it if the value is empty. A duration without a unit is in milliseconds. */
export function withField(conditions: string[], field: FieldName, value: string): string[] {
  const { start, pattern, isText } = FIELDS[field];
  const others = conditions.filter((one) => !pattern.test(one));
  const text = isText ? JSON.stringify(value) : value.replace(/\s/g, "").replace(/^[\d.]+$/, "$&ms");
  return value ? [...others, start + text] : others;
}

/** Returns the conditions that have no field in the form. */
export const otherConditions = (conditions: string[]): string[] =>
  conditions.filter((one) => !Object.values(FIELDS).some(({ pattern }) => pattern.test(one)));

/** Returns the condition for what the user has typed. Unless the server has named its `type`, a value such as 1001 may be a number or a string. */
export function typedCondition(name: string, value: string, type?: string): string {
  const [, scope = ".", key] = /^((?:span|resource|event|link|instrumentation)?\.)?(.*)$/s.exec(name)!;
  const isIntrinsic = /^(span|trace|event|link|instrumentation):\w+$/.test(name);
  const scoped = isIntrinsic ? name : scope + (/^([\w.-]+|".*")$/.test(key) ? key : JSON.stringify(key));
  const [plain, text] = [`${scoped} = ${value}`, `${scoped} = ${JSON.stringify(value)}`];
  if (!value) return `${scoped} != nil`;
  if (type) return type === "string" ? text : plain;
  return /^(-?\d{1,18}(\.\d+)?|true|false)$/.test(value) ? `(${plain} || ${text})` : text;
}

/** Returns the condition for an attribute of a span, or null if TraceQL cannot compare its type. */
export function attributeCondition(scope: string, key: string, value: AnyValue = {}): string | null {
  const plain =
    value.intValue ?? value.boolValue ?? (typeof value.doubleValue === "number" ? value.doubleValue : undefined);
  const text = value.stringValue === undefined ? plain : JSON.stringify(value.stringValue);
  return text === undefined ? null : `${scope}.${/^[\w.-]+$/.test(key) ? key : JSON.stringify(key)} = ${text}`;
}

export type Context =
  { kind: "attribute" | "stage"; typed: string } | { kind: "value"; typed: string; name: string; quoted: boolean };

/** Says what may stand at the end of an unfinished query. */
export function contextOf(before: string): Context | null {
  const bare = blanked(before);
  const value = /([\w.:-]+)\s*(?:=~?|![=~])\s*(?:"([^"]*)|(\w*))$/.exec(bare);
  if (value) return { kind: "value", name: value[1], typed: value[2] ?? value[3], quoted: value[2] !== undefined };
  if (/["`]/.test(bare)) return null;
  const typed = /[\w.:-]*$/.exec(bare)![0];
  const rest = bare.slice(0, bare.length - typed.length).trimEnd();
  if (/(\{|&&|\|\||\()$/.test(rest)) return { kind: "attribute", typed };
  return rest.endsWith("|") ? { kind: "stage", typed } : null;
}
