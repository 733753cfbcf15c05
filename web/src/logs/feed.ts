/* The lines that a list shows: the pages of a query, or a live tail. */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { showLoading } from "../parts";
import { nextLines, tail, type Bounds } from "../loki/api";
import { sorted, type Direction, type Entry } from "../loki/entry";

const TAIL_MAX = 1000;
const TAIL_BACK_SECONDS = 300;

export interface Feed {
  /** Undefined until the server has answered. */
  entries?: Entry[];
  error?: unknown;
  /** Why lines may be missing. */
  warnings?: string[];
  /** Loads the next page. It is missing while one is being loaded, and after the last. */
  more?(): void;
  done?: boolean;
}

/** Runs `start` again when `keys` or `again` change. What it has reported stays until it reports anew, unless `keys` have changed. */
function useFeed(
  start: (report: (feed: Feed) => void, signal: AbortSignal) => void,
  keys: unknown[],
  again: unknown,
): Feed {
  const mark = useMemo(() => ({}), keys);
  const [state, set] = useState<{ mark: object; feed: Feed }>();
  useLayoutEffect(() => {
    const control = new AbortController();
    start((feed) => control.signal.aborted || set({ mark, feed }), control.signal);
    return () => control.abort();
  }, [mark, again]);
  return state?.mark === mark ? state.feed : {};
}

/** Loads nothing for an empty query. */
export function usePages(query: string, period: Bounds, direction: Direction, limit: number): Feed {
  return useFeed(
    (report, signal) => {
      const warned = new Set<string>();
      const load = async (before: Entry[]) => {
        const more = (entries: Entry[]) => () => {
          report({ entries, warnings: [...warned] });
          void load(entries);
        };
        try {
          const page = await nextLines(query, period, before, { limit, direction }, signal, (text) => warned.add(text));
          const entries = [...before, ...page.entries];
          report({ entries, warnings: [...warned], done: page.done, more: page.done ? undefined : more(entries) });
        } catch (error) {
          report(before.length > 0 ? { entries: before, warnings: [...warned], error, more: more(before) } : { error });
        }
      };
      if (query) showLoading(load([]));
    },
    [query, direction],
    period,
  );
}

/** Keeps the newest lines, the newest first. It connects anew when `again` changes, and not at all for an empty query. */
export function useTail(query: string, again: unknown): Feed {
  return useFeed(
    (report, signal) => {
      let entries: Entry[] = [];
      let warnings: string[] = [];
      const take = (fresh: Entry[], latest = warnings) => {
        warnings = latest;
        const keys = new Set(entries.map((entry) => entry.key));
        entries = sorted([...fresh.filter((entry) => !keys.has(entry.key)), ...entries], "backward").slice(0, TAIL_MAX);
        report({ entries, warnings });
      };
      if (query)
        tail(query, Math.floor(Date.now() / 1000) - TAIL_BACK_SECONDS, take, signal).catch((error) =>
          report({ entries, error }),
        );
    },
    [query],
    again,
  );
}
