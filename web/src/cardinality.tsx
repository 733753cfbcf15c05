/* What uses the store: metrics, labels and pairs with the most series, and how to get rid of them. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { get, OWN_TENANT, post, type Result, type Series } from "./api";
import { exploreHref } from "./explore";
import { bytesText, countText, parseTime, seriesText, shellText, timeText } from "./format";
import { Copyable, Dialog, Empty, Problem, Table, useLoaded, type Column } from "./parts";
import { go, present, type Place } from "./place";
import { changeSettings, settings } from "./settings";
import type { Pair, Statistics } from "./start";

const ROWS = 50;
const VALUES_MAX = 1000;
const DAY = 86400;

/** Metrics by the day of their last query, beginning with those that nobody has ever asked for. */
interface Unused {
  since: number;
  metrics: { name: string; series: number; lastQuery?: string }[];
}
const UNUSED_MAX = 10000;

interface Metric extends Pair {
  /** Series with samples in the last minutes, and a day before. Undefined until they are counted. */
  now?: number;
  yesterday?: number;
}

/** Evaluates a query that does not count as a use of its metrics. */
async function look(query: string, time: number, signal: AbortSignal, tenant?: string): Promise<Series[]> {
  return (await post<Result>("query", { query, time, browse: 1 }, signal, tenant)).data.result as Series[];
}

