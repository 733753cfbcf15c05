/* Current activity: active queries, top queries, and the clients that write. */
import { useRef, useState } from "preact/hooks";
import { isAdminOfAll, useAccess } from "./access";
import { ApiError, list, send, type Answer } from "./api";
import { bytesText, countText, numberText, spanText, timeText } from "./format";
import { History } from "./history";
import { Limits } from "./limits";
import { ageClass, useLoaded } from "./loading";
import { LoadView, Problem, Table, type Column } from "./parts";
import { QueryOrigin, QueryText, type AskedQuery } from "./query-origin";
import { settings } from "./settings";
import { together } from "./together";

const POLL_MS = 2000;
const RATE_POLLS = 30; /* Senders write in bursts, often once a minute, so most single polls see no increase. */
const POINTS = 90; /* Three minutes. */
const HISTORY = [
  ["Samples stored per second", 'sum(rate(tide_distributor_samples_total{outcome="stored"}[5m]))'],
  ["Queries per second", "sum(rate(tide_querier_requests_total[5m]))"],
  [
    "Write latency (p99)",
    "histogram_quantile(0.99, sum by (le) (rate(tide_distributor_write_duration_seconds_bucket[5m])))",
  ],
  [
    "Query latency (p99)",
    "histogram_quantile(0.99, sum by (le) (rate(tide_querier_query_duration_seconds_bucket[5m])))",
  ],
] as const;

interface Active extends AskedQuery {
  id: string;
  /** Only in a cluster. */
  process?: string;
  state: "running" | "waiting";
  elapsedSeconds: number;
  series: number;
  samples: number;
  memoryBytes: number;
}
interface Past extends AskedQuery {
  count: number;
  totalSeconds: number;
  maxSeconds: number;
  samples: number;
  memoryPeakBytes: number;
  last: number;
  /** Only these pages have asked it, or other tools that browse. */
  browse?: boolean;
}
export interface Sender {
  address: string;
  userAgent: string;
  requests: number;
  requestsRefused: number;
  requestsFailed: number;
  samplesStored: number;
  samplesRefused: number;
  entriesStored: number;
  entriesRefused: number;
  spansStored: number;
  spansRefused: number;
  bytes: number;
  last: number;
  lastError?: string;
  lastErrorTime?: number;
}

/** Reads the text format of /metrics. The keys are names with their labels, as they stand there. */
export function parseMetrics(text: string): Map<string, number> {
  const values = new Map<string, number>();
  for (const line of text.split("\n")) {
    const at = line.lastIndexOf(" ");
    if (!line.startsWith("#") && at > 0) values.set(line.slice(0, at), Number(line.slice(at + 1)));
  }
  return values;
}

interface Scrape {
  time: number;
  values: Map<string, number>;
}

/** Returns the increase per second of a counter at each scrape after the first, over the scrapes before it. */
export function ratesOf(scrapes: Scrape[], key: string): number[] {
  return scrapes.slice(1).map((now, n) => {
    const before = scrapes[Math.max(0, n + 1 - RATE_POLLS)]!;
    return Math.max(0, ((now.values.get(key) ?? 0) - (before.values.get(key) ?? 0)) / (now.time - before.time));
  });
}

/** A small graph beside a number. */
function Spark({ values }: { values: number[] }) {
  const max = Math.max(...values, 1e-9);
  const points = values
    .map((value, n) => `${((n + POINTS - values.length) * 100) / POINTS},${24 - (22 * value) / max}`)
    .join(" ");
  return (
    <svg class="spark" viewBox="0 0 100 25" preserveAspectRatio="none" aria-hidden="true">
      <polyline points={points} />
    </svg>
  );
}

function Gauge({
  name,
  values,
  text,
  title,
}: {
  name: string;
  values: number[];
  text(value: number): string;
  title?: string;
}) {
  const last = values.at(-1);
  return (
    <div class="fact" title={title}>
      <dt>{name}</dt>
      <dd>{last === undefined ? "…" : text(last)}</dd>
      <Spark values={values} />
    </div>
  );
}

