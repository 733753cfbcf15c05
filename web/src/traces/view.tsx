/* One trace. Its address has `span`, `find`, `zoom` (two times in seconds) and `critical`. */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { ApiError } from "../api";
import { download } from "../export";
import { numberText, plural, timeText } from "../format";
import { traceLogsHref, tracesHref } from "../links";
import { useLoaded } from "../loading";
import { traceLines } from "../loki/api";
import { secondsOf, type Entry } from "../loki/entry";
import { Lines } from "../logs/lines";
import { Empty, Problem } from "../parts";
import { change, useParam, type Place } from "../place";
import { between } from "../range";
import { isDark, useSettings } from "../settings";
import { getTrace } from "./api";
import { CriticalPath, SpanDetails } from "./details";
import { Minimap } from "./minimap";
import { findSpans, originOfFailure, traceOf, type Interval, type Span, type Trace } from "./trace";
import { Waterfall } from "./waterfall";
import "./view.css";

const LINES_MAX = 500;
const MARGIN_SECONDS = 60; /* Lines are written a little before or after their spans, and clocks differ. */
const NO_SPAN = "none"; /* Without the parameter `span`, the origin of a failure is selected. */
const NO_LINES: Entry[] = [];

/** Returns the colour of the n-th service. Red is left to errors. */
const colourOf = (n: number, dark: boolean) =>
  `oklch(${(dark ? 0.72 : 0.68) - 0.08 * (n % 2)} 0.11 ${70 + ((150 + n * 105.05) % 275)})`;

function zoomIn(place: Place): Interval | null {
  const [from, to] = (place.params.get("zoom") ?? "").split("-").map(Number);
  return to > from && Number.isFinite(to) ? [from, to] : null;
}

function Find({
  text,
  found,
  selected,
  onText,
  onSelect,
}: {
  text: string;
  found: Span[];
  selected?: Span;
  onText(text: string): void;
  onSelect(span: Span): void;
}) {
  const at = selected?.index ?? -1;
  const step = (back: boolean) => {
    const span = back
      ? (found.findLast((one) => one.index < at) ?? found.at(-1))
      : (found.find((one) => one.index > at) ?? found[0]);
    if (span) onSelect(span);
  };
  return (
    <>
      <span class="choice">
        <input
          type="search"
          aria-label="Find spans"
          placeholder="Find spans"
          value={text}
          onInput={(event) => onText(event.currentTarget.value)}
          onKeyDown={(event) => event.key === "Enter" && step(event.shiftKey)}
        />
        <button type="button" aria-label="Previous match" disabled={found.length === 0} onClick={() => step(true)}>
          ↑
        </button>
        <button type="button" aria-label="Next match" disabled={found.length === 0} onClick={() => step(false)}>
          ↓
        </button>
      </span>
      <span class="quiet" role="status">
        {text && plural(found.length, "match", "matches")}
      </span>
    </>
  );
}