/** Counts the series of some metrics at a time. */
async function countAt(names: string[], time: number, signal: AbortSignal): Promise<Map<string, number>> {
  if (names.length === 0) return new Map();
  const pattern = names.map((name) => name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|");
  const found = await look(`count by (__name__) ({__name__=~${JSON.stringify(pattern)}})`, time, signal);
  return new Map(found.map((one) => [one.metric.__name__!, Number(one.value![1])]));
}

/* Spaces as wide as a digit keep the bars in line. */
const Share = ({ value, total }: { value: number; total: number }) => (
  <>
    <meter min={0} max={total} value={value} aria-label="Share of all series" />{" "}
    {((100 * value) / total).toFixed(1).padStart(5, "\u2007")} %
  </>
);

export function CardinalityPage({ place }: { place: Place }) {
  const match = place.params.get("match") ?? "";
  const time = parseTime(place.params.get("time") ?? "", true);
  return (
    <>
      <Filter match={match} time={time} />
      {match || time ? (
        <Selected
          key={`${match} ${time}`}
          match={match || '{__name__!=""}'}
          time={time ?? present()}
          label={place.params.get("label")}
        />
      ) : (
        <>
          <Everything />
          <Tenants />
        </>
      )}
    </>
  );
}

/** Chooses a part of the series, or those of another time. */
function Filter({ match, time }: { match: string; time: number | null }) {
  const [text, setText] = useState(match);
  const [at, setAt] = useState(time ? timeText(time).replace(" ", "T") : "");
  const show = (event: Event) => {
    const params = new URLSearchParams();
    const seconds = parseTime(at);
    event.preventDefault();
    if (text.trim()) params.set("match", text.trim());
    if (seconds) params.set("time", timeText(seconds, true));
    go(`#cardinality?${params}`);
  };
  return (
    <form class="filter" onSubmit={show}>
      <label>
        Series{" "}
        <input
          class="selector"
          value={text}
          placeholder={'all, or for example {job="api"}'}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </label>
      <label>
        Time <input type="datetime-local" step={1} value={at} onInput={(event) => setAt(event.currentTarget.value)} />
      </label>
      <button type="submit">Show</button>
      {(match || time) && <a href="#cardinality">All series</a>}
    </form>
  );
}

const useUnused = () =>
  useLoaded(async (signal) => (await get<Unused>("status/unused_metrics", { limit: UNUSED_MAX }, signal)).data, [])
    .data;

/** Returns a column with the day of the last query for a metric. */
function lastQuery(unused: Unused | undefined): Column<Pair> {
  const days = new Map(unused?.metrics.map((one) => [one.name, one.lastQuery ?? "never"]));
  /* A list that is cut short says nothing about the other metrics. */
  const unlisted = days.size < UNUSED_MAX ? "lately" : "unknown";
  const day = (one: Pair) => (unused ? (days.get(one.name) ?? unlisted) : "…");
  return { title: "last query", by: day, cell: day };
}

/** Returns a link to the values of a label among some series; without a time, at present. */
const labelLink = (match: string, time?: number) => (label: string) => (
  <a href={`#cardinality?${new URLSearchParams({ match, ...(time ? { time: timeText(time, true) } : {}), label })}`}>
    <code>{label}</code>
  </a>
);

/** Counts the series that a selector has at a time, by metric and by the values of each label. */
function Selected({ match, time, label }: { match: string; time: number; label: string | null }) {
  const unused = useUnused();
  const { data, error } = useLoaded(async (signal) => {
    const [metrics, names] = await Promise.all([
      look(`count by (__name__) (${match})`, time, signal),
      post<string[]>("labels", { "match[]": match, start: time - 300, end: time }, signal),
    ]);
    const counts = names.data
      .filter((name) => name !== "__name__")
      .slice(0, ROWS)
      .map(
        (name) =>
          `label_replace(count(count by (${JSON.stringify(name)}) (${match})), "label", ${JSON.stringify(name.replaceAll("$", "$$$$"))}, "", "")`,
      );
    return {
      metrics: rowsOf(metrics, "__name__"),
      labels: counts.length > 0 ? rowsOf(await look(counts.join(" or "), time, signal), "label") : [],
    };
  }, []);
  if (error) return <Problem error={error} what="Cannot count the series." />;
  if (!data) return null;
  const total = data.metrics.reduce((sum, one) => sum + one.value, 0);
  if (total === 0)
    return (
      <Empty title="No series have samples at this time.">
        <p>Change the selector or the time.</p>
      </Empty>
    );
  return (
    <>
      <p>
        {countText(total)} series had samples in the five minutes before {timeText(time)}.
      </p>
      {label && <Values key={label} match={match} time={time} label={label} total={total} />}
      <section class="card">
        <h2>Metrics</h2>
        <Table
          label="Metrics"
          columns={[...shares("metric", total, metricLink), lastQuery(unused)]}
          rows={data.metrics}
          sort={1}
          max={20}
        />
      </section>
      <section class="card">
        <h2>Labels with the most values</h2>
        <Table
          label="Labels with the most values"
          columns={shares("label", 0, labelLink(match, time))}
          rows={data.labels}
          sort={1}
          max={20}
        />
      </section>
    </>
  );
}

/** The values of a label that have the most series. */
function Values({ match, time, label, total }: { match: string; time: number; label: string; total: number }) {
  const { data, error } = useLoaded(
    async (signal) =>
      rowsOf(await look(`topk(${VALUES_MAX}, count by (${JSON.stringify(label)}) (${match}))`, time, signal), label),
    [],
  );
  const link = (value: string) => (
    <a href={`#cardinality?${new URLSearchParams({ match: seriesText({ [label]: value }) })}`}>
      <code>{value || "without this label"}</code>
    </a>
  );
  if (!data) return <Problem error={error} />;
  return (
    <section class="card">
      <h2>
        Values of <code>{label}</code>
      </h2>
      <Table label="Values" columns={shares("value", total, link)} rows={data} sort={1} max={10} />
    </section>
  );
}

const rowsOf = (series: Series[], label: string): Pair[] =>
  series.map((one) => ({ name: one.metric[label] ?? "", value: Number(one.value![1]) }));
const metricLink = (name: string) => (
  <a href={exploreHref(name)}>
    <code>{name}</code>
  </a>
);

/** Returns columns with a name, its number, and its share of a total. Without a total there is no share. */
function shares(title: string, total: number, cell: (name: string) => ComponentChildren): Column<Pair>[] {
  const columns: Column<Pair>[] = [
    { title, by: (one) => one.name, cell: (one) => cell(one.name) },
    { title: total ? "series" : "values", number: true, by: (one) => one.value, cell: (one) => countText(one.value) },
  ];
  return total
    ? [
        ...columns,
        {
          title: "share",
          number: true,
          by: (one) => one.value,
          cell: (one) => <Share value={one.value} total={total} />,
        },
      ]
    : columns;
}

const grownBy = (one: Metric) => (one.now ?? 0) - (one.yesterday ?? 0);
const growth: Column<Metric> = {
  title: "since yesterday",
  number: true,
  by: grownBy,
  cell: (one) =>
    one.yesterday === undefined
      ? "…"
      : grownBy(one) === 0
        ? "0"
        : (grownBy(one) > 0 ? "+" : "−") + countText(Math.abs(grownBy(one))),
};

function Everything() {
  const { data, error } = useLoaded(
    async (signal) => (await get<Statistics>("status/tsdb", { limit: ROWS }, signal)).data,
    [],
  );
  const counts = useLoaded(
    async (signal) => {
      if (!data) return null;
      const names = data.seriesCountByMetricName.map((one) => one.name);
      const [now, yesterday] = await Promise.all([
        countAt(names, present(), signal),
        countAt(names, present() - DAY, signal),
      ]);
      return { now, yesterday };
    },
    [data],
  ).data;
  const unused = useUnused();
  const [removing, setRemoving] = useState<string | null>(null);
  if (error) return <Problem error={error} what="Cannot get the statistics." />;
  if (!data) return null;
  const { headStats } = data;
  const total = headStats.numSeries;
  if (total === 0)
    return (
      <Empty title="The store is empty.">
        <p>
          <a href="#query">The query page</a> tells how to send samples.
        </p>
      </Empty>
    );

  const metrics = data.seriesCountByMetricName.map((one): Metric =>
    counts ? { ...one, now: counts.now.get(one.name) ?? 0, yesterday: counts.yesterday.get(one.name) ?? 0 } : one,
  );
  const remove: Column<Pair> = {
    title: "remove",
    cell: (one) => (
      <button type="button" aria-label={`Remove ${one.name}`} onClick={() => setRemoving(one.name)}>
        Remove …
      </button>
    ),
  };
  const columns: Column<Metric>[] = [
    ...shares("metric", total, metricLink),
    {
      title: "active now",
      number: true,
      by: (one) => one.now ?? 0,
      cell: (one) => (one.now === undefined ? "…" : countText(one.now)),
    },
    growth,
    lastQuery(unused),
    remove,
  ];
  const never =
    unused?.metrics.filter((one) => !one.lastQuery).map((one): Pair => ({ name: one.name, value: one.series })) ?? [];
  const bytes = new Map(data.memoryInBytesByLabelName.map((one) => [one.name, one.value]));
  const labels: Column<Pair>[] = [
    ...shares("label", 0, (name) =>
      labelLink(name === "__name__" ? '{__name__!=""}' : seriesText({ [name]: "" }).replace('=""}', '!=""}'))(name),
    ),
    {
      title: "size of the values",
      number: true,
      by: (one) => bytes.get(one.name) ?? 0,
      cell: (one) => bytesText(bytes.get(one.name)) || "–",
    },
  ];
  const pairLink = (name: string) => {
    const at = name.indexOf("=");
    const selector = seriesText({ [name.slice(0, at)]: name.slice(at + 1) });
    return (
      <a href={`#cardinality?${new URLSearchParams({ match: selector })}`}>
        <code>{name}</code>
      </a>
    );
  };
  return (
    <>
      <dl class="facts">
        <div class="fact">
          <dt>series in the last day</dt>
          <dd>{countText(total)}</dd>
        </div>
        <div class="fact">
          <dt>all samples</dt>
          <dd>{countText(headStats.numSamples)}</dd>
        </div>
        <div class="fact">
          <dt>label pairs</dt>
          <dd>{countText(headStats.numLabelPairs)}</dd>
        </div>
        <div class="fact">
          <dt>oldest sample</dt>
          <dd>{timeText(headStats.minTime / 1000).slice(0, 16)}</dd>
        </div>
      </dl>
      <section class="card">
        <h2>Metrics with the most series</h2>
        <Table label="Metrics with the most series" columns={columns} rows={metrics} sort={1} max={20} />
      </section>
      {never.length > 0 && (
        <section class="card">
          <h2>Unused metrics</h2>
          <p class="quiet">No query or rule has used them since {timeText(unused!.since).slice(0, 16)}.</p>
          <Table
            label="Unused metrics"
            columns={[...shares("metric", total, metricLink), remove]}
            rows={never}
            sort={1}
            max={10}
          />
        </section>
      )}
      <div class="columns">
        <section class="card">
          <h2>Labels with the most values</h2>
          <Table
            label="Labels with the most values"
            columns={labels}
            rows={data.labelValueCountByLabelName}
            sort={1}
            max={20}
          />
        </section>
        <section class="card">
          <h2>Label pairs with the most series</h2>
          <Table
            label="Label pairs with the most series"
            columns={shares("label and value", total, pairLink)}
            rows={data.seriesCountByLabelValuePair.filter((one) => !one.name.startsWith("__name__="))}
            sort={1}
            max={20}
          />
        </section>
      </div>
      {removing && <Removal name={removing} onClose={() => setRemoving(null)} />}
    </>
  );
}

/** The series of each tenant, for those who may read the store's own metrics. */
function Tenants() {
  const { tenant } = settings();
  const rows =
    useLoaded(async (signal) => {
      const [now, before] = await Promise.all(
        [present(), present() - DAY].map((time) =>
          look("sum by (tenant) (tide_ingester_tenant_series)", time, signal, OWN_TENANT),
        ),
      );
      const yesterday = new Map(rowsOf(before!, "tenant").map((one) => [one.name, one.value]));
      return rowsOf(now!, "tenant").map((one): Metric => ({
        ...one,
        now: one.value,
        yesterday: yesterday.get(one.name) ?? 0,
      }));
    }, []).data ?? [];
  if (rows.length === 0) return null;
  const total = rows.reduce((sum, one) => sum + one.value, 0);
  const show = (name: string) =>
    name === (tenant || "anonymous") ? (
      <b>{name}</b>
    ) : (
      <button
        type="button"
        class="plain link"
        title="Show the data of this tenant"
        onClick={() => changeSettings({ tenant: name })}
      >
        {name}
      </button>
    );
  return (
    <section class="card">
      <h2>Tenants</h2>
      <Table label="Tenants" columns={[...shares("tenant", total, show), growth]} rows={rows} sort={1} max={10} />
    </section>
  );
}

/** Returns what to add to Tidemark's configuration, so that it does not store a metric any more. */
export const dropRule = (name: string): string =>
  `write_relabel_configs:\n  - source_labels: [__name__]\n    regex: ${JSON.stringify(name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"))}\n    action: drop`;

function Removal({ name, onClose }: { name: string; onClose(): void }) {
  const base = new URL(".", location.href).href;
  const { tenant } = settings();
  return (
    <Dialog title={`Remove ${name}`} onClose={onClose}>
      <p>
        Stop storing it: add this to the configuration of Tidemark, in a cluster to that of each distributor, and reload
        it. It also works in <code>remote_write</code> of Prometheus.
      </p>
      <Copyable label="Rule that drops the metric" text={dropRule(name)} />
      <p>
        Delete what is stored. This cannot be undone. If Tidemark has users, add <code>-u NAME</code>.
      </p>
      <Copyable
        label="Command that deletes the samples"
        text={`curl${tenant && ` -H ${shellText(`X-Scope-OrgID: ${tenant}`)}`} ${base}api/v1/admin/tsdb/delete_series \\\n  --data-urlencode ${shellText(`match[]=${seriesText({ __name__: name })}`)}`}
      />
    </Dialog>
  );
}
