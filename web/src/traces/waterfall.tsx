/* The spans of a trace as bars on a time axis. Only the rows in view exist, so their number does not matter. */
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { numberText, plural } from "../format";
import { since, ticksOf, tickText, visibleSpans, type Interval, type Span, type Trace } from "./trace";

const ROW_REM = 1.75;
const SPARE_ROWS = 5; /* Above and below the view, for fast scrolling. */
const INDENT_PIXELS = 12;
const INDENTS_SHARE = 0.19; /* Indents take this part of the width. Deep trees get narrower ones. */
const MARKS_MAX = 50; /* One row shows at most so many events, and parts of the critical path. */
const TICK_PIXELS = 100;
const LABEL_PIXELS = 66; /* The room for a time. */

export interface WaterfallProps {
  trace: Trace;
  colours: Map<string, string>;
  /** The part of the time axis that is shown. */
  view: Interval;
  selected?: Span;
  /** If there is a search, the other spans fade. */
  matches: ReadonlySet<Span> | null;
  collapsed: ReadonlySet<Span>;
  critical: boolean;
  onSelect(span: Span): void;
  onToggle(span: Span): void;
}

const percentOf = ([from, to]: Interval, time: number) =>
  Math.min(100, Math.max(0, (100 * (time - from)) / (to - from)));
const boxOf = (view: Interval, [from, to]: Interval) => ({
  left: `${percentOf(view, from)}%`,
  width: `${percentOf(view, to) - percentOf(view, from)}%`,
});

/** Returns the intervals in view. Of too many, it returns the longest. */
function longest(intervals: Interval[], [from, to]: Interval): Interval[] {
  return intervals
    .filter((one) => one[1] >= from && one[0] <= to)
    .sort((a, b) => b[1] - b[0] - (a[1] - a[0]))
    .slice(0, MARKS_MAX);
}

/** `label` is the room that a time needs, in percent of the axis. */
function Bar({ span, trace, view, critical, label }: WaterfallProps & { span: Span; label: number }) {
  const [left, right] = [percentOf(view, span.start), percentOf(view, span.end)];
  const side = right < 100 - label ? { left: `${right}%` } : left > label ? { right: `${100 - left}%` } : null;
  const events = (span.otlp.events ?? []).map((event): Interval => [
    since(trace.start, event.timeUnixNano),
    since(trace.start, event.timeUnixNano),
  ]);
  return (
    <div class="span-track">
      {span.end >= view[0] && span.start <= view[1] && (
        <i class="span-bar" style={boxOf(view, [span.start, span.end])} />
      )}
      {critical &&
        longest(span.critical, view).map((part, n) => <i key={n} class="span-critical" style={boxOf(view, part)} />)}
      {longest(events, view).map((time, n) => (
        <i key={`e${n}`} class="span-event" style={boxOf(view, time)} />
      ))}
      <span class={side ? "span-time" : "span-time inside"} style={side ?? {}}>
        {numberText(span.end - span.start, "seconds")}
      </span>
    </div>
  );
}

function Row(props: WaterfallProps & { span: Span; row: number; indent: number; label: number }) {
  const { span, row, indent, collapsed, matches } = props;
  const isClosed = collapsed.has(span);
  const toggle = (event: Event) => {
    event.stopPropagation();
    props.onToggle(span);
  };
  return (
    <div
      role="treeitem"
      id={`span-${span.index}`}
      aria-level={span.depth + 1}
      aria-selected={span === props.selected}
      aria-expanded={span.children.length > 0 ? !isClosed : undefined}
      onClick={() => props.onSelect(span)}
      class={`span-row${span.failed ? " failed" : ""}${matches ? (matches.has(span) ? " match" : " faded") : ""}`}
      style={{ top: `${row * ROW_REM}rem`, height: `${ROW_REM}rem`, "--colour": props.colours.get(span.service) }}
    >
      <div
        class="span-name"
        style={{ paddingLeft: `${span.depth * indent}px` }}
        title={`${span.service}: ${span.name}`}
      >
        <span class="span-toggle" aria-hidden="true" onClick={span.children.length > 0 ? toggle : undefined} />
        {span.failed && (
          <span class="span-error" role="img" aria-label="Error">
            !
          </span>
        )}
        {/* The service is named where it changes. */}
        <span class="span-text">
          {span.service !== span.parent?.service && <b>{span.service} </b>}
          {span.name}
        </span>
        {isClosed && <span class="quiet">+{span.last - span.index}</span>}
      </div>
      <Bar {...props} />
    </div>
  );
}

