/* Ad hoc filters: matchers that are added to each selector of a query. In an address, one is "name|operator|value", as in Grafana. */
import { parser, VectorSelector } from "@prometheus-io/lezer-promql";
import { escapeRegex } from "../../format";
import { matcherText, OPERATORS, type Matcher } from "../../matchers";
import type { Json } from "./model";

/** Grafana's operators "one of" and "not one of" become regular expressions. */
export const filterParam = ({ key, operator, value, values = [value] }: Json): string =>
  (operator.endsWith("|") ? [key, operator[0] + "~", values.map(escapeRegex).join("|")] : [key, operator, value]).join(
    "|",
  );

export function parseFilter(param: string): Matcher {
  const [name, operator, ...rest] = param.split("|");
  return { name, operator, value: rest.join("|").replaceAll("__gfp__", "|") };
}

/** Returns the positions at which the selectors of a query end. */
function selectorEnds(expr: string, isLogQL: boolean): number[] {
  if (isLogQL)
    return [...expr.matchAll(/"(\\.|[^"\\])*"|`[^`]*`|#.*|\}/g)].flatMap((found) =>
      found[0] === "}" ? found.index + 1 : [],
    );
  const ends: number[] = [];
  parser.parse(expr).iterate({ enter: ({ type, to }) => void (type.id === VectorSelector && ends.push(to)) });
  return ends;
}

export function withFilters(expr: string, filters: Matcher[], isLogQL: boolean, unsupported: string[]): string {
  for (const { operator } of filters)
    if (!OPERATORS.includes(operator)) unsupported.push(`ad hoc filter with ${operator}`);
  const added = filters
    .filter(({ operator }) => OPERATORS.includes(operator))
    .map(matcherText)
    .join(", ");
  for (const end of added ? selectorEnds(expr, isLogQL).reverse() : []) {
    const open = expr[end - 1] === "}" ? expr.slice(0, end - 1) : expr.slice(0, end) + "{";
    expr = `${open}${/[{,]\s*$/.test(open) ? "" : ", "}${added}}${expr.slice(end)}`;
  }
  return expr;
}
