/* Places services in columns, callers left of those they call. It is a layered drawing (Sugiyama) whose layers have a greatest height
 * (Coffman and Graham): without one, a gateway that calls sixty services would make a map that no screen can show. */

export interface Edge {
  client: string;
  server: string;
}

const SWEEPS = 6;

function neighbours(edges: Edge[], from: keyof Edge, to: keyof Edge): (name: string) => string[] {
  const found = new Map<string, string[]>();
  for (const edge of edges)
    if (edge[from] !== edge[to]) (found.get(edge[from]) ?? found.set(edge[from], []).get(edge[from])!).push(edge[to]);
  found.forEach((names) => names.sort());
  return (name) => found.get(name) ?? [];
}

/** Returns the names with callers before those they call, as far as cycles allow: a depth-first search from the entry points, reversed. */
function topological(
  names: string[],
  callers: (name: string) => string[],
  callees: (name: string) => string[],
): string[] {
  const seen = new Set<string>();
  const finished: string[] = [];
  const stack: { name: string; rest: string[] }[] = [];
  const enter = (name: string) => seen.has(name) || (seen.add(name), stack.push({ name, rest: [...callees(name)] }));
  for (const root of [...names.filter((name) => callers(name).length === 0), ...names]) {
    for (enter(root); stack.length > 0;) {
      const next = stack.at(-1)!.rest.pop();
      if (next === undefined) finished.push(stack.pop()!.name);
      else enter(next);
    }
  }
  return finished.reverse();
}

/** Returns the columns from left to right, each with at most `rowsMax` names from top to bottom. The order of `edges` does not matter. */
export function layOut(edges: Edge[], rowsMax: number): string[][] {
  const names = [...new Set(edges.flatMap(({ client, server }) => [client, server]))].sort();
  const callers = neighbours(edges, "server", "client"),
    callees = neighbours(edges, "client", "server");
  const order = topological(names, callers, callees);
  const after = (places: Map<string, number>, name: string) =>
    Math.max(0, ...callers(name).map((one) => (places.get(one) ?? -1) + 1));

  /* Those with long chains of calls behind them get the room first, which keeps the map narrow. That order is topological, too.
   * Callers then take turns, so those whom one service calls lie side by side when they need several columns. */
  const turn = (name: string) => Math.min(names.length, ...callers(name).map((one) => callees(one).indexOf(name)));
  const chain = new Map<string, number>();
  for (const name of [...order].reverse())
    chain.set(name, Math.max(0, ...callees(name).map((one) => (chain.get(one) ?? -1) + 1)));
  const columns: string[][] = [];
  const columnOf = new Map<string, number>();
  for (const name of order.sort((a, b) => chain.get(b)! - chain.get(a)! || turn(a) - turn(b))) {
    let column = after(columnOf, name);
    while (columns[column]?.length >= rowsMax) column++;
    (columns[column] ??= []).push(name);
    columnOf.set(name, column);
  }

  /* Each service moves to the mean height of its neighbours, so fewer calls cross. Columns are centred. */
  const heights = new Map<string, number>();
  const measure = (column: string[]) => column.forEach((name, row) => heights.set(name, row - (column.length - 1) / 2));
  columns.forEach(measure);
  for (let sweep = 0; sweep < SWEEPS; sweep++) {
    for (const column of sweep % 2 ? columns : [...columns].reverse()) {
      const wanted = new Map(
        column.map((name) => {
          const near = sweep % 2 ? callers(name) : callees(name);
          return [
            name,
            near.length > 0 ? near.reduce((sum, one) => sum + heights.get(one)!, 0) / near.length : heights.get(name)!,
          ];
        }),
      );
      measure(column.sort((a, b) => wanted.get(a)! - wanted.get(b)!));
    }
  }
  return columns;
}
