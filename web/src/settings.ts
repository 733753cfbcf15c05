/* What the browser remembers: settings, recent queries and favourites. Everything also works without storage. */
import { useEffect, useState } from "preact/hooks";

export interface Settings {
  theme: "auto" | "light" | "dark";
  utc: boolean;
  tenant: string;
  /** The address of a trace, with {trace_id} or another label of the exemplar in braces. */
  traces: string;
  /** The time between two samples of a series, such as "1m". Empty: 15 s. */
  scrape: string;
}

export interface Remembered {
  expr: string;
  favourite: boolean;
  at: number;
}

const RECENT_MAX = 100;
const DEFAULTS: Settings = { theme: "auto", utc: false, tenant: "", traces: "", scrape: "" };

function load<T>(key: string, otherwise: T): T {
  try {
    return JSON.parse(localStorage.getItem("tidemark." + key) || "") as T;
  } catch {
    return otherwise;
  }
}

function save(key: string, value: unknown): void {
  try {
    localStorage.setItem("tidemark." + key, JSON.stringify(value));
  } catch {
    /* Storage is full or forbidden: the page forgets when it is closed. */
  }
}

let current: Settings = { ...DEFAULTS, ...load("settings", {}) };
let queries: Remembered[] = load("queries", []);
const listeners = new Set<() => void>();

function changed(): void {
  for (const listener of listeners) listener();
}

/* Each tab writes the whole list, so it must know the changes of the others. A tab that was frozen has missed their events. */
const reread = () => void (queries = load("queries", queries));
globalThis.addEventListener?.("storage", () => (reread(), changed()));

/** Renders the component again when settings or remembered queries change. */
export function useSettings(): Settings {
  const [, render] = useState(0);
  useEffect(() => {
    const listener = () => render((n) => n + 1);
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }, []);
  return current;
}

export const settings = (): Settings => current;

export function changeSettings(change: Partial<Settings>): void {
  current = { ...current, ...change };
  save("settings", { ...load("settings", {}), ...change }); /* Another tab may have changed the others. */
  changed();
}

export const remembered = (): Remembered[] => queries;

/** Puts a query at the top of the recent ones. Favourites are never dropped. */
export function remember(expr: string): void {
  reread();
  const before = queries.find((query) => query.expr === expr);
  const others = queries.filter((query) => query !== before);
  let room = RECENT_MAX;
  queries = [{ expr, favourite: before?.favourite ?? false, at: Date.now() }, ...others].filter(
    (query) => query.favourite || room-- > 0,
  );
  save("queries", queries);
  changed();
}

export function toggleFavourite(expr: string): void {
  reread();
  if (!queries.some((query) => query.expr === expr)) remember(expr);
  queries = queries.map((query) => (query.expr === expr ? { ...query, favourite: !query.favourite } : query));
  save("queries", queries);
  changed();
}

export function forgetRecent(): void {
  reread();
  queries = queries.filter((query) => query.favourite);
  save("queries", queries);
  changed();
}

export function isDark(): boolean {
  return current.theme === "dark" || (current.theme === "auto" && matchMedia("(prefers-color-scheme: dark)").matches);
}
