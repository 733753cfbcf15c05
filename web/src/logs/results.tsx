/* The lines of a query, with the controls of their list. */
import { useCallback, useEffect, useMemo, useRef, useState } from "preact/hooks";
import { download } from "../export";
import { countText, plural } from "../format";
import { Choice, Empty, Notes, Problem } from "../parts";
import { change, type Place } from "../place";
import { changedHref, rangeParams, restOf, type Period } from "../range";
import type { PageTime } from "../time";
import { nextLines } from "../loki/api";
import { jsonLinesOf, secondsOf, textOf, type Direction, type Entry } from "../loki/entry";
import type { Feed } from "./feed";
import { Fields } from "./fields";
import { contextParams, Lines, type OnFilter } from "./lines";
import { isLogQuery, searchedBy, withFilter } from "./logql";
import { Patterns } from "./patterns";
import { Volume } from "./volume";

const SHOWN_MAX = 5000; /* With more rows the page gets slow. A link leads to the rest of the range. */
const DOWNLOAD_MAX = 50000;
const DOWNLOAD_PAGE = 2000;
const ORDERS = [
  ["backward", "Newest first"],
  ["forward", "Oldest first"],
] as const;
const NONE: Entry[] = [];

interface ResultsProps {
  place: Place;
  query: string;
  time: PageTime;
  direction: Direction;
  live: boolean;
  feed: Feed;
}

function Download({ query, period, direction }: { query: string; period: Period; direction: Direction }) {
  const [state, setState] = useState<{ text: string; busy?: boolean }>();
  const save = async (extension: string, format: (entries: Entry[]) => string) => {
    const all: Entry[] = [];
    const problems = new Set<string>();
    let done = false;
    try {
      while (!done && all.length < DOWNLOAD_MAX) {
        setState({ text: `${plural(all.length, "line")} …`, busy: true });
        const page = await nextLines(query, period, all, { limit: DOWNLOAD_PAGE, direction }, undefined, (text) =>
          problems.add(text),
        );
        all.push(...page.entries);
        done = page.done;
      }
    } catch (error) {
      if (all.length === 0) return setState({ text: `Cannot download the lines: ${(error as Error).message}` });
      problems.add((error as Error).message);
    }
    download(`tidemark-logs.${extension}`, "text/plain", format(all));
    const saved = done
      ? `Saved ${plural(all.length, "line")}.`
      : `Saved only the first ${countText(all.length)} lines.`;
    setState({ text: [saved, ...problems].join(" ") });
  };
  return (
    <>
      <span class="state" role="status">
        {state?.text}
      </span>
      <span class="choice" role="group" aria-label="Download">
        <button type="button" disabled={state?.busy} onClick={() => save("txt", textOf)}>
          Download text
        </button>
        <button type="button" disabled={state?.busy} onClick={() => save("jsonl", jsonLinesOf)}>
          JSON
        </button>
      </span>
    </>
  );
}

/** The end of the list. It loads the next page when it comes near the screen. */
function End({ place, feed, time: { period }, direction }: ResultsProps) {
  const { entries = NONE, more, done, error } = feed;
  const host = useRef<HTMLParagraphElement>(null);
  const isFull = entries.length >= SHOWN_MAX;
  useEffect(() => {
    if (!more || isFull || error) return;
    const watch = new IntersectionObserver(
      (seen) => {
        if (!seen.some((one) => one.isIntersecting)) return;
        watch.disconnect();
        more();
      },
      { rootMargin: "800px" },
    );
    watch.observe(host.current!);
    return () => watch.disconnect();
  }, [more]);
  /* A range includes its end, so a line at a whole second belongs to the second before. */
  const next = restOf(period, secondsOf(entries.at(-1)!.time - 1n), direction === "forward");
  return (
    <p class="more" ref={host}>
      {done ? `All ${plural(entries.length, "line")} of the range.` : `${plural(entries.length, "line")} so far. `}
      {!done &&
        isFull &&
        (!next || next.skips) &&
        "This second has more lines than fit here: add a filter, or download them. "}
      {!done && isFull && next && (
        <a href={changedHref(place, rangeParams(next.rest))} onClick={() => scrollTo(0, 0)}>
          Go on with the rest of the range
        </a>
      )}
      {!done && !isFull && (
        <button type="button" onClick={more}>
          {more ? "Load more" : "Loading …"}
        </button>
      )}
    </p>
  );
}

