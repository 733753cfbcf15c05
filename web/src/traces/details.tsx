/* The panel beside the waterfall: one span, or where the time of the whole trace went. */
import { numberText, percentText, plural } from "../format";
import { serviceHref, traceHref, traceLogsHref, tracesHref } from "../links";
import { useFresh } from "../loading";
import { traceLines } from "../loki/api";
import { traceOf as idsOf, type Entry } from "../loki/entry";
import { Lines } from "../logs/lines";
import { Problem } from "../parts";
import type { TimeRange } from "../range";
import { KINDS, lengthOf, since, valueText, type Attribute, type Span, type Trace } from "./trace";
import { attributeCondition, queryFrom, withField } from "./traceql";

const LISTED_MAX = 100; /* Events, links and lines of a span. */
const OPERATIONS = 12;

const seconds = (value: number) => numberText(value, "seconds");

/** With a `scope`, each key leads to the search for its value. */
function Attributes({ attributes = [], scope }: { attributes?: Attribute[]; scope?: string }) {
  if (attributes.length === 0) return null;
  return (
    <dl class="pairs">
      {attributes.map(({ key, value }, n) => {
        const condition = scope && attributeCondition(scope, key, value);
        return (
          <div key={n}>
            <dt>
              {condition ? (
                <a href={tracesHref(queryFrom([condition]))} title="Search for traces with this value">
                  {key}
                </a>
              ) : (
                key
              )}
            </dt>
            <dd>{valueText(value)}</dd>
          </div>
        );
      })}
    </dl>
  );
}

/** Returns the lines that name a span, or else those that its service wrote meanwhile without naming one. */
function linesOf(span: Span, trace: Trace, lines: Entry[]): { entries: Entry[]; named: boolean } {
  const named = lines.filter((entry) => idsOf(entry)?.span === span.id);
  const isDuring = (entry: Entry) =>
    since(trace.start, entry.time) >= span.start && since(trace.start, entry.time) <= span.end;
  if (named.length > 0) return { entries: named, named: true };
  return {
    entries: lines.filter(
      (entry) => !idsOf(entry)?.span && entry.stream.service_name === span.service && isDuring(entry),
    ),
    named: false,
  };
}

interface SpanDetailsProps {
  id: string;
  trace: Trace;
  span: Span;
  /** Those of the whole trace, and the range that they were searched in. */
  lines: Entry[];
  range: TimeRange;
  /** The trace has more lines than these. */
  isCut: boolean;
  /** The span in which the failure of the trace began. */
  origin?: Span;
  onSelect(span: Span): void;
  onZoom(): void;
  onClose(): void;
}

