/* The Usage page: who has which series, what has grown, and how to spend less. Its address has `by`, or `match`, `time` and `label`. */
import { useState } from "preact/hooks";
import { browse, get } from "../api";
import { bytesText, countText, parseTime, seriesText, timeText } from "../format";
import { useLoaded } from "../loading";
import { Empty, LoadView, Problem, Table, type Column } from "../parts";
import { change, go, present, type Place } from "../place";
import type { Pair, Statistics } from "../start";
import { compared, EVERYTHING, isSelector, narrowed, scopeOf, selectorOf, totalOf, type Count } from "./advice";
import { labelNames, loadAttribution, loadMetrics, numbersBy, valuesByLabel, type Comparison } from "./api";
import {
  CodeLink,
  countColumn,
  Fact,
  growthColumns,
  growthText,
  longNameColumn,
  nameColumn,
  shareColumn,
  usageHref,
} from "./columns";
import { Growth, Metrics } from "./metrics";
import { OwnerFacts, Owners, SeriesByLabel, Tenants } from "./owners";
import { matcherText } from "../matchers";

const ROWS = 50;
const VALUES_MAX = 1000;
/** If the configuration names no label for owners, the first of these that exists is shown. */
const OWNER_LABELS = ["team", "namespace", "kubernetes_namespace", "service_namespace", "job"];

export function UsagePage({ place }: { place: Place }) {
  const match = place.params.get("match") ?? "";
  const time = parseTime(place.params.get("time") ?? "", true);
  return (
    <div key={`${match} ${time}`}>
      <Filter match={match} time={time} />
      {!isSelector(match) ? (
        <Problem error={'Enter one selector, such as x{team!="a"}. The Query page takes other expressions.'} />
      ) : match || time ? (
        <Selected match={match || EVERYTHING} time={time} label={place.params.get("label")} />
      ) : (
        <>
          <Everything place={place} />
          <Tenants />
        </>
      )}
    </div>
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
    go(`#usage?${params}`);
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
      {(match || time) && <a href="#usage">All series</a>}
    </form>
  );
}

/** The series that a selector has at a time, or else now. */
function Selected({ match, time, label }: { match: string; time: number | null; label: string | null }) {
  const { data, error } = useLoaded((signal) => loadMetrics(match, time ?? present(), signal), []);
  const total = totalOf(data?.metrics ?? []);
  const scope = Object.entries(scopeOf(match) ?? {});
  const isOwner = scope.length === 1 && !time && match === selectorOf(Object.fromEntries(scope));
  return (
    <>
      {isOwner && <OwnerFacts label={scope[0][0]} name={scope[0][1]} />}
      <Problem error={error} what="Cannot count the series." />
      {data && total.now === 0 && (
        <Empty title="No series have samples at this time.">
          <p>Change the selector or the time.</p>
        </Empty>
      )}
      {data && total.now > 0 && (
        <>
          <p>
            {countText(total.now)} series had samples in the five minutes before {timeText(data.when.time)}
            {data.when.earlier && `: ${growthText(total)} ${data.when.earlier.text}`}.
          </p>
          {label && <Values key={label} match={match} time={time} label={label} total={total.now} />}
          <Growth match={match} {...data} />
          <Metrics match={match} {...data} />
          <Labels match={match} when={data.when} time={time} />
        </>
      )}
    </>
  );
}

function Labels({ match, when, time }: { match: string; when: Comparison; time: number | null }) {
  const { data, error } = useLoaded((signal) => valuesByLabel(match, when, signal), []);
  if (!data) return <Problem error={error} what="Cannot count the labels." />;
  const columns = [
    nameColumn("label", (name) => <CodeLink href={usageHref(match, time, name)}>{name}</CodeLink>),
    countColumn("values"),
    ...growthColumns(when.earlier?.text),
  ];
  return (
    <section class="card">
      <h2>Labels with the most values</h2>
      <Table label="Labels with the most values" columns={columns} rows={data} sort={1} max={20} />
    </section>
  );
}

/** The values of a label that have the most series. */
function Values({ match, time, label, total }: { match: string; time: number | null; label: string; total: number }) {
  const query = `topk(${VALUES_MAX}, count by (${JSON.stringify(label)}) (${match}))`;
  const { data, error } = useLoaded(
    async (signal) => compared(numbersBy(label, await browse(query, time ?? present(), signal))),
    [],
  );
  if (!data) return <Problem error={error} />;
  const link = (value: string) => (
    <CodeLink href={usageHref(narrowed(match, matcherText({ name: label, operator: "=", value })), time)}>
      {value || "without this label"}
    </CodeLink>
  );
  const columns = [longNameColumn("value", link), countColumn("series"), shareColumn(total)];
  return (
    <section class="card">
      <h2>
        Values of <code>{label}</code>
      </h2>
      <Table label="Values" columns={columns} rows={data} sort={1} max={10} />
    </section>
  );
}

const numbersOf = (pairs: Pair[]) => new Map(pairs.map((one) => [one.name, one.value]));

