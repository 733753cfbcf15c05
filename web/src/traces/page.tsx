/* The Traces page. The address of a search has `query` and `limit`; that of a trace has `id`. */
import { useMemo } from "preact/hooks";
import { withWarnings } from "../api";
import { laterEditor, QueryField } from "../field";
import { plural } from "../format";
import { parseTraceId, traceHref, traceLogsHref } from "../links";
import { ageClass, useFresh } from "../loading";
import { Empty, Notes, Problem } from "../parts";
import { change, go, type Place } from "../place";
import { between, keepRange, latestRange, rangeIn, type Period } from "../range";
import { GraphResult } from "../results";
import { chooseStep, gridOf } from "../series";
import { useTime } from "../time";
import { queryMetrics, search, type Found } from "./api";
import { Durations } from "./durations";
import { Form } from "./form";
import { Scatter } from "./scatter";
import { TraceTable } from "./table";
import { conditionsOf, isMetricsQuery } from "./traceql";
import { TraceView } from "./view";
import "./page.css";

const LIMITS = [20, 100, 500, 2000];
const POINTS = 200;
const LINKED_MAX = 100; /* The traces whose ids are in the link to their lines. */
const MARGIN_SECONDS = 60; /* Lines are written a little before or after their spans, and clocks differ. */

const Editor = laterEditor(() => import("./editor"));

interface ResultsProps {
  place: Place;
  /** One more than `limit` shows that there are more. */
  traces: Found[];
  limit: number;
  period: Period;
  onZoom(from: number, to: number): void;
}

function Results({ place, traces: found, limit, period, onZoom }: ResultsProps) {
  const traces = useMemo(() => found.slice(0, limit), [found]);
  const toSpan = Boolean(place.params.get("query"));
  if (traces.length === 0) {
    return (
      <Empty title="No traces match.">
        <p>
          Remove a condition, or choose a longer range. Spans are sent to <code>/v1/traces</code>;{" "}
          <code>docs/how-to/sending-traces.md</code> has examples.
        </p>
      </Empty>
    );
  }
  const isCut = found.length > limit;
  const startOf = (some: Found[]) => Math.min(...some.map((one) => one.start));
  const endOf = (some: Found[]) => Math.max(...some.map((one) => one.start + one.duration));
  const linked = traces.slice(0, LINKED_MAX);
  return (
    <section class="card" aria-label="Results">
      <div class="links">
        <b role="status">
          {isCut && "The newest "}
          {plural(traces.length, "trace")}
        </b>
        <a
          href={traceLogsHref(
            linked.map((one) => one.id),
            between(startOf(linked) - MARGIN_SECONDS, endOf(linked) + MARGIN_SECONDS),
          )}
        >
          Logs of {linked.length < traces.length ? `the newest ${LINKED_MAX}` : "these traces"}
        </a>
        <label class="state">
          Limit{" "}
          <select value={limit} onChange={(event) => change(place, { limit: event.currentTarget.value })}>
            {[...new Set([...LIMITS, limit])].map((one) => (
              <option key={one} value={one}>
                {one}
              </option>
            ))}
          </select>
        </label>
      </div>
      {/* The newest traces of a busy system would all be at the right edge of the range. */}
      <Scatter
        toSpan={toSpan}
        traces={traces}
        period={isCut ? { start: Math.floor(startOf(traces)), end: Math.ceil(endOf(traces)) } : period}
        onZoom={onZoom}
      />
      <TraceTable traces={traces} toSpan={toSpan} max={100} />
    </section>
  );
}

function Search({ place }: { place: Place }) {
  const { period, bar, zoom, reload } = useTime(place);
  const query = place.params.get("query") ?? "";
  const limit = Number(place.params.get("limit")) || LIMITS[1];
  const conditions = conditionsOf(query);
  const {
    data: answer,
    error,
    state,
  } = useFresh(
    (signal) =>
      withWarnings(async (warn) => {
        if (!isMetricsQuery(query))
          return { period, traces: await search(query || "{}", period, limit + 1, signal, warn) };
        const step = chooseStep(period.end - period.start, POINTS);
        const [start, end] = [Math.floor(period.start / step) * step, Math.ceil(period.end / step) * step];
        return {
          period,
          graph: {
            series: await queryMetrics(query, { start, end }, step, signal, warn),
            times: gridOf(start, end, step),
          },
        };
      }),
    [query, limit],
    period,
  );
  const data = answer?.data;
  const run = (typed: string) => {
    const id = parseTraceId(typed);
    if (id) return go(traceHref(id));
    if (typed !== query) change(place, { query: typed });
    reload();
  };
  return (
    <>
      {bar}
      <section class="card" aria-label="Search">
        <QueryField
          Editor={Editor}
          query={query}
          label="Query in TraceQL, or a trace id"
          error={error}
          onRun={run}
          hint="A trace id, or TraceQL: { status = error && duration > 1s }"
        />
        {conditions && <Form conditions={conditions} period={period} onChange={run} />}
        <Problem error={error} />
        <Notes texts={answer?.warnings} />
        {data?.graph && (
          <div class={ageClass({ state })}>
            <GraphResult {...data.graph} style="lines" expr={query} exemplars={[]} onZoom={zoom} />
          </div>
        )}
      </section>
      {!data && !error && (
        <p class="quiet" aria-busy="true">
          Searching …
        </p>
      )}
      <div class={ageClass({ state })}>
        {Boolean(data?.traces?.length) && <Durations key={query} query={query} period={data!.period} onZoom={zoom} />}
        {data?.traces && (
          <Results place={place} traces={data.traces} limit={limit} period={data.period} onZoom={zoom} />
        )}
      </div>
    </>
  );
}

export function TracesPage({ place }: { place: Place }) {
  const id = place.params.get("id");
  keepRange(rangeIn(place.params) ?? latestRange()); /* A trace needs no range, but passes it on. */
  return id ? <TraceView key={id} place={place} id={parseTraceId(id) ?? id} /> : <Search place={place} />;
}
