/* The metrics of a selector: which have grown and why, which are the largest, and which are unused. */
import { useState } from "preact/hooks";
import { useRestricted } from "../access";
import { countText, percentText, plural, timeText } from "../format";
import { useFresh, useLoaded } from "../loading";
import { matcherText } from "../matchers";
import { Problem, Table, type Column } from "../parts";
import { present } from "../place";
import {
  DAY,
  growing,
  grownBy,
  narrowed,
  ofMetric,
  scopeOf,
  totalOf,
  UNUSED_DAYS,
  type Count,
  type Part,
} from "./advice";
import { loadUses, seriesBy, valuesByLabel, type Comparison } from "./api";
import {
  CodeLink,
  countColumn,
  growthColumns,
  growthText,
  longNameColumn,
  metricLink,
  shareColumn,
  usageHref,
} from "./columns";
import { OwnerLink } from "./owners";
import { Reduce } from "./reduce";

/** Each of these metrics costs some queries over all of its series. */
const GROWING_MAX = 5;
/** Less growth than this share of all series is the usual coming and going of pods. */
const GROWTH_MIN = 0.001;
/** Limits the length of the rule that drops unused metrics. */
const DROPPED_MAX = 50;

export interface MetricsProps {
  match: string;
  when: Comparison;
  metrics: Count[];
}

/** Returns a column with a button for each metric, and the dialog that it opens. `selectorOf` can narrow the series of a row. A selector that
 * no rule can express has no buttons. Neither has a user with selectors: the rule would also drop the series that they cannot see. */
function useReduce(match: string, selectorOf: (row: Count) => string = () => match) {
  const [part, setPart] = useState<Part>();
  const isPossible = !useRestricted() && scopeOf(match) !== null;
  const open = (names: string[], selector: string) => setPart({ names, scope: scopeOf(selector)! });
  const column: Column<Count> = {
    title: "what to do",
    number: true,
    cell: (row) => (
      <button
        type="button"
        class="plain link"
        aria-label={`Reduce ${row.name}`}
        onClick={() => open([row.name], selectorOf(row))}
      >
        Reduce …
      </button>
    ),
  };
  const dialog = part && <Reduce part={part} onClose={() => setPart(undefined)} />;
  return { isPossible, open, columns: isPossible ? [column] : [], dialog };
}

/** What is behind the growth of a metric. */
interface Cause {
  /** Those whose series of the metric have grown, the fastest first. */
  owners: Count[];
  /** The series of the first owner, and the label that has gained the most values among them. */
  selector: string;
  label?: Count;
}

/** Looks for the label only in the series of the owner. Among those of all owners, its new values may have existed before. */
async function loadCause(
  metric: string,
  when: Comparison,
  ownerLabel: string | undefined,
  signal: AbortSignal,
): Promise<Cause> {
  const owners = ownerLabel ? growing(await seriesBy(ownerLabel, metric, when, signal)) : [];
  const selector =
    owners.length > 0
      ? narrowed(metric, matcherText({ name: ownerLabel!, operator: "=", value: owners[0].name }))
      : metric;
  return { owners, selector, label: growing(await valuesByLabel(selector, when, signal))[0] };
}

const GrowingOwner = ({ label, owners }: { label: string; owners: Count[] }) =>
  owners.length === 0 ? null : (
    <>
      <OwnerLink label={label} name={owners[0].name} />{" "}
      <span class="quiet">
        {growthText(owners[0])}
        {owners.length > 1 && `, and ${countText(owners.length - 1)} more`}
      </span>
    </>
  );

const GrowingLabel = ({ cause: { selector, label }, time }: { cause: Cause; time: number }) =>
  label ? (
    <>
      <CodeLink href={usageHref(selector, time, label.name)}>{label.name}</CodeLink>{" "}
      <span class="quiet">
        from {countText(label.before!)} to {plural(label.now, "value")}
      </span>
    </>
  ) : (
    <span class="quiet">none has more values</span>
  );

