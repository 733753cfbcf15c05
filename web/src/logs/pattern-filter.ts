/* The filters for the lines that count for one pattern. The filter |> alone also passes those of each more specific pattern. Nothing here
 * uses the document. */
import { escapeRegex } from "../format";

const WILDCARD = "<_>";
const quote = (text: string) => JSON.stringify(text);

/** Does what the filter |> does: each text is its first occurrence, and the line must end with the pattern. */
function passes(pattern: string, line: string): boolean {
  const [prefix, ...texts] = pattern.split(WILDCARD);
  if (!line.includes(prefix)) return false;
  let rest = line.slice(line.indexOf(prefix) + prefix.length);
  for (const text of texts) {
    const length = text ? rest.indexOf(text) : rest.length;
    if (length <= 0) return false;
    rest = rest.slice(length + text.length);
  }
  return rest === "";
}

/** Returns the stages that keep the lines of a pattern, and those that drop them. `all` has the patterns of the list. */
export function patternFilters(pattern: string, all: string[]): { keep: string; drop: string } {
  const specific = all.filter((other) => passes(pattern, other) && !passes(other, pattern));
  const keep = [`|> ${quote(pattern)}`, ...specific.map((other) => `!> ${quote(other)}`)].join(" ");
  if (specific.length === 0) return { keep, drop: `!> ${quote(pattern)}` };
  /* Only filters of labels can be combined with "or". */
  const regex = (one: string) => quote("(?s).*" + one.split(WILDCARD).map(escapeRegex).join(".+"));
  const conditions = [`whole_line!~${regex(pattern)}`, ...specific.map((other) => `whole_line=~${regex(other)}`)];
  return { keep, drop: `| regexp "(?s)(?P<whole_line>.*)" | ${conditions.join(" or ")} | drop whole_line` };
}