/** The keys are those of a tree view in the ARIA Authoring Practices. Returns whether the key is one of them. */
function handleKey(
  key: string,
  rows: Span[],
  page: number,
  { selected, collapsed, onSelect, onToggle }: WaterfallProps,
): boolean {
  const at = selected ? rows.indexOf(selected) : -1;
  const isOpen = selected && selected.children.length > 0 && !collapsed.has(selected);
  const targets: Record<string, number> = {
    ArrowDown: at + 1,
    ArrowUp: at - 1,
    PageDown: at + page,
    PageUp: at - page,
    Home: 0,
    End: rows.length,
    ArrowRight: isOpen ? at + 1 : at,
    ArrowLeft: selected?.parent ? rows.indexOf(selected.parent) : at,
  };
  if (!Object.hasOwn(targets, key)) return false;
  if (selected && (key === "ArrowLeft" ? isOpen : key === "ArrowRight" && collapsed.has(selected))) onToggle(selected);
  else onSelect(rows[Math.min(rows.length - 1, Math.max(0, targets[key]))]);
  return true;
}

export function Waterfall(props: WaterfallProps) {
  const { trace, view, selected, collapsed } = props;
  const host = useRef<HTMLDivElement>(null);
  const [box, setBox] = useState({ first: 0, count: 0, width: 0, axis: 1 });
  const rows = useMemo(() => visibleSpans(trace, collapsed), [trace, collapsed]);
  const depth = useMemo(() => trace.spans.reduce((max, span) => Math.max(max, span.depth), 1), [trace]);
  const rowPixels = () => ROW_REM * parseFloat(getComputedStyle(document.documentElement).fontSize);
  const measure = () => {
    const { scrollTop, clientHeight, clientWidth } = host.current!;
    const axis = host.current!.querySelector(".span-track")!.clientWidth || 1;
    const next = {
      first: Math.floor(scrollTop / rowPixels()),
      count: Math.ceil(clientHeight / rowPixels()),
      width: clientWidth,
      axis,
    };
    setBox((before) => (JSON.stringify(before) === JSON.stringify(next) ? before : next));
  };
  useLayoutEffect(() => {
    const watch = new ResizeObserver(measure);
    watch.observe(host.current!);
    return () => watch.disconnect();
  }, []);
  useLayoutEffect(() => {
    /* A neighbour of the rows in view comes to their edge, any other row to their middle. */
    const element = host.current!,
      size = rowPixels(),
      row = selected ? rows.indexOf(selected) : -1;
    const room = element.clientHeight - size; /* The axis takes one row. */
    const nearest = Math.min(row * size, Math.max(element.scrollTop, (row + 1) * size - room));
    if (row >= 0)
      element.scrollTop = Math.abs(nearest - element.scrollTop) > 2 * size ? row * size - room / 2 : nearest;
    measure();
  }, [selected, selected && rows.includes(selected)]);

  const first = Math.max(0, Math.min(box.first, rows.length - box.count) - SPARE_ROWS);
  const shown = rows.slice(first, first + box.count + 2 * SPARE_ROWS);
  const indent = Math.min(INDENT_PIXELS, (INDENTS_SHARE * box.width) / depth);
  const label = (100 * LABEL_PIXELS) / box.axis;
  const ticks = ticksOf(view, Math.max(2, box.axis / TICK_PIXELS)).map((time) => ({
    time,
    left: `${percentOf(view, time)}%`,
  }));
  const labelled = ticks.filter(({ time }) => percentOf(view, time) < 100 - 0.8 * label);
  return (
    <div
      class="waterfall"
      ref={host}
      role="tree"
      tabIndex={0}
      aria-label={plural(trace.spans.length, "span")}
      onScroll={measure}
      aria-activedescendant={selected && shown.includes(selected) ? `span-${selected.index}` : undefined}
      onKeyDown={(event) => !event.altKey && handleKey(event.key, rows, box.count - 2, props) && event.preventDefault()}
    >
      <div class="waterfall-axis" aria-hidden="true" style={{ height: `${ROW_REM}rem` }}>
        <span>Service and operation</span>
        <div class="span-track">
          {labelled.map(({ time, left }) => (
            <span key={time} style={{ left }}>
              {tickText(time, view)}
            </span>
          ))}
        </div>
      </div>
      <div class="waterfall-rows" style={{ height: `${rows.length * ROW_REM}rem` }}>
        <div class="waterfall-grid">
          <div class="span-track">
            {ticks.map(({ time, left }) => (
              <i key={time} style={{ left }} />
            ))}
          </div>
        </div>
        {/* A row that comes into view takes the elements of one that has left it. */}
        {shown.map((span, n) => (
          <Row key={(first + n) % shown.length} {...props} span={span} row={first + n} indent={indent} label={label} />
        ))}
      </div>
    </div>
  );
}
