/* Combines the changes that two editors have made to the same version of a dashboard. Nothing here uses the document. */
import { sectionsOf } from "./layout";
import type { Json } from "./model";
import { classicOf } from "./resources";

const isObject = (value: unknown): value is Json =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Compares JSON, whatever the order of its members is. */
export function isSame(a: unknown, b: unknown): boolean {
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((one, n) => isSame(one, b[n]));
  if (isObject(a) && isObject(b)) return Object.keys({ ...a, ...b }).every((key) => isSame(a[key], b[key]));
  return a === b;
}

/** Returns the items of a list by what identifies them, or null unless that tells all of them apart. */
function keyed(list: unknown[]): Map<string, unknown> | null {
  const keyOf = (item: unknown) =>
    isObject(item)
      ? (item.id ??
        item.refId ??
        item.name ??
        item.title ??
        item.spec?.element?.name ??
        item.spec?.refId ??
        item.spec?.title)
      : undefined;
  const items = new Map(list.map((item) => [String(keyOf(item)), item]));
  return items.size === list.length && !items.has("undefined") ? items : null;
}

/** Returns JSON with the changes of both. Where both have changed the same thing, `prefer` decides, and `overlaps` gets its place. */
export function merged(
  base: Json,
  mine: Json,
  theirs: Json,
  prefer: "mine" | "theirs",
): { json: Json; overlaps: string[] } {
  const overlaps: string[] = [];
  const merge = (was: unknown, my: unknown, their: unknown, path: string[]): unknown => {
    if (isSame(my, their) || isSame(was, their)) return my;
    if (isSame(was, my)) return their;
    if (isObject(was) && isObject(my) && isObject(their)) {
      const inner = path.length > 0 && was.title ? [`“${was.title}”`] : path;
      return Object.fromEntries(
        Object.keys({ ...my, ...their }).map((key) => [key, merge(was[key], my[key], their[key], [...inner, key])]),
      );
    }
    const [before, left, right] = [was ?? [], my, their].map((list) => (Array.isArray(list) ? keyed(list) : null));
    if (before && left && right)
      return [...new Set([...right.keys(), ...left.keys()])]
        .map((key) => merge(before.get(key), left.get(key), right.get(key), path))
        .filter((item) => item !== undefined);
    overlaps.push(isObject(was) && was.title ? `“${was.title}”` : path.join(" "));
    return prefer === "mine" ? my : their;
  };
  return { json: merge(base, mine, theirs, []) as Json, overlaps };
}

/** Names what `json` has and `other` lacks or has in another form: its title and its panels. */
export function differences(json: Json, other: Json): string[] {
  const [own, others] = [json, other].map((one) =>
    sectionsOf(classicOf(one), new Map()).flatMap(({ panels }) =>
      panels.map(({ panel }) => ({ ...panel, origin: undefined, gridPos: undefined })),
    ),
  );
  const { title } = classicOf(json);
  return [
    ...(title === classicOf(other).title ? [] : [`the title “${title}”`]),
    ...own
      .filter((panel) => !others.some((one) => isSame(one, panel)))
      .map((panel) => `the panel “${panel.title ?? ""}”`),
  ];
}