/** What this process does, from its own metrics. They are missing for users who may not read those. */
function Gauges() {
  const scrapes = useRef<Scrape[]>([]);
  const loaded = useLoaded(
    async (signal) => {
      const response = await send("metrics", { signal });
      if (!response.ok) throw new ApiError("The metrics of this process are not available.", "http", response.status);
      scrapes.current = [
        ...scrapes.current,
        { time: performance.now() / 1000, values: parseMetrics(await response.text()) },
      ].slice(-POINTS - 1);
      return scrapes.current;
    },
    [],
    POLL_MS,
  );
  const { data, error } = loaded;
  if (!data) return error instanceof ApiError && error.status === 403 ? null : <Problem error={error} />;
  const rate = (key: string) => ratesOf(data, key);
  const value = (key: string) => data.map((scrape) => scrape.values.get(key) ?? 0);
  const perSecond = (n: number) => `${numberText(Number(n.toPrecision(3)))}/s`;
  const limit = value("tide_memory_limit_bytes").at(-1);
  const capacity = value("tide_ingester_series_capacity").at(-1) ?? 0;
  return (
    <LoadView of={loaded}>
      <h2>This process</h2>
      <dl class="facts">
        <Gauge
          name="samples stored"
          values={rate('tide_distributor_samples_total{outcome="stored"}')}
          text={perSecond}
        />
        <Gauge
          name="samples refused"
          values={rate('tide_distributor_samples_total{outcome="refused"}')}
          text={perSecond}
        />
        <Gauge name="queries" values={rate('tide_querier_requests_total{outcome="success"}')} text={perSecond} />
        <Gauge name="samples read" values={rate("tide_querier_samples_read_total")} text={perSecond} />
        <Gauge name="series in memory" values={value("tide_head_series")} text={countText} />
        {capacity > 0 && (
          <Gauge
            name="live series"
            values={value("tide_ingester_live_series")}
            text={(live) => `${countText(live)} of ${countText(capacity)}`}
            title="Up to this capacity, all series can be replaced at once without a refusal."
          />
        )}
        <Gauge
          name="memory"
          values={value("process_resident_memory_anon_bytes")}
          text={bytesText}
          title={limit ? `Writes are refused above ${bytesText(limit)}.` : undefined}
        />
      </dl>
    </LoadView>
  );
}

