/* The time range of a page, which is in the parameters `range`, `end` and `refresh` of its address. */
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { isLoading } from "./loading";
import { go, present, type Place } from "./place";
import {
  between,
  changedHref,
  keepRange,
  latestPeriod,
  latestRange,
  rangeIn,
  rangeParams,
  type Period,
  type TimeRange,
} from "./range";
import { TimeBar } from "./timebar";

export type { Period };

export interface PageTime {
  /** A new object whenever the page should load its data again, and only then. */
  period: Period;
  /** The controls, for the top of the page. */
  bar: VNode;
  zoom(from: number, to: number): void;
  /** Renews `period`. If the range ends at the present, it moves. */
  reload(): void;
}

/** The value of `range` for the range that a dashboard is saved with. */
export const SAVED_RANGE = "saved";

/** An address without a range gets that of the page before. `saved` returns the range that SAVED_RANGE stands for at a time. */
export function useTime(place: Place, saved?: (now: number) => TimeRange): PageTime {
  const [runs, setRuns] = useState(0);
  const isSaved = place.params.get("range") === SAVED_RANGE;
  /* Both are calculated together, so that the start of "today" does not move by a second. */
  const own = useMemo(() => {
    const now = present();
    const range = isSaved ? saved?.(now) : undefined;
    return range && { range, period: { start: (range.end ?? now) - range.range, end: range.end ?? now } };
  }, [isSaved, runs]);
  const named = own?.range ?? rangeIn(place.params);
  const chosen = named ?? latestRange();
  const refresh = Math.max(0, Number(place.params.get("refresh")) || 0);
  const reload = () => setRuns((n) => n + 1);
  const hrefOf = (range: TimeRange) => changedHref(place, rangeParams(range));

  keepRange(chosen); /* Before the page renders its links. */
  const period = useMemo(() => own?.period ?? latestPeriod(), [chosen.range, chosen.end, runs]);
  useLayoutEffect(() => void (named || go(hrefOf(chosen), false, true)), [place]);
  useEffect(() => {
    if (!refresh || chosen.end !== null) return;
    const timer = setInterval(() => document.hidden || isLoading() || reload(), Math.max(1, refresh) * 1000);
    return () => clearInterval(timer);
  }, [refresh, chosen.end]);

  const shown = { range: chosen.range, end: period.end, live: chosen.end === null };
  const change = (part: Partial<typeof shown>) => {
    const next = { ...shown, ...part };
    if (next.live && shown.live && next.range === shown.range) reload();
    else go(hrefOf({ range: next.range, end: next.live ? null : next.end }));
  };
  const bar = (
    <TimeBar
      time={shown}
      link={hrefOf(shown)}
      onChange={change}
      refresh={refresh}
      onRefresh={(seconds) => go(changedHref(place, { refresh: seconds || null }), false, true)}
    />
  );
  return { period, bar, reload, zoom: (from, to) => go(hrefOf(between(from, to))) };
}
