/* Whether a query for a new rule needs a threshold. Nothing here uses the document. */

/** Tells whether a query has results only while something is so, as `up == 0` has. A further threshold could keep its alert from ever
 * firing. A comparison that only guards a division, as in `a / (b > 0)`, does not count. */
export function isCondition(query: string, isLogQL: boolean): boolean {
  const bare = query
    .replace(/"(\\.|[^"\\])*"|'(\\.|[^'\\])*'|`[^`]*`|#.*/g, "")
    .replace(isLogQL ? /\{[^[]*\[/g : /\{[^}]*\}/g, "");
  const shallowest = { comparison: Infinity, division: Infinity };
  let depth = 0;
  for (const [token] of bare.matchAll(/[()/]|([=!]=|[<>]=?)(\s*bool\b)?|\bunless\b/gi)) {
    if (token === "(" || token === ")") depth += token === "(" ? 1 : -1;
    else if (token === "/") shallowest.division = Math.min(shallowest.division, depth);
    else if (!/bool$/i.test(token)) shallowest.comparison = Math.min(shallowest.comparison, depth);
  }
  return shallowest.comparison < Infinity && shallowest.comparison <= shallowest.division;
}
