/* Reads and changes LogQL queries. Nothing here uses the document. */
import { parser } from "@grafana/lezer-logql";
import { escapeRegex } from "../format";
import { type Field } from "../loki/entry";
import { COLOURS } from "./search";

interface Part {
  from: number;
  to: number;
  text: string;
}

function partsOf(query: string, ...names: string[]): Part[] {
  const parts: Part[] = [];
  parser.parse(query).iterate({
    enter: ({ name, from, to }) => void (names.includes(name) && parts.push({ from, to, text: query.slice(from, to) })),
  });
  return parts;
}

/** Tells a query for lines from one for numbers. */
export const isLogQuery = (query: string): boolean => /^(\s|#.*\n)*\{/.test(query);

/** Appends to a query, which may end with a comment. */
export const append = (query: string, text: string) =>
  query + (partsOf(query, "LineComment").at(-1)?.to === query.length ? "\n" : " ") + text;

/** Adds the parser that a field needs, if the query lacks it. */
function withParser(query: string, { kind }: Field): string {
  const isNeeded =
    (kind === "json" || kind === "logfmt") &&
    !partsOf(query, "LabelParser", "LogfmtParser").some(({ text }) => text === kind);
  return isNeeded ? append(query, `| ${kind}`) : query;
}

/** Returns a query that keeps (=) or excludes (!=) the lines in which a field has a value. */
export function withFilter(query: string, field: Field, op: "=" | "!=", value: string): string {
  const filter = field.name + op + JSON.stringify(value);
  if (partsOf(query, "Matcher").some(({ text }) => text === filter)) return query;
  const last = partsOf(query, "Matchers")[0];
  if (field.kind !== "stream" || !last) return append(withParser(query, field), `| ${filter}`);
  const any = partsOf(query, "Matcher").find(
    ({ text, to }) => op === "=" && to <= last.to && text === `${field.name}=~".+"`,
  );
  return any
    ? query.slice(0, any.from) + filter + query.slice(any.to)
    : `${query.slice(0, last.to)}, ${filter}${query.slice(last.to)}`;
}

/** Returns the stages of the pipeline, each with the query that lacks it. */
export const stagesOf = (query: string): { text: string; without: string }[] =>
  partsOf(query, "PipelineStage").map(({ from, to, text }) => ({
    text,
    without: (query.slice(0, from).replace(/ +$/, "") + query.slice(to)).trim(),
  }));

/** Returns a metric query that counts the lines of each value of a field in `seconds`. Lines that a parser fails on count, too. */
export const countQuery = (query: string, field: Field, seconds: number): string =>
  `sum by (${field.name}) (count_over_time(${append(withParser(query, field), "| drop __error__")} [${seconds}s]))`;

function unquote(text: string): string {
  try {
    return text[0] === "`" ? text.slice(1, -1) : JSON.parse(text);
  } catch {
    return ""; /* An escape that only Go has. */
  }
}

/** Returns a pattern with one group for what the line filters search, or null. Regular expressions count only if they are alternatives of
 * plain texts: JavaScript, unlike RE2, can take for ever for others. */
export function searchedBy(query: string): RegExp | null {
  let flags = "";
  const texts = partsOf(query, "LineFilter")
    .flatMap(({ text }) => {
      const strings = (text.match(/"(\\.|[^"\\])*"|`[^`]*`/g) ?? []).map(unquote);
      if (text.startsWith("|=")) return strings.map(escapeRegex);
      if (!text.startsWith("|~")) return [];
      if (strings.some((one) => one.startsWith("(?i)"))) flags = "i";
      return strings
        .map((one) => one.replace(/^\(\?i\)/, "").replaceAll(COLOURS, ""))
        .filter((one) => /^(\\\W|[^\\^$.*+?()[\]{}])+$/.test(one) && !/^\||\|\||\|$/.test(one));
    })
    .filter(Boolean);
  return texts.length > 0 ? new RegExp(`(${texts.join("|")})`, flags) : null;
}

export type Context =
  | { kind: "label" | "stage" | "function"; typed: string; selector: string }
  | { kind: "value"; typed: string; selector: string; name: string; inSelector: boolean };

/** Says what may stand at the end of an unfinished query. `selector` has the matchers that are complete. */
export function contextOf(before: string): Context | null {
  /* Strings are blanked, so that what they contain is not taken for syntax. */
  const bare = before.replace(/"(\\.|[^"\\])*"|`[^`]*`/g, (text) => "'".repeat(text.length));
  const open = bare.lastIndexOf("{"),
    close = bare.lastIndexOf("}");
  const inSelector = open > close;
  const end = inSelector ? bare.lastIndexOf(",") : close;
  const selector = open >= 0 && end > open ? before.slice(open, end) + "}" : "";
  const value = /(\w+)\s*(?:=~?|![=~])\s*"([^"]*)$/.exec(bare);
  /* Behind a parser, != is a line filter. */
  if (
    value &&
    (inSelector || (/(\||,|and|or)\s*$/.test(bare.slice(0, value.index)) && !/^(json|logfmt|unpack)$/.test(value[1])))
  )
    return { kind: "value", typed: value[2], selector, name: value[1], inSelector };
  if (/["`#]/.test(bare)) return null;
  const typed = /\w*$/.exec(bare)![0];
  const rest = bare.slice(0, bare.length - typed.length).trimEnd();
  if (inSelector ? /[{,]$/.test(rest) : /\b(by|without)\s*\([\w\s,]*$/.test(rest))
    return { kind: "label", typed, selector };
  if (!inSelector && rest.endsWith("|")) return { kind: "stage", typed, selector };
  /* A first word can be a text to search for, which Enter should not complete. */
  return !inSelector && rest.endsWith("(") ? { kind: "function", typed, selector } : null;
}