const callText = (call: string) => call.replace(/^.*\/api\/v1\//, "");

const PAST: Column<Past>[] = [
  {
    title: "endpoint",
    by: (one) => one.endpoint,
    cell: (one) => <span class="long-name">{callText(one.endpoint)}</span>,
  },
  { title: "count", number: true, by: (one) => one.count, cell: (one) => countText(one.count) },
  { title: "total time", number: true, by: (one) => one.totalSeconds, cell: (one) => spanText(one.totalSeconds) },
  { title: "slowest", number: true, by: (one) => one.maxSeconds, cell: (one) => spanText(one.maxSeconds) },
  { title: "samples read", number: true, by: (one) => one.samples, cell: (one) => numberText(one.samples) },
  { title: "memory", number: true, by: (one) => one.memoryPeakBytes, cell: (one) => bytesText(one.memoryPeakBytes) },
  { title: "last", number: true, by: (one) => one.last, cell: (one) => timeText(one.last).slice(5) },
];
const itemsStored = (one: Sender) => one.samplesStored + one.entriesStored + one.spansStored;
const itemsRefused = (one: Sender) => one.samplesRefused + one.entriesRefused + one.spansRefused;
const SENDERS: Column<Sender>[] = [
  {
    title: "sender",
    by: (one) => one.address,
    cell: (one) => (
      <div class="long-name">
        {one.address} <span class="quiet">{one.userAgent}</span>
        {one.lastError && (
          <div class="bad">
            {timeText(one.lastErrorTime!).slice(5)}: {one.lastError}
          </div>
        )}
      </div>
    ),
  },
  { title: "requests", number: true, by: (one) => one.requests, cell: (one) => countText(one.requests) },
  {
    title: "with errors",
    number: true,
    by: (one) => one.requestsRefused + one.requestsFailed,
    cell: (one) => countText(one.requestsRefused + one.requestsFailed),
  },
  { title: "items stored", number: true, by: itemsStored, cell: (one) => numberText(itemsStored(one)) },
  { title: "refused", number: true, by: itemsRefused, cell: (one) => numberText(itemsRefused(one)) },
  { title: "size", number: true, by: (one) => one.bytes, cell: (one) => bytesText(one.bytes) },
  { title: "last", number: true, by: (one) => one.last, cell: (one) => timeText(one.last).slice(5) },
];

const Warnings = ({ of }: { of: Answer<unknown> }) => (
  <>
    {of.warnings.map((text) => (
      <p class="note" key={text}>
        {text}
      </p>
    ))}
  </>
);

export function ActivityPage() {
  const access = useAccess();
  const ofAll = isAdminOfAll(access);
  const scope = { all_tenants: ofAll ? "true" : undefined };
  const active = useLoaded(list<Active>("status/active_queries", scope), [ofAll], POLL_MS);
  const past = useLoaded(list<Past>("status/top_queries", scope), [ofAll], 5 * POLL_MS);
  const senders = useLoaded(list<Sender>("status/senders"), [], 5 * POLL_MS);
  const [failure, setFailure] = useState<unknown>(null);
  const [withBrowsing, setWithBrowsing] = useState(false);
  const cancel = async ({ id, tenant }: Active) => {
    setFailure(null);
    const response = await send(`api/v1/status/active_queries/${id}`, {
      method: "DELETE",
      headers: { "X-Scope-OrgID": tenant },
    }).catch(() => null);
    if (!response?.ok && response?.status !== 404)
      setFailure("The query could not be canceled."); /* 404: it has ended. */
    active.reload();
  };
  const isOwn = (one: AskedQuery) => !ofAll || one.tenant === (settings().tenant || "anonymous");
  const asked = (unknown: string): Column<AskedQuery>[] => [
    {
      title: "query",
      by: (one) => one.query,
      cell: (one) => (one.query ? <QueryText asked={one} isOwn={isOwn(one)} /> : unknown),
    },
    {
      title: "asked by",
      by: (one) => one.user ?? one.address ?? "",
      cell: (one) => <QueryOrigin asked={one} withTenant={!isOwn(one)} />,
    },
  ];
  const mayCancel = (one: Active) => access.rights.includes("admin") || (one.user ?? "") === access.user;
  const running: Column<Active>[] = [
    ...asked("not known yet"),
    { title: "state", cell: (one) => <span title={one.process && `on ${one.process}`}>{one.state}</span> },
    { title: "time", number: true, by: (one) => one.elapsedSeconds, cell: (one) => spanText(one.elapsedSeconds) },
    { title: "series", number: true, by: (one) => one.series, cell: (one) => countText(one.series) },
    { title: "samples read", number: true, by: (one) => one.samples, cell: (one) => numberText(one.samples) },
    { title: "memory", number: true, by: (one) => one.memoryBytes, cell: (one) => bytesText(one.memoryBytes) },
    {
      title: "cancel",
      cell: (one) =>
        mayCancel(one) && (
          <button type="button" aria-label={`Cancel ${one.query}`} onClick={() => cancel(one)}>
            Cancel
          </button>
        ),
    },
  ];
  const queries = together(
    past.data?.data.filter((one) => withBrowsing || !one.browse) ?? [],
    (one) => `${one.tenant} ${one.endpoint} ${one.query}`,
    ["count", "totalSeconds", "samples"],
    ["maxSeconds", "memoryPeakBytes"],
  );
  const writers = together(senders.data?.data ?? [], (one) => `${one.address} ${one.userAgent}`, [
    "requests",
    "requestsRefused",
    "requestsFailed",
    "samplesStored",
    "samplesRefused",
    "entriesStored",
    "entriesRefused",
    "spansStored",
    "spansRefused",
    "bytes",
  ]);
  return (
    <>
      <Gauges />
      <Problem error={failure} />
      <LoadView of={active} what="Cannot get the running queries.">
        {active.data && (
          <section class="card">
            <h2>Running queries</h2>
            <Warnings of={active.data} />
            {active.data.data.length === 0 ? (
              <p class="none">No query is running.</p>
            ) : (
              <Table label="Running queries" columns={running} rows={active.data.data} sort={3} />
            )}
          </section>
        )}
      </LoadView>
      <LoadView of={past} what="Cannot get the top queries.">
        {past.data && (
          <section class="card">
            <h2>Top queries by duration</h2>
            <Warnings of={past.data} />
            <div class="tools">
              <label>
                <input type="checkbox" checked={withBrowsing} onChange={() => setWithBrowsing(!withBrowsing)} /> With
                the queries that these pages ask by themselves
              </label>
            </div>
            {queries.length === 0 ? (
              <p class="none">No queries since the process started.</p>
            ) : (
              <Table
                label="Top queries by duration"
                columns={[...asked("–"), ...PAST]}
                rows={queries}
                sort={4}
                max={10}
              />
            )}
          </section>
        )}
      </LoadView>
      <LoadView of={senders} what="Cannot get the senders.">
        {senders.data && (
          <section class="card">
            <h2>Senders</h2>
            <Warnings of={senders.data} />
            {writers.length === 0 ? (
              <p class="none">
                No writes since the process started. <a href="#query">How to send samples</a>
              </p>
            ) : (
              <Table label="Senders" columns={SENDERS} rows={writers} sort={3} max={10} />
            )}
          </section>
        )}
      </LoadView>
      <Limits />
      <div class={ageClass(active)}>
        <History graphs={HISTORY} range={21600} />
      </div>
    </>
  );
}
