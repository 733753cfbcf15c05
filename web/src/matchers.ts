/* Label matchers, as silences and dashboards have them. Nothing here uses the document. */
import type { Labels } from "./api";

export const OPERATORS = ["=", "!=", "=~", "!~"];

export interface Matcher {
  name: string;
  operator: string;
  value: string;
}

export const matcherText = ({ name, operator, value }: Matcher): string =>
  (/^[a-z_]\w*$/i.test(name) ? name : JSON.stringify(name)) + operator + JSON.stringify(value);

export const equalTo = (labels: Labels): Matcher[] =>
  Object.entries(labels).map(([name, value]) => ({ name, operator: "=", value }));

/** Keeps the escapes of a regular expression, such as \d. */
const unquoted = (text: string) =>
  text.startsWith('"')
    ? text.slice(1, -1).replace(/\\(["\\nrt]|u[\da-f]{4})/g, (escape) => JSON.parse(`"${escape}"`))
    : text;

/** Reads a list such as {a="b", c=~d.*}. Returns null if it is none. */
export function parseMatchers(text: string): Matcher[] | null {
  const found: Matcher[] = [];
  const rest = text
    .trim()
    .replace(/^\{(.*)\}$/s, "$1")
    .replace(
      /\s*([\w.]+|"(?:\\.|[^"\\])*")\s*(=~|!~|!=|=)\s*("(?:\\.|[^"\\])*"|[^\s",]*)\s*,?/gy,
      (_, name, operator, value) => (found.push({ name: unquoted(name), operator, value: unquoted(value) }), ""),
    );
  return rest.trim() ? null : found;
}

/** Throws if a regular expression is not valid in JavaScript. */
export const matchesAll = (matchers: Matcher[], labels: Labels): boolean =>
  matchers.every(({ name, operator, value }) => {
    const actual = Object.hasOwn(labels, name) ? labels[name] : "";
    return (
      (operator.endsWith("~") ? new RegExp(`^(?:${value})$`, "s").test(actual) : actual === value) ===
      operator.startsWith("=")
    );
  });
