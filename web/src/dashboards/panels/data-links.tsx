/* The data links of a value. */
import type { Reading } from "../data/content";
import { fieldScope, textOf, type StyledField } from "../data/fields";
import { linkAttributes, linkHref } from "../data/links";
import { extended, interpolate, type Scope } from "../data/variables";

/** Returns the names by which a link refers to the cells of its row. */
function cellValues(frame: StyledField[], row: number): Record<string, string> {
  return Object.fromEntries(
    frame.flatMap((other, n) =>
      [other.title, other.name]
        .flatMap((name) => [`__data.fields.${name}`, `__data.fields["${name}"]`, `__data.fields[${name}]`])
        .concat(`__data.fields[${n}]`, `__cell_${n}`)
        .map((name) => [name, String(other.values[row] ?? "")]),
    ),
  );
}

export function dataLinksOf(
  { field, value, frame = [], row = 0 }: Omit<Reading, "name">,
  outer: Scope,
): { href: string; title: string }[] {
  return (field.config.links ?? []).flatMap(({ url, title }) => {
    const raw = String(value ?? "");
    const scope = extended(fieldScope(field, outer), {
      ...cellValues(frame, row),
      "__value.raw": raw,
      "__value.numeric": raw,
      "__value.text": textOf(field, value),
      "__value.time": outer.get("__to")?.text ?? "",
      __cell: raw,
    });
    const href = linkHref(url, scope);
    return href ? [{ href, title: interpolate(title || "Link", scope, "text") }] : [];
  });
}

/** An arrow for each link, except for the first `skip`. */
export const DataLinks = ({ scope, skip = 0, ...reading }: Reading & { scope: Scope; skip?: number }) => (
  <>
    {dataLinksOf(reading, scope)
      .slice(skip)
      .map(({ href, title }) => (
        <a class="dash-link" {...linkAttributes(href)} title={title} aria-label={`${title}: ${reading.name}`}>
          ↗
        </a>
      ))}
  </>
);
