/* The address of the page. It is behind the #, where a proxy's log does not see it. Queries have the parameters of Prometheus' own
 * links (g0.expr=…), so links can be exchanged. Their times are absolute and in UTC: a link shows the same moment everywhere. */
import { useLayoutEffect, useState } from "preact/hooks";
import { durationText, parseDuration, parseTime, timeText } from "./format";
import { changedHref, latestRange, type Params } from "./range";
import type { LineChoice } from "./series";
import { changeSettings, settings } from "./settings";
import { mayNavigate } from "./unsaved";

export interface Place {
  page: string;
  params: URLSearchParams;
  /** The user follows the present. This survives a reload, but a link that is passed on shows the moment at which it was made. */
  live: boolean;
}

export type View = "graph" | "table" | "plan";
export type Style = "lines" | "stacked" | "heatmap";
export interface Panel {
  expr: string;
  view: View;
  style: Style;
  exemplars: boolean;
  /** It belongs to this expression. */
  lines?: LineChoice;
}
export interface Query {
  panels: Panel[];
  /** Seconds. */
  range: number;
  /** Unix time in seconds. */
  end: number;
  /** The end is the present, and moves with it. */
  live: boolean;
  /** Seconds, or null to choose one by the range. */
  step: number | null;
}

export const NEW_PANEL: Panel = { expr: "", view: "graph", style: "lines", exemplars: false };
const PANELS_MAX = 20;
const PAUSE_MS = 150;

/** Returns the present moment in whole seconds, rounded up, so that a sample that has just been written is in the range. */
export const present = (): number => Math.ceil(Date.now() / 1000);

/** Reads the address. If it has a query without a time, the query shows the present, and the time is added. */
function read(): Place {
  const [named, text] = location.hash.slice(1).split(/\?(.*)/s);
  const params = new URLSearchParams(text ?? "");
  const page = named || (params.has("g0.expr") ? "query" : "overview");
  if (params.get("g0.expr") && !params.has("g0.end_input") && !params.has("g0.moment_input")) {
    params.set("g0.end_input", timeText(present(), true));
    history.replaceState({ ...history.state, live: true }, "", `#${page}?${params}`);
  }
  return { page, params, live: history.state?.live ?? false };
}

/** Prepares the address with which the application was opened. A page that followed the present before it was reloaded does so again.
 * Links of Prometheus' kind have their parameters before the #. Those of alerts ask for the table of the present, but a graph says more. */
function begin(): void {
  const foreign = new URLSearchParams(location.search);
  if (foreign.has("g0.expr")) {
    const tenant = foreign.get("tenant");
    if (tenant && tenant !== (settings().tenant || "anonymous")) changeSettings({ tenant });
    foreign.delete("tenant");
    if (foreign.get("g0.tab") === "1" && !foreign.has("g0.range_input")) foreign.set("g0.tab", "graph");
    history.replaceState(null, "", `${location.pathname}#query?${foreign}`);
  } else if (history.state?.live) {
    history.replaceState(history.state, "", location.hash.replace(/&g0\.end_input=[^&]*/, ""));
  }
}

let last: { href: string; depth: number; state: object } | undefined;

/** Notes in each entry of the history how many of the application come before it. A plain link makes an entry without this number,
 * or replaces the present one if it has the same address. */
function count(): void {
  if (history.state?.depth === undefined)
    history.replaceState({ ...history.state, depth: last ? last.depth + Number(last.href !== location.href) : 0 }, "");
  last = { href: location.href, depth: history.state.depth, state: history.state };
}

const listeners = new Set<() => void>();
function tell(): void {
  count();
  listeners.forEach((listener) => listener());
}
begin();
count();
addEventListener("popstate", () => {
  /* The browser has changed the address already, so staying means going to the old one again. */
  if (mayNavigate()) tell();
  else history.pushState({ ...last!.state, depth: (history.state?.depth ?? last!.depth + 1) + 1 }, "", last!.href);
});