function Shown({ place, id, trace, onDownload }: { place: Place; id: string; trace: Trace; onDownload(): void }) {
  useSettings();
  const [spanId, setSpanId] = useParam(place, "span");
  const [find, setFind] = useParam(place, "find");
  const [collapsed, setCollapsed] = useState<ReadonlySet<Span>>(new Set());
  const [clicked, setClicked] = useState<Span>(); /* Spans can share an id. */
  const { spans } = trace;
  const start = secondsOf(trace.start);
  const range = between(start - MARGIN_SECONDS, start + trace.duration + MARGIN_SECONDS);
  const period = { start: range.end! - range.range, end: range.end! };
  const logs = useLoaded((signal) => traceLines([id], undefined, period, LINES_MAX + 1, signal), []);
  const isCut = (logs.data?.entries.length ?? 0) > LINES_MAX;
  const lines = useMemo(() => logs.data?.entries.slice(0, LINES_MAX) ?? NO_LINES, [logs.data]);
  const colours = useMemo(
    () => new Map(trace.services.map((service, n) => [service, colourOf(n, isDark())])),
    [trace, isDark()],
  );
  const origin = useMemo(() => originOfFailure(trace), [trace]);
  const errors = useMemo(() => spans.filter((span) => span.failed).length, [trace]);
  const found = useMemo(() => findSpans(trace, find), [trace, find]);
  const matches = useMemo(() => (find.trim() ? new Set(found) : null), [found]);
  const selected = clicked?.id === spanId ? clicked : spanId ? spans.find((span) => span.id === spanId) : origin;
  const zoom = zoomIn(place);
  const critical = place.params.get("critical") !== "0";

  const select = (span: Span) => {
    const hiding = [...collapsed].filter((one) => one.index < span.index && span.index <= one.last);
    if (hiding.length > 0) setCollapsed(new Set([...collapsed].filter((one) => !hiding.includes(one))));
    setClicked(span);
    setSpanId(span.id);
  };
  const toggle = (span: Span) =>
    setCollapsed(new Set(collapsed.has(span) ? [...collapsed].filter((one) => one !== span) : [...collapsed, span]));
  const setZoom = (view: Interval | null) =>
    change(place, { zoom: view?.map((time) => time.toFixed(9).replace(/\.?0+$/, "")).join("-") });
  return (
    <>
      <div class="trace-head">
        <h2>
          <b>{spans[0].service}</b> {spans[0].name}
        </h2>
        <p class="links">
          <b>{numberText(trace.duration, "seconds")}</b>
          {origin && (
            <button
              type="button"
              class="state-failing"
              title="Go to the span in which the failure began"
              onClick={() => select(origin)}
            >
              {plural(errors, "error")}
            </button>
          )}
          <span>
            {plural(spans.length, "span")}, {plural(trace.services.length, "service")}
          </span>
          <span>{timeText(start)}</span>
          <code class="quiet">{id}</code>
        </p>
      </div>
      {trace.orphans > 0 && (
        <p class="note">The trace is incomplete: the parent of {plural(trace.orphans, "span")} is missing.</p>
      )}
      <div class="trace-body">
        <section class="card" aria-label="Waterfall">
          <div class="tools">
            <Find text={find} found={found} selected={selected} onText={setFind} onSelect={select} />
            <label>
              <input
                type="checkbox"
                checked={critical}
                onChange={() => change(place, { critical: critical ? 0 : null }, true)}
              />{" "}
              Critical path
            </label>
            <span class="state" />
            {zoom && (
              <button type="button" onClick={() => setZoom(null)}>
                Reset zoom
              </button>
            )}
            <button
              type="button"
              onClick={() =>
                setCollapsed(
                  new Set(collapsed.size > 0 ? [] : spans.filter((one) => one.parent && one.children.length > 0)),
                )
              }
            >
              {collapsed.size > 0 ? "Expand all" : "Collapse all"}
            </button>
            <button type="button" title="Save the trace as OTLP" onClick={onDownload}>
              JSON
            </button>
          </div>
          <Minimap trace={trace} colours={colours} view={zoom} onView={setZoom} onSelect={select} />
          <Waterfall
            trace={trace}
            colours={colours}
            view={zoom ?? [0, trace.duration || 1e-6]}
            selected={selected}
            matches={matches}
            collapsed={collapsed}
            critical={critical}
            onSelect={select}
            onToggle={toggle}
          />
        </section>
        <section class="card span-details" aria-label="Details" tabIndex={0} key={selected?.index}>
          {selected ? (
            <SpanDetails
              id={id}
              trace={trace}
              span={selected}
              lines={lines}
              isCut={isCut}
              range={range}
              origin={origin}
              onSelect={select}
              onZoom={() => setZoom([selected.start, selected.end])}
              onClose={() => setSpanId(NO_SPAN)}
            />
          ) : (
            <CriticalPath trace={trace} colours={colours} onSelect={select} />
          )}
        </section>
      </div>
      <section class="card" aria-label="Logs of the trace" aria-busy={!logs.data && !logs.error}>
        <div class="links">
          <h2>{!logs.data ? "Logs" : (isCut ? "The first " : "") + plural(lines.length, "log line")}</h2>
          <a href={traceLogsHref([id], range)}>Open in Logs</a>
        </div>
        <Problem error={logs.error} what="Cannot search the logs." />
        <Lines entries={lines} columns={["service_name"]} inTrace />
      </section>
    </>
  );
}

export function TraceView({ place, id }: { place: Place; id: string }) {
  const { data, error, reload } = useLoaded(
    async (signal) => {
      const answer = await getTrace(id, signal);
      return { ...answer, trace: traceOf(answer.resourceSpans) };
    },
    [id],
  );
  useLayoutEffect(() => scrollTo(0, 0), []);
  if (data?.trace === null || (error instanceof ApiError && error.status === 404)) {
    return (
      <Empty title="This trace is not stored.">
        <p>
          <code>{id}</code> has not arrived yet, was not sampled, is older than the retention, or belongs to another
          tenant.
        </p>
        <p>
          <button type="button" onClick={reload}>
            Try again
          </button>{" "}
          <a href={traceLogsHref([id])}>Logs of this trace</a> · <a href={tracesHref("")}>Search</a>
        </p>
      </Empty>
    );
  }
  if (!data)
    return error ? (
      <Problem error={error} what="Cannot get the trace." />
    ) : (
      <p class="quiet" aria-busy="true">
        Loading …
      </p>
    );
  const save = () =>
    download(`trace-${id}.json`, "application/json", JSON.stringify({ resourceSpans: data.resourceSpans }));
  return (
    <>
      {data.warnings.map((text) => (
        <p key={text} class="note">
          {text}
        </p>
      ))}
      <Shown place={place} id={id} trace={data.trace} onDownload={save} />
    </>
  );
}
