/* Loads data for components. All pages have the same four states for it, and LoadView shows them. */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { ApiError, isTransient, withWarnings, type Warn } from "./api";

/** A poll without an answer makes the data old after this time. */
const OVERDUE_MS = 10000;
/** A poll is given up after this time, which is longer than a query may run by default. A broken connection may never fail by itself. */
const GIVE_UP_MS = 130000;
/** A load that the server could not answer is repeated, with pauses that double between these two. */
const RETRY_MIN_MS = 5000;
const RETRY_MAX_MS = 60000;

export interface Loaded<T> {
  /** "old": there is data, but it is that of other keys, or its renewal has failed or is overdue. "failed": there is only an error. */
  state: "loading" | "current" | "old" | "failed";
  data?: T;
  error?: unknown;
  /** The Unix time in seconds at which the data has arrived. */
  at?: number;
  reload(): void;
}

type Load<T> = (signal: AbortSignal) => Promise<T>;

let loading = 0;

/** An automatic refresh waits for this to end. It would otherwise abort a slow query again and again. */
export const isLoading = (): boolean => loading > 0;

/** Shows the bar at the top of the window until a promise is settled, and its result has been rendered, which may begin further loads. */
export function showLoading(promise: Promise<unknown>): void {
  const count = (more: number) => document.documentElement.toggleAttribute("data-loading", (loading += more) > 0);
  count(1);
  void promise.finally(() => setTimeout(count, 0, -1));
}

/** Calls `load` until `signal` aborts: `everyMs` after each answer, or without that only until the server could answer. */
function repeat<T>(
  load: Load<T>,
  everyMs: number,
  signal: AbortSignal,
  take: (data: T) => void,
  fail: (error: unknown) => void,
): void {
  let timer: ReturnType<typeof setTimeout>;
  let retryMs = RETRY_MIN_MS;
  const run = async () => {
    const attempt = new AbortController();
    const stop = () => attempt.abort();
    const silence = new ApiError("Tidemark has not answered for 10 s.", "network");
    const watches =
      everyMs > 0 ? [setTimeout(() => signal.aborted || fail(silence), OVERDUE_MS), setTimeout(stop, GIVE_UP_MS)] : [];
    let pauseMs = everyMs;
    signal.addEventListener("abort", stop);
    try {
      const data = await load(attempt.signal);
      if (!attempt.signal.aborted) take(data);
    } catch (error) {
      if (!attempt.signal.aborted) fail(error);
      if (isTransient(error)) pauseMs = Math.min(everyMs || RETRY_MAX_MS, retryMs);
      retryMs = Math.min(RETRY_MAX_MS, 2 * retryMs);
    }
    watches.forEach(clearTimeout);
    signal.removeEventListener("abort", stop);
    if (pauseMs > 0 && !signal.aborted) timer = setTimeout(run, pauseMs);
  };
  signal.addEventListener("abort", () => clearTimeout(timer));
  showLoading(run());
}

/** Data never outlives its `subject`. It stays, as old, while that of other `keys` is loaded, but not if this fails. */
function useLoad<T>(load: Load<T>, subject: unknown[], keys: unknown[], everyMs: number): Loaded<T> {
  const ofSubject = useMemo(() => ({}), subject);
  const ofKeys = useMemo(() => ({}), [ofSubject, ...keys]);
  const [last, set] = useState<{ ofSubject?: object; ofKeys?: object; data?: T; error?: unknown; at?: number }>({});
  const [reloads, setReloads] = useState(0);
  useLayoutEffect(() => {
    const control = new AbortController();
    repeat(
      load,
      everyMs,
      control.signal,
      (data) => set({ ofSubject, ofKeys, data, at: Date.now() / 1000 }),
      (error) => set((before) => ({ ...(before.ofKeys === ofKeys && before), ofSubject, ofKeys, error })),
    );
    return () => control.abort();
  }, [ofKeys, reloads]);

  const reload = () => setReloads((n) => n + 1);
  const { data, error, at } = last;
  const hasData = last.ofSubject === ofSubject && at !== undefined;
  if (last.ofKeys !== ofKeys) return hasData ? { state: "old", data, at, reload } : { state: "loading", reload };
  return { state: !error ? "current" : hasData ? "old" : "failed", data, error, at, reload };
}

/** Calls `load` now, when `keys` change, and again `everyMs` after each answer. */
export const useLoaded = <T>(load: Load<T>, keys: unknown[], everyMs = 0): Loaded<T> =>
  useLoad(load, [], keys, everyMs);

/** Is like useLoaded, but returns nothing of the old `keys` while it loads for new ones. A change of `again` keeps what is shown. */
export const useFresh = <T>(load: Load<T>, keys: unknown[], again?: unknown): Loaded<T> =>
  useLoad(load, keys, [again], 0);

/** Is like useLoaded, and also returns the warnings of the calls. */
export function useWarned<T>(
  load: (signal: AbortSignal, warn: Warn) => Promise<T>,
  keys: unknown[],
): Loaded<T> & { warnings: string[] } {
  const { data, ...rest } = useLoaded((signal) => withWarnings((warn) => load(signal, warn)), keys);
  return { ...rest, data: data?.data, warnings: data?.warnings ?? [] };
}

/** Returns the class for an element that shows loaded data. It fades what is old, and hides its claims that all is well or empty. */
export const ageClass = (...loads: Pick<Loaded<unknown>, "state">[]): string =>
  loads.some(({ state }) => state === "old") ? "old" : "";
