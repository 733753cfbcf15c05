/* The query page: panels that share one time range. */
import { useEffect, useMemo, useState } from "preact/hooks";
import { isLoading } from "./loading";
import { Panel, type Moment } from "./panel";
import { Dialog } from "./parts";
import { go, NEW_PANEL, present, queryHref, queryOf, type Panel as PanelState, type Place, type Query } from "./place";
import { keepRange } from "./range";
import { chooseStep } from "./series";
import { forgetRecent, remember, remembered, toggleFavourite, useSettings } from "./settings";
import { Start } from "./start";
import { TimeBar } from "./timebar";
import { useTyped } from "./unsaved";

const POINTS = 400; /* About as many steps as a graph has. */

export function QueryPage({ place }: { place: Place }) {
  const query = useMemo(() => queryOf(place), [place]);
  const typed = useTyped();
  const drafts = () => query.panels.map((panel, n) => typed.get(`Query ${n}`, panel.expr));
  const setDraft = (n: number, text: string, expr = query.panels[n].expr) => typed.set(`Query ${n}`, expr, text);
  const forgetDrafts = () => query.panels.forEach((panel, n) => setDraft(n, panel.expr));
  const [runs, setRuns] = useState(0);
  const [refresh, setRefresh] = useState(0);
  const [choosing, setChoosing] = useState<number | null>(null);
  const step = query.step ?? chooseStep(query.range, POINTS);
  const moment = useMemo(
    (): Moment => ({ end: query.end, range: query.range, step }),
    [query.end, query.range, step, runs],
  );

  keepRange({ range: query.range, end: query.live ? null : query.end });

  /* Whoever follows the present gets it anew with each change. */
  const change = (part: Partial<Query>, replace = false) => {
    const next = { ...query, ...part };
    setRuns((n) => n + 1);
    go(queryHref({ ...next, end: next.live && part.end === undefined ? present() : next.end }), next.live, replace);
  };
  useEffect(() => {
    if (!refresh || !query.live) return;
    /* The range moves by whole steps: the graph does not flicker, and the server uses its earlier results. */
    const timer = setInterval(() => {
      const steps = Math.floor((present() - query.end) / step);
      if (steps > 0 && !document.hidden && !isLoading()) change({ end: query.end + steps * step }, true);
    }, refresh * 1000);
    return () => clearInterval(timer);
  }, [refresh, place, step]);

  const run = (exprs = drafts()) => {
    forgetDrafts();
    exprs.filter((expr) => expr.trim()).forEach(remember);
    change({
      panels: query.panels.map((panel, n) => {
        const expr = exprs[n].trim();
        return { ...panel, expr, lines: expr === panel.expr ? panel.lines : undefined };
      }),
    });
  };
  const remove = (gone: number) => {
    const [panels, texts] = [query.panels.filter((_, n) => n !== gone), drafts().filter((_, n) => n !== gone)];
    forgetDrafts();
    panels.forEach((panel, n) => setDraft(n, texts[n], panel.expr));
    change({ panels });
  };
  const setPanel = (n: number, part: Partial<PanelState>) =>
    change({ panels: query.panels.map((panel, other) => (other === n ? { ...panel, ...part } : panel)) });
  /* Another choice of lines needs no new result. */
  const setLines = (n: number, lines: PanelState["lines"]) =>
    go(queryHref({ ...query, panels: query.panels.with(n, { ...query.panels[n], lines }) }), query.live, true);
  const empty = query.panels.every((panel) => !panel.expr);

  return (
    <>
      {!empty && <TimeBar time={query} refresh={refresh} onRefresh={setRefresh} onChange={change} />}
      <div class="panels">
        {query.panels.map((panel, n) => (
          <Panel
            key={n}
            panel={panel}
            number={n + 1}
            draft={drafts()[n]}
            moment={moment}
            onDraft={(text) => setDraft(n, text)}
            onRun={() => run()}
            onChange={(part) => setPanel(n, part)}
            onLines={(lines) => setLines(n, lines)}
            onHistory={() => setChoosing(n)}
            onZoom={(from, to) =>
              change({ range: Math.max(1, Math.round(to - from)), end: Math.round(to), live: false })
            }
            onRemove={query.panels.length > 1 ? () => remove(n) : undefined}
          />
        ))}
      </div>
      {empty ? (
        <Start />
      ) : (
        <button type="button" class="add" onClick={() => change({ panels: [...query.panels, NEW_PANEL] })}>
          Add a query
        </button>
      )}
      {choosing !== null && (
        <History
          onClose={() => setChoosing(null)}
          onChoose={(expr) => {
            setChoosing(null);
            run(drafts().with(choosing, expr));
          }}
        />
      )}
    </>
  );
}

function History({ onClose, onChoose }: { onClose(): void; onChoose(expr: string): void }) {
  useSettings();
  const [search, setSearch] = useState("");
  const found = remembered()
    .filter((query) => query.expr.toLowerCase().includes(search.toLowerCase()))
    .sort((a, b) => Number(b.favourite) - Number(a.favourite) || b.at - a.at);
  return (
    <Dialog title="Recent queries and favourites" onClose={onClose}>
      <input
        type="search"
        aria-label="Search"
        placeholder="Search"
        value={search}
        onInput={(event) => setSearch(event.currentTarget.value)}
      />
      {found.length === 0 && (
        <p>{search ? "No query has this text." : "Queries that you run are listed here. They stay in this browser."}</p>
      )}
      <ul class="history">
        {found.map(({ expr, favourite }) => (
          <li key={expr}>
            <button
              type="button"
              aria-pressed={favourite}
              aria-label={`Favourite: ${expr}`}
              onClick={() => toggleFavourite(expr)}
            >
              {favourite ? "★" : "☆"}
            </button>
            <button type="button" class="plain" onClick={() => onChoose(expr)}>
              <code>{expr}</code>
            </button>
          </li>
        ))}
      </ul>
      <button type="button" onClick={forgetRecent}>
        Clear the history, keep favourites
      </button>
    </Dialog>
  );
}
