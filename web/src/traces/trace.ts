/* A trace as a tree of spans. Traces can be thousands of spans deep, so nothing here is recursive. Nothing uses the document. */

export interface AnyValue {
  stringValue?: string;
  intValue?: string | number;
  doubleValue?: number | string;
  boolValue?: boolean;
  bytesValue?: string;
  arrayValue?: { values?: AnyValue[] };
  kvlistValue?: { values?: Attribute[] };
}

export interface Attribute {
  key: string;
  value?: AnyValue;
}

/** A span in the JSON form of OTLP. */
export interface OtlpSpan {
  spanId: string;
  parentSpanId?: string;
  name?: string;
  kind?: number;
  startTimeUnixNano?: string;
  endTimeUnixNano?: string;
  attributes?: Attribute[];
  events?: { timeUnixNano?: string; name?: string; attributes?: Attribute[] }[];
  links?: { traceId: string; spanId: string; attributes?: Attribute[] }[];
  status?: { code?: number; message?: string };
}

export interface ResourceSpans {
  resource?: { attributes?: Attribute[] };
  scopeSpans?: { scope?: { name?: string; version?: string }; spans?: OtlpSpan[] }[];
}

/** Seconds since the start of the trace. */
export type Interval = [from: number, to: number];

export interface Span {
  otlp: OtlpSpan;
  resource: Attribute[];
  scope: string;
  id: string;
  service: string;
  name: string;
  /** Seconds since the start of the trace. */
  start: number;
  end: number;
  failed: boolean;
  parent?: Span;
  /** By their start. */
  children: Span[];
  depth: number;
  /** The place in Trace.spans. The descendants follow, up to and including `last`. */
  index: number;
  last: number;
  /** The times in which this span itself, and no child, is on the critical path. */
  critical: Interval[];
}

export interface Trace {
  /** In depth-first order. */
  spans: Span[];
  /** Unix time in nanoseconds. */
  start: bigint;
  /** Seconds. */
  duration: number;
  /** In the order in which they appear. */
  services: string[];
  /** The number of spans whose parent is not in the trace. */
  orphans: number;
}

export const KINDS = ["unspecified", "internal", "server", "client", "producer", "consumer"];
const CONSUMER = 5;
const SERVER = 2;
const CLIENT = 3;
const STATUS_ERROR = 2;

export function valueText(value: AnyValue = {}): string {
  const inner = (one?: AnyValue) => (one?.stringValue === undefined ? valueText(one) : JSON.stringify(one.stringValue));
  if (value.arrayValue) return `[${(value.arrayValue.values ?? []).map(inner).join(", ")}]`;
  if (value.kvlistValue)
    return `{${(value.kvlistValue.values ?? []).map((one) => `${one.key}: ${inner(one.value)}`).join(", ")}}`;
  return String(value.stringValue ?? value.intValue ?? value.doubleValue ?? value.boolValue ?? value.bytesValue ?? "");
}

/** Returns the seconds from `start` to a time of OTLP. The difference is exact, which that of two floats would not be. */
export const since = (start: bigint, nanoseconds: string | bigint = "0"): number =>
  Number(BigInt(nanoseconds) - start) / 1e9;

/** Links the spans and returns them in depth-first order. A span whose parent is missing becomes a root, and so does one of each cycle. */
function arrange(all: Span[]): Span[] {
  /* As in Zipkin, a server may have the id of its client. It is then the client's child, and the parent of the others. */
  const servers = all.filter((span) => span.otlp.kind === SERVER);
  const clients = new Map(all.filter((span) => span.otlp.kind === CLIENT).map((span) => [span.id, span]));
  const byId = new Map([...all, ...servers].map((span) => [span.id, span]));
  for (const span of all) span.parent = byId.get(span.otlp.parentSpanId ?? "");
  for (const span of servers) span.parent = clients.get(span.id) ?? span.parent;
  for (const span of all) span.parent?.children.push(span);
  const ordered: Span[] = [];
  const trueRoots = all.filter((span) => !span.parent && !span.otlp.parentSpanId);
  for (const root of [...trueRoots, ...all.filter((span) => !span.parent), ...all]) {
    if (root.index >= 0) continue;
    root.parent?.children.splice(root.parent.children.indexOf(root), 1);
    root.parent = undefined;
    for (const stack = [root]; stack.length > 0;) {
      const span = stack.pop()!;
      span.depth = span.parent ? span.parent.depth + 1 : 0;
      span.index = ordered.push(span) - 1;
      for (let n = span.children.length - 1; n >= 0; n--) stack.push(span.children[n]);
    }
  }
  for (const span of [...ordered].reverse()) span.last = span.children.at(-1)?.last ?? span.index;
  return ordered;
}

/** Marks what the root has waited for. From the end of a span backwards, that is the child that ends last, then the one that ends last
 * before this one starts, and so on. Children are cut to their parent. Nobody waits for the consumer of a message. */