/** With `ownerLabel`, it also says whose series these are. */
export function Growth({ match, when, metrics, ownerLabel }: MetricsProps & { ownerLabel?: string }) {
  const least = GROWTH_MIN * totalOf(metrics).now;
  const rows = growing(metrics)
    .filter((one) => grownBy(one) >= least)
    .slice(0, GROWING_MAX);
  const { data: causes, error } = useFresh(
    (signal) => Promise.all(rows.map(({ name }) => loadCause(ofMetric(match, name), when, ownerLabel, signal))),
    [ownerLabel],
  );
  const causeOf = (row: Count) => causes?.[rows.indexOf(row)];
  /* What one owner has added is no reason to drop the metric for all. */
  const reduce = useReduce(match, (row) => causeOf(row)?.selector ?? match);
  if (rows.length === 0) return null;
  const owner: Column<Count> = {
    title: `${ownerLabel} behind it`,
    cell: (row) => <GrowingOwner label={ownerLabel!} owners={causeOf(row)?.owners ?? []} />,
  };
  const columns: Column<Count>[] = [
    { title: "metric", cell: ({ name }) => <span class="long-name">{metricLink(name)}</span> },
    { title: "more series", number: true, cell: growthText },
    ...(ownerLabel ? [owner] : []),
    {
      title: "label behind it",
      cell: (row) => (causes ? <GrowingLabel cause={causeOf(row)!} time={when.time} /> : !error && "…"),
    },
    ...(causes || error ? reduce.columns : []),
  ];
  return (
    <section class="card">
      <h2>
        Growth <span class="quiet">{when.earlier?.text}</span>
      </h2>
      <Problem error={error} what="Cannot find the labels behind it." />
      <Table label="Growth" columns={columns} rows={rows} />
      {reduce.dialog}
    </section>
  );
}

/** `inLastDay` has the series of the largest metrics including those that have ended, which shows churn. */
export function Metrics({ match, when, metrics, inLastDay }: MetricsProps & { inLastDay?: Map<string, number> }) {
  const { data: uses, error } = useLoaded(loadUses, []);
  const reduce = useReduce(match);
  const total = totalOf(metrics).now;
  const unused = metrics.filter((one) => one.now > 0 && uses?.of(one.name).isUnused);
  const dropped = unused.slice(0, DROPPED_MAX).map((one) => one.name);
  const first = [longNameColumn("metric", metricLink), countColumn("active series"), shareColumn(total)];
  const ofDay: Column<Count> = {
    title: "in the last day",
    number: true,
    by: (one) => inLastDay!.get(one.name) ?? NaN,
    cell: (one) => (inLastDay!.has(one.name) ? countText(inLastDay!.get(one.name)!) : "–"),
  };
  const lastQuery = (one: Count) => uses!.of(one.name).text;
  const last = [...(uses ? [{ title: "last query", by: lastQuery, cell: lastQuery }] : []), ...reduce.columns];
  const columns = [...first, ...growthColumns(when.earlier?.text), ...(inLastDay ? [ofDay] : []), ...last];
  return (
    <>
      <section class="card">
        <h2>Metrics with the most series</h2>
        <Table label="Metrics with the most series" columns={columns} rows={metrics} sort={1} max={10} />
      </section>
      <Problem error={error} what="Cannot tell which metrics are unused." />
      {unused.length > 0 && (
        <section class="card">
          <h2>Unused metrics</h2>
          <p>
            No query or rule in Tidemark uses {plural(unused.length, "metric")} with {countText(totalOf(unused).now)}{" "}
            series, which is <b>{percentText(totalOf(unused).now / total)}</b> of all. Browsing does not count as use,
            nor does a selector that names no metric. The queries and rules of a Prometheus that stays are not known.{" "}
            {reduce.isPossible && unused.length > 1 && (
              <button type="button" onClick={() => reduce.open(dropped, match)}>
                Reduce {dropped.length < unused.length ? `the ${dropped.length} largest` : "all of them"} …
              </button>
            )}
          </p>
          {uses!.since > present() - UNUSED_DAYS * DAY && (
            <p class="note">
              Queries are known only since {timeText(uses!.since).slice(0, 16)}, so rare ones may be missing.
            </p>
          )}
          <Table label="Unused metrics" columns={[...first, ...last]} rows={unused} sort={1} max={10} />
        </section>
      )}
      {reduce.dialog}
    </>
  );
}