export function Results(props: ResultsProps) {
  const { place, query, time, direction, live, feed } = props;
  const [paused, setPaused] = useState<Entry[] | null>(null);
  useEffect(() => setPaused(null), [live, query]);
  const entries = paused ?? feed.entries ?? NONE;
  const searched = useMemo(() => searchedBy(query), [query]);
  const onFilter = useCallback<OnFilter>(
    (field, op, value) => change(place, { query: withFilter(query, field, op, value), search: null }),
    [place],
  );
  const contextHref = useCallback((entry: Entry) => changedHref(place, contextParams(entry)), [place]);
  const showsPatterns = !live && place.params.get("view") === "patterns";
  const search = place.params.has("query") ? null : place.params.get("search");
  const cut = place.params.get("wrap") === "0";
  /* Lines of several services begin with their service, until the user chooses. */
  const several = entries.some((entry) => entry.stream.service_name !== entries[0].stream.service_name);
  const columns = place.params.has("column")
    ? place.params.getAll("column").filter(Boolean)
    : several
      ? ["service_name"]
      : [];

  if (feed.error && entries.length === 0) return null;
  return (
    <div class={feed.isOld ? "log-results old" : "log-results"}>
      <Fields
        entries={entries}
        query={query}
        period={time.period}
        columns={columns}
        live={live}
        onFilter={onFilter}
        onColumns={(names) => change(place, { column: names.length > 0 ? names : [""] }, true)}
      />
      <section class="card" aria-label="Lines">
        {!live && <Volume query={query} period={time.period} onZoom={time.zoom} onFilter={onFilter} />}
        <div class="tools">
          {live ? (
            <button type="button" aria-pressed={!!paused} onClick={() => setPaused(paused ? null : entries)}>
              Pause
            </button>
          ) : (
            <Choice<Direction>
              label="Order"
              value={direction}
              options={ORDERS}
              onChange={(order) => change(place, { direction: order })}
            />
          )}
          {!live && (
            <button
              type="button"
              aria-pressed={showsPatterns}
              onClick={() => change(place, { view: showsPatterns ? null : "patterns" })}
            >
              Patterns
            </button>
          )}
          <label>
            <input type="checkbox" checked={!cut} onChange={() => change(place, { wrap: cut ? null : 0 }, true)} /> Wrap
            lines
          </label>
          {!live && <Download key={query} query={query} period={time.period} direction={direction} />}
          {live && feed.entries && !feed.error && (
            <span class="state">
              <i class="pulse" />
              Following new lines
            </span>
          )}
        </div>
        <Notes texts={feed.warnings} />
        {!feed.entries && (
          <p class="quiet" aria-busy="true">
            Searching …
          </p>
        )}
        {showsPatterns ? (
          <Patterns place={place} query={query} period={time.period} />
        ) : (
          <Lines
            entries={entries}
            searched={searched}
            columns={columns}
            cut={cut}
            onFilter={onFilter}
            contextHref={contextHref}
          />
        )}
        {!live && !showsPatterns && entries.length > 0 && (
          <>
            <Problem error={feed.error} what="Cannot load more lines." />
            <End {...props} />
          </>
        )}
        {feed.done && entries.length === 0 && (
          <Empty title="No lines match.">
            <p>Remove a filter, or choose a longer range.</p>
            {search && isLogQuery(search) && (
              <a href={changedHref(place, { query: search, search: null })}>Run this text as LogQL</a>
            )}
          </Empty>
        )}
      </section>
    </div>
  );
}