function markCriticalPath(root: Span): void {
  for (const stack = [{ span: root, from: root.start, to: root.end }]; stack.length > 0;) {
    const { span, from, to } = stack.pop()!;
    const children = span.children
      .map((child) => ({ span: child, from: Math.max(from, child.start), to: Math.min(to, child.end) }))
      .filter((child) => child.from < child.to && child.span.otlp.kind !== CONSUMER)
      .sort((a, b) => b.to - a.to);
    let time = to;
    for (const child of children) {
      if (child.to > time) continue;
      if (child.to < time) span.critical.push([child.to, time]);
      stack.push(child);
      time = child.from;
    }
    if (from < time) span.critical.push([from, time]);
    span.critical.reverse();
  }
}

/** Returns null if there are no spans. */
export function traceOf(resources: ResourceSpans[]): Trace | null {
  const found = resources.flatMap(({ resource, scopeSpans = [] }) => {
    const attributes = resource?.attributes ?? [];
    const service = valueText(attributes.find(({ key }) => key === "service.name")?.value) || "unknown_service";
    return scopeSpans.flatMap(({ scope, spans = [] }) =>
      spans.map((otlp) => ({
        otlp,
        service,
        resource: attributes,
        scope: [scope?.name, scope?.version].filter(Boolean).join(" "),
      })),
    );
  });
  if (found.length === 0) return null;
  const start = found.map(({ otlp }) => BigInt(otlp.startTimeUnixNano ?? 0)).reduce((a, b) => (a < b ? a : b));
  const spans = arrange(
    found
      .map(({ otlp, service, resource, scope }): Span => {
        const begin = since(start, otlp.startTimeUnixNano);
        return {
          otlp,
          service,
          resource,
          scope,
          id: otlp.spanId,
          name: otlp.name ?? "",
          failed: otlp.status?.code === STATUS_ERROR,
          start: begin,
          end: Math.max(begin, since(start, otlp.endTimeUnixNano)),
          children: [],
          depth: 0,
          index: -1,
          last: -1,
          critical: [],
        };
      })
      .sort((a, b) => a.start - b.start),
  );
  markCriticalPath(spans[0]);
  return {
    spans,
    start,
    duration: spans.reduce((end, span) => Math.max(end, span.end), 0),
    services: [...new Set(spans.map((span) => span.service))],
    orphans: spans.filter((span) => !span.parent && span.otlp.parentSpanId).length,
  };
}

export const lengthOf = (intervals: Interval[]): number => intervals.reduce((sum, [from, to]) => sum + to - from, 0);

/** Returns the span in which a failure began: the failed one with the most failed ancestors. An error that a caller has overcome has few. */
export function originOfFailure({ spans }: Trace): Span | undefined {
  const failures: number[] = [];
  let origin: Span | undefined;
  for (const span of spans) {
    failures[span.index] = (span.parent ? failures[span.parent.index] : 0) + Number(span.failed);
    if (failures[span.index] > (origin ? failures[origin.index] : 0)) origin = span;
  }
  return origin;
}

/** Returns the spans that are not below a collapsed one. */
export function visibleSpans({ spans }: Trace, collapsed: ReadonlySet<Span>): Span[] {
  const rows: Span[] = [];
  for (let n = 0; n < spans.length; n = (collapsed.has(spans[n]) ? spans[n].last : n) + 1) rows.push(spans[n]);
  return rows;
}

const texts = new WeakMap<Span, string>();

function searchText(span: Span): string {
  const pairs = (attributes: Attribute[] = []) => attributes.map(({ key, value }) => `${key}=${valueText(value)}`);
  const { attributes, events = [], status } = span.otlp;
  const parts = [
    span.service,
    span.name,
    span.id,
    span.failed ? "error" : "",
    status?.message,
    ...pairs(attributes),
    ...events.flatMap((event) => [event.name, ...pairs(event.attributes)]),
  ];
  return parts.join("\n").toLowerCase();
}

/** Returns the spans that have all words of a text in their names, attributes (as key=value) or events. */
export function findSpans({ spans }: Trace, text: string): Span[] {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  return words.length === 0
    ? []
    : spans.filter((span) => {
        const all = texts.get(span) ?? texts.set(span, searchText(span)).get(span)!;
        return words.every((word) => all.includes(word));
      });
}

/** Returns round times for an axis: at most about `count` multiples of 1, 2 or 5 times a power of ten. */
export function ticksOf([from, to]: Interval, count: number): number[] {
  const least = (to - from) / count;
  const step = [1, 2, 5, 10].map((factor) => factor * 10 ** Math.floor(Math.log10(least))).find((one) => one >= least)!;
  const first = Math.ceil(from / step);
  return Array.from({ length: Math.max(0, Math.ceil(to / step) - first) }, (_, n) => (first + n) * step);
}

/** Formats a time of the axis with as many digits as the view needs, which are many for a short span late in a trace. */
export function tickText(time: number, [from, to]: Interval): string {
  const [unit, size] = to >= 1 ? ["s", 1] : to >= 1e-3 ? ["ms", 1e-3] : ["µs", 1e-6];
  const digits = Math.min(9, Math.max(0, 2 - Math.floor(Math.log10((to - from) / size))));
  return time === 0 ? "0" : `${Number((time / size).toFixed(digits))} ${unit}`;
}