/** Returns the present address, and renders the component again when it changes. */
export function usePlace(): Place {
  const [place, set] = useState(read);
  useLayoutEffect(() => {
    /* At once, so that no change is missed. */
    const listener = () => set(read());
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }, []);
  return place;
}

/** Goes to another address. With `replace`, the browser's back button skips the present one. */
export function go(href: string, live = false, replace = false): void {
  const depth = (history.state?.depth ?? 0) + (replace ? 0 : 1);
  history[replace ? "replaceState" : "pushState"]({ live, depth }, "", href);
  tell();
}

/** Changes parameters of the present page. */
export const change = (place: Place, params: Params, replace = false): void =>
  go(changedHref(place, params), false, replace);

/** Returns a parameter that changes with every key, and its setter. The address follows after a pause: browsers limit how often it changes. */
export function useParam(place: Place, name: string): [string, (value: string) => void] {
  const stored = place.params.get(name) ?? "";
  const [value, set] = useState(stored);
  useLayoutEffect(() => set(stored), [stored]);
  useLayoutEffect(() => {
    if (value === stored) return;
    const timer = setTimeout(() => change(place, { [name]: value }, true), PAUSE_MS);
    return () => clearTimeout(timer);
  }, [value, place]);
  return [value, set];
}

/** Tells whether history.back() stays in the application. */
export const canGoBack = (): boolean => (history.state?.depth ?? 0) > 0;

export function queryOf(place: Place): Query {
  const { params } = place;
  const panels: Panel[] = [];
  for (let n = 0; n < PANELS_MAX && params.has(`g${n}.expr`); n++) {
    const field = (name: string) => params.get(`g${n}.${name}`);
    const tab = field("tab") ?? "graph";
    const kind = params.has(`g${n}.only`) ? "only" : "hide";
    const names = params.getAll(`g${n}.${kind}`);
    panels.push({
      lines: names.length > 0 ? { kind, names } : undefined,
      expr: field("expr")!,
      view: tab === "1" || tab === "table" ? "table" : tab === "plan" || tab === "explain" ? "plan" : "graph",
      style:
        field("display_mode") === "heatmap"
          ? "heatmap"
          : field("display_mode") === "stacked" || field("stacked") === "1"
            ? "stacked"
            : "lines",
      exemplars: field("show_exemplars") === "1",
    });
  }
  const end = params.get("g0.end_input") ?? params.get("g0.moment_input");
  const before = latestRange(); /* Only an address without a query has no end. */
  return {
    panels: panels.length > 0 ? panels : [NEW_PANEL],
    range: parseDuration(params.get("g0.range_input") ?? "") ?? (end === null ? before.range : 3600),
    end: parseTime(end ?? "", true) ?? before.end ?? present(),
    live: end === null ? before.end === null : place.live,
    step: parseDuration(params.get("g0.res_step") ?? params.get("g0.step_input") ?? ""),
  };
}

/** Returns the address of a query. Without an end, it shows the present to whoever opens it. */
export function queryHref(query: Omit<Query, "end" | "live"> & { end?: number }): string {
  const params = new URLSearchParams();
  query.panels.forEach((panel, n) => {
    params.set(`g${n}.expr`, panel.expr);
    params.set(`g${n}.tab`, panel.view === "plan" ? "explain" : panel.view);
    if (panel.style !== "lines") params.set(`g${n}.display_mode`, panel.style);
    for (const name of panel.lines?.names ?? []) params.append(`g${n}.${panel.lines!.kind}`, name);
    if (panel.exemplars) params.set(`g${n}.show_exemplars`, "1");
  });
  params.set("g0.range_input", durationText(query.range));
  if (query.step) {
    params.set("g0.res_type", "fixed");
    params.set("g0.res_step", durationText(query.step));
  }
  if (query.end !== undefined) params.set("g0.end_input", timeText(query.end, true));
  return `#query?${params}`;
}

/** Returns the address of the query page with one expression. */
export const exprHref = (expr: string, more: Partial<Panel> = {}, range = 3600): string =>
  queryHref({ panels: [{ ...NEW_PANEL, expr, ...more }], range, step: null });