/** Each part is loaded by itself. In a very large store the queries over all series may exceed a limit, and the statistics still answer. */
function Everything({ place }: { place: Place }) {
  const statistics = useLoaded(
    async (signal) => (await get<Statistics>("status/tsdb", { limit: ROWS }, signal)).data,
    [],
  );
  const active = useLoaded((signal) => loadMetrics(EVERYTHING, present(), signal), []);
  const attribution = useLoaded((signal) => loadAttribution(undefined, signal), []);
  const labels = useLoaded((signal) => labelNames("", present(), signal), []).data ?? [];
  if (!statistics.data) return <LoadView of={statistics} what="Cannot get the statistics." />;
  const { headStats, seriesCountByMetricName } = statistics.data;
  if (headStats.numSeries === 0 && !attribution.data?.owners.length)
    return (
      <Empty title="There are no series.">
        <p>
          <a href="#query">The query page</a> tells how to send samples.
        </p>
      </Empty>
    );

  const when = active.data?.when ?? { time: present() };
  const total = active.data && totalOf(active.data.metrics);
  const inLastDay = numbersOf(seriesCountByMetricName);
  /* A metric whose series have all ended still has its row. */
  const counted = new Set(active.data?.metrics.map((one) => one.name));
  const ended = [...inLastDay.keys()]
    .filter((name) => !counted.has(name))
    .map((name) => ({ name, now: 0, before: when.earlier && 0 }));
  const isAttributed = attribution.data !== null && !attribution.error;
  const ownerLabel = isAttributed
    ? attribution.data?.label
    : (place.params.get("by") ?? OWNER_LABELS.find((name) => labels.includes(name)) ?? labels[0]);
  return (
    <>
      <dl class="facts">
        {total && <Fact name="active series">{countText(total.now)}</Fact>}
        {total && when.earlier && <Fact name={when.earlier.text}>{growthText(total)}</Fact>}
        <Fact name="series in the last day">{countText(headStats.numSeries)}</Fact>
        <Fact name="label pairs">{countText(headStats.numLabelPairs)}</Fact>
        {/* Users with selectors get no figures about samples. */}
        {headStats.numSamples > 0 && (
          <>
            <Fact name="all samples">{countText(headStats.numSamples)}</Fact>
            <Fact name="oldest sample">{timeText(headStats.minTime / 1000).slice(0, 16)}</Fact>
          </>
        )}
      </dl>
      <Problem error={active.error} what="Cannot count the active series." />
      <Problem error={attribution.error} what="Cannot get the owners." />
      {active.data && <Growth match={EVERYTHING} {...active.data} ownerLabel={ownerLabel} />}
      {attribution.data && <Owners attribution={attribution.data} />}
      {active.data && !isAttributed && ownerLabel && (
        <SeriesByLabel label={ownerLabel} labels={labels} when={when} onChange={(by) => change(place, { by })} />
      )}
      {active.data && (
        <Metrics match={EVERYTHING} when={when} metrics={[...active.data.metrics, ...ended]} inLastDay={inLastDay} />
      )}
      <Largest statistics={statistics.data} withMetrics={Boolean(active.error)} />
    </>
  );
}

/** The labels and the pairs with the most series in the last day. The metrics are among the pairs if no other table has them. */
function Largest({ statistics, withMetrics }: { statistics: Statistics; withMetrics: boolean }) {
  const bytes = numbersOf(statistics.memoryInBytesByLabelName);
  const labelLink = (name: string) => (
    <CodeLink href={usageHref(`{${matcherText({ name, operator: "!=", value: "" })}}`, null, name)}>{name}</CodeLink>
  );
  const labels: Column<Count>[] = [
    nameColumn("label", labelLink),
    countColumn("values"),
    {
      title: "size of the values",
      number: true,
      by: (one) => bytes.get(one.name) ?? 0,
      cell: (one) => bytesText(bytes.get(one.name)) || "–",
    },
  ];
  const pairLink = (pair: string) => {
    const at = pair.indexOf("=");
    return <CodeLink href={usageHref(seriesText({ [pair.slice(0, at)]: pair.slice(at + 1) }))}>{pair}</CodeLink>;
  };
  const pairs = statistics.seriesCountByLabelValuePair.filter(
    (one) => withMetrics || !one.name.startsWith("__name__="),
  );
  return (
    <div class="columns">
      <section class="card">
        <h2>Labels with the most values</h2>
        <Table
          label="Labels with the most values"
          columns={labels}
          rows={compared(numbersOf(statistics.labelValueCountByLabelName))}
          sort={1}
          max={10}
        />
      </section>
      <section class="card">
        <h2>Label pairs with the most series</h2>
        <Table
          label="Label pairs with the most series"
          columns={[
            longNameColumn("label and value", pairLink),
            countColumn("series"),
            shareColumn(statistics.headStats.numSeries),
          ]}
          rows={compared(numbersOf(pairs))}
          sort={1}
          max={10}
        />
      </section>
    </div>
  );
}
