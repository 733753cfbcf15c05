/* Combines the lists of several processes. */

/** Combines the items that several processes have about the same thing, such as a query. Adds up the fields in `sums`, and takes the maximum of those in `highest`. All other fields are those of the latest item. */
export function together<T extends { last: number }>(
  items: T[],
  name: (item: T) => string,
  sums: (keyof T)[],
  highest: (keyof T)[] = [],
): T[] {
  const found = new Map<string, T>();
  for (const item of items) {
    const before = found.get(name(item));
    const made = !before || item.last > before.last ? { ...before, ...item } : { ...item, ...before };
    const set = (keys: (keyof T)[], of: (a: number, b: number) => number) =>
      keys.forEach((key) => Object.assign(made, { [key]: of(Number(item[key]), Number(before![key])) }));
    if (before) {
      set(sums, (a, b) => a + b);
      set(highest, Math.max);
    }
    found.set(name(item), made);
  }
  return [...found.values()];
}