export function SpanDetails({
  id,
  trace,
  span,
  lines,
  range,
  isCut,
  origin,
  onSelect,
  onZoom,
  onClose,
}: SpanDetailsProps) {
  const { attributes = [], events = [], links = [], status, kind = 0 } = span.otlp;
  const own = useFresh(
    async (signal) =>
      isCut
        ? traceLines([id], span.id, { start: range.end! - range.range, end: range.end! }, LISTED_MAX + 1, signal)
        : null,
    [span, isCut],
  );
  const { entries, named } = linesOf(span, trace, own.data?.entries.length ? own.data.entries : lines);
  const similar = queryFrom(withField(withField([], "service", span.service), "name", span.name));
  const facts = [
    ["duration", seconds(span.end - span.start)],
    ["start", "+" + seconds(span.start)],
    ["on critical path", seconds(lengthOf(span.critical))],
    ["kind", KINDS[kind]],
    ["span id", span.id],
    ["scope", span.scope],
  ];
  return (
    <>
      <header>
        <h3>
          <a href={serviceHref(span.service)}>{span.service}</a> {span.name}
        </h3>
        <button type="button" class="plain" aria-label="Close the span" onClick={onClose}>
          ✕
        </button>
      </header>
      {span.failed && (
        <p class="problem">
          <b>Error</b> {status?.message}
        </p>
      )}
      {origin && span.index < origin.index && origin.index <= span.last && (
        <p class="note">
          The failure began in{" "}
          <button type="button" class="plain link" onClick={() => onSelect(origin)}>
            {origin.service}
          </button>
          .
        </p>
      )}
      <p class="links">
        <a href={traceLogsHref([id], range, span.id)}>Logs of this span</a>
        <a href={tracesHref(similar)}>Similar spans</a>
        <button type="button" class="plain link" onClick={onZoom}>
          Zoom to span
        </button>
      </p>
      <Problem error={own.error} what="Cannot search the logs." />
      {entries.length > 0 && (
        <>
          <h4>
            {entries.length > LISTED_MAX && "The first "}
            {plural(Math.min(LISTED_MAX, entries.length), "log line")}
            {!named && " of its service meanwhile"}
          </h4>
          <Lines entries={entries.slice(0, LISTED_MAX)} inTrace />
        </>
      )}
      <dl class="pairs">
        {facts.map(
          ([name, text]) =>
            text && (
              <div key={name}>
                <dt>{name}</dt>
                <dd>{text}</dd>
              </div>
            ),
        )}
      </dl>
      {attributes.length > 0 && (
        <>
          <h4>Attributes</h4>
          <Attributes attributes={attributes} scope="span" />
        </>
      )}
      {events.length > 0 && (
        <h4>
          {plural(events.length, "event")}
          {events.length > LISTED_MAX && `, the first ${LISTED_MAX}`}
        </h4>
      )}
      {events.slice(0, LISTED_MAX).map((event, n) => (
        <div key={n} class="span-item">
          <span class="quiet">+{seconds(since(trace.start, event.timeUnixNano))}</span> <b>{event.name}</b>
          <Attributes attributes={event.attributes} />
        </div>
      ))}
      {links.length > 0 && (
        <h4>
          {plural(links.length, "link")}
          {links.length > LISTED_MAX && `, the first ${LISTED_MAX}`}
        </h4>
      )}
      {links.slice(0, LISTED_MAX).map((link, n) => (
        <div key={n} class="span-item">
          <a href={traceHref(link.traceId, link.spanId)}>
            <code>{link.traceId}</code>
          </a>
          <Attributes attributes={link.attributes} />
        </div>
      ))}
      <h4>Resource</h4>
      <Attributes attributes={span.resource} scope="resource" />
    </>
  );
}

/** Lists the operations that the critical path spends the most time in. Each leads to its longest span there. */
export function CriticalPath({
  trace,
  colours,
  onSelect,
}: {
  trace: Trace;
  colours: Map<string, string>;
  onSelect(span: Span): void;
}) {
  const operations = new Map<string, { span: Span; time: number; count: number }>();
  for (const { span, time } of trace.spans
    .map((span) => ({ span, time: lengthOf(span.critical) }))
    .sort((a, b) => b.time - a.time)) {
    const key = JSON.stringify([span.service, span.name]);
    const before = operations.get(key) ?? { span, time: 0, count: 0 };
    if (time > 0) operations.set(key, { span: before.span, time: before.time + time, count: before.count + 1 });
  }
  const whole = trace.spans[0].end - trace.spans[0].start;
  return (
    <>
      <header>
        <h3>Time on the critical path</h3>
      </header>
      <ol class="critical-path">
        {[...operations]
          .sort(([, a], [, b]) => b.time - a.time)
          .slice(0, OPERATIONS)
          .map(([key, { span, time, count }]) => (
            <li key={key} style={{ "--share": `${(100 * time) / whole}%`, "--colour": colours.get(span.service) }}>
              <button type="button" class="plain" onClick={() => onSelect(span)}>
                <b>{span.service}</b> {span.name}
                {count > 1 && ` × ${count}`}
              </button>
              <span title={percentText(time / whole)}>{seconds(time)}</span>
            </li>
          ))}
      </ol>
      <p class="quiet">Choose a span to see its attributes, events and log lines.</p>
    </>
  );
}
