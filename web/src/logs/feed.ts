/* The lines that a list shows: the pages of a query, or a live tail. */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { withWarnings } from "../api";
import { useFresh } from "../loading";
import { nextLines, tail, type Bounds } from "../loki/api";
import { sorted, type Direction, type Entry } from "../loki/entry";

const TAIL_MAX = 1000;
const TAIL_BACK_SECONDS = 300;

export interface Feed {
  /** The entries are those of the period before, or of a tail that has ended. */
  isOld?: boolean;
  /** Undefined until the server has answered. */
  entries?: Entry[];
  error?: unknown;
  /** Why lines may be missing. */
  warnings?: string[];
  /** Loads the next page. It is missing while one is being loaded, and after the last. */
  more?(): void;
  done?: boolean;
}

/** Loads nothing for an empty query. */
export function usePages(query: string, period: Bounds, direction: Direction, limit: number): Feed {
  const next = async (before: Entry[], warnings: string[], signal?: AbortSignal) => {
    const page = await withWarnings((warn) => nextLines(query, period, before, { limit, direction }, signal, warn));
    return {
      entries: [...before, ...page.data.entries],
      warnings: [...new Set([...warnings, ...page.warnings])],
      done: page.data.done,
    };
  };
  const first = useFresh(async (signal) => (query ? next([], [], signal) : undefined), [query, direction], period);
  /* The pages that follow belong to their first one. */
  const [later, setLater] = useState<{ first: object; feed: Feed; isBusy?: boolean }>();
  const control = useMemo(() => new AbortController(), [first.data]);
  useLayoutEffect(() => () => control.abort(), [control]);
  return useMemo(() => {
    if (!first.data) return { error: first.error };
    const { feed, isBusy } = later?.first === first.data ? later : { feed: first.data as Feed, isBusy: false };
    const report = (made: Feed, busy = false) =>
      control.signal.aborted || setLater({ first: first.data!, feed: made, isBusy: busy });
    const more = () => {
      report({ ...feed, error: undefined }, true);
      next(feed.entries!, feed.warnings!, control.signal).then(report, (error) => report({ ...feed, error }));
    };
    const isOld = first.state === "old";
    return { ...feed, isOld, more: feed.done || isBusy || isOld ? undefined : more };
  }, [first.data, first.error, first.state, later]);
}

/** Keeps the newest lines, the newest first. It connects anew when `again` changes, and not at all for an empty query. */
export function useTail(query: string, again: unknown): Feed {
  const [state, set] = useState<{ query: string; feed: Feed }>();
  useLayoutEffect(() => {
    const control = new AbortController();
    const report = (feed: Feed) => control.signal.aborted || set({ query, feed });
    let entries: Entry[] = [];
    let warnings: string[] = [];
    const take = (fresh: Entry[], latest = warnings) => {
      warnings = latest;
      const keys = new Set(entries.map((entry) => entry.key));
      entries = sorted([...fresh.filter((entry) => !keys.has(entry.key)), ...entries], "backward").slice(0, TAIL_MAX);
      report({ entries, warnings });
    };
    if (query)
      tail(query, Math.floor(Date.now() / 1000) - TAIL_BACK_SECONDS, take, control.signal).catch((error) =>
        report({ entries, error, isOld: true }),
      );
    return () => control.abort();
  }, [query, again]);
  return query && state?.query === query ? state.feed : {};
}
