/* A list of log lines, each of which opens to show its fields. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { seriesText, timeText } from "../format";
import { serviceHref, traceHref } from "../links";
import { copyText } from "../parts";
import { between, pageHref } from "../range";
import { useSettings } from "../settings";
import { fieldsOf, levelOf, secondsOf, traceOf, type Entry, type Field } from "../loki/entry";
import "./lines.css";

const SHOWN_MAX = 1000; /* Characters of a line that is not open. */
const AROUND_SECONDS = 300;

export type OnFilter = (field: Field, op: "=" | "!=", value: string) => void;

export interface LinesProps {
  entries: Entry[];
  /** What to mark in the lines. It has one group. */
  searched?: RegExp | null;
  /** The fields that stand before each line. */
  columns?: string[];
  /** Leaves out the links to traces, on the page of the trace itself. */
  inTrace?: boolean;
  /** Each line is one row, cut at the edge. */
  cut?: boolean;
  onFilter?: OnFilter;
  /** Returns the address that shows the lines around one. By default it leads to the Logs page. */
  contextHref?(entry: Entry): string;
  /** The lines that stand out. */
  marked?: Entry[];
}

/** Tells a line from the others of its time, and is short enough for an address. */
export const digestOf = ({ line }: Entry): string =>
  ([...line].reduce((hash, letter) => Math.imul(hash ^ letter.codePointAt(0)!, 16777619), 2166136261) >>> 0).toString(
    36,
  );

export const contextParams = (entry: Entry) => ({
  context: String(entry.time),
  stream: seriesText(entry.stream),
  line: digestOf(entry),
});

function contextInLogs(entry: Entry): string {
  const time = secondsOf(entry.time);
  return pageHref(
    "logs",
    { query: seriesText(entry.stream), ...contextParams(entry) },
    between(time - AROUND_SECONDS, time + AROUND_SECONDS),
  );
}

export function FilterButtons({ field, value, onFilter }: { field: Field; value: string; onFilter: OnFilter }) {
  const button = (op: "=" | "!=", sign: string, verb: string) => {
    const label = `${verb} ${field.name}=${value.slice(0, 80)}`;
    return (
      <button type="button" aria-label={label} title={label} onClick={() => onFilter(field, op, value)}>
        {sign}
      </button>
    );
  };
  return (
    <span class="log-filters">
      {button("=", "+", "Filter for")}
      {button("!=", "−", "Exclude")}
    </span>
  );
}

function Details({ entry, onFilter, contextHref = contextInLogs }: Omit<LinesProps, "entries"> & { entry: Entry }) {
  const [copied, setCopied] = useState(false);
  const service = entry.stream.service_name;
  return (
    <div class="log-details">
      <p>
        <a href={contextHref(entry)}>Show context</a>
        {service && <a href={serviceHref(service)}>Service {service}</a>}
        <button type="button" class="plain link" onClick={async () => setCopied(await copyText(entry.line))}>
          {copied ? "Copied" : "Copy line"}
        </button>
      </p>
      <dl class="pairs">
        {[...fieldsOf(entry).values()].map((field) => (
          <div key={field.name}>
            <dt>
              {onFilter && <FilterButtons field={field} value={field.value} onFilter={onFilter} />}
              {field.name}
            </dt>
            <dd>{field.value}</dd>
          </div>
        ))}
      </dl>
    </div>
  );
}

function Line(props: Omit<LinesProps, "entries"> & { entry: Entry }) {
  const { entry, searched, columns = [] } = props;
  const [open, setOpen] = useState(false);
  const level = levelOf(entry.labels.detected_level);
  const found = props.inTrace ? null : traceOf(entry);
  const time = timeText(secondsOf(entry.time));
  const whole = entry.line.replace(/\x1b\[[\d;]*m/g, "").trimEnd(); /* Without the colours of terminals. */
  const text = open || whole.length <= SHOWN_MAX ? whole : whole.slice(0, SHOWN_MAX) + " …";
  /* The whole row opens the line, unless the user selects text or follows a link. The button is for the keyboard. */
  const click = (event: MouseEvent) => {
    const control = (event.target as Element).closest("a, button");
    if (control ? control.tagName === "BUTTON" : getSelection()!.isCollapsed) setOpen(!open);
  };
  return (
    <li class={`level-${level}${open ? " open" : ""}`} aria-current={props.marked?.includes(entry) || undefined}>
      <div class="log-row" onClick={click}>
        <button type="button" class="log-time" aria-expanded={open} title={time}>
          <span>{time.slice(5, 11)}</span>
          {time.slice(11)}.{String(entry.time).slice(-9, -6)}
        </button>
        <span class="log-level">{level === "unknown" ? "" : level === "critical" ? "crit" : level}</span>
        <span class="log-text">
          {columns.map((name) => (
            <span key={name} class="log-column" title={name}>
              {fieldsOf(entry).get(name)?.value ?? "–"}
            </span>
          ))}
          {searched ? text.split(searched).map((part, n) => (n % 2 ? <mark key={n}>{part}</mark> : part)) : text}
        </span>
        {found && (
          <a class="log-trace" href={traceHref(found.trace, found.span)} title={`Open the trace ${found.trace}`}>
            trace
          </a>
        )}
      </div>
      {open && <Details {...props} />}
    </li>
  );
}

export function Lines({ entries, ...rest }: LinesProps) {
  const { utc } = useSettings();
  const { searched, columns, onFilter, contextHref, marked } = rest;
  /* Preact skips an element that it has seen, so more entries cost only their own rows. */
  const rows = useMemo(
    () => new WeakMap<Entry, VNode>(),
    [searched, columns?.join(), onFilter, contextHref, marked, utc],
  );
  const rowOf = (entry: Entry) =>
    rows.get(entry) ?? rows.set(entry, <Line key={entry.key} entry={entry} {...rest} />).get(entry);
  return (
    <ol class={rest.cut ? "log-lines cut" : "log-lines"} aria-label="Log lines">
      {entries.map(rowOf)}
    </ol>
  );
}
