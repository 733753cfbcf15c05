/* The Logs page. Its address has `search` or a `query` in LogQL, `direction`, `live`, `view`, `wrap`, `column`, and `context` with `stream` and `line`. */
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { NewRuleButton } from "../alerts/button";
import { withWarnings, type Series } from "../api";
import { laterEditor, PlainField, QueryField } from "../field";
import { bytesText, plural, seriesText } from "../format";
import { logsHref, parseTraceId } from "../links";
import { ageClass, useFresh } from "../loading";
import { Choice, Empty, LoadView, Notes, Problem, Stages } from "../parts";
import { change, type Place } from "../place";
import type { Period } from "../range";
import { GraphResult } from "../results";
import { chooseStep, gridOf } from "../series";
import { useTime } from "../time";
import { ALL_STREAMS, boundParams, loki, querySeries, traceLines } from "../loki/api";
import { Context } from "./context";
import { usePages, useTail } from "./feed";
import { isLogQuery, stagesOf } from "./logql";
import { Results } from "./results";
import { isTraceId, queryOf } from "./search";
import "./page.css";

const PAGE = 200;
const POINTS = 400;
const SERVICES_MAX = 300;
const ERRORS_MAX = 8;
const ERRORS = 'detected_level=~"error|critical|fatal"';

const LANGUAGES = [
  ["search", "Search"],
  ["logql", "LogQL"],
] as const;

const Editor = laterEditor(() => import("./editor"));

/** The services with the most errors. Counting them reads lines, so the list of all services does not wait for it. */
function MostErrors({ period }: { period: Period }) {
  const count = `count_over_time(${ALL_STREAMS} | ${ERRORS} [${period.end - period.start}s])`;
  const query = `topk(${ERRORS_MAX}, sum by (service_name) (${count}))`;
  const { data, error, state } = useFresh(
    (signal) => querySeries("query", { query, time: period.end }, signal),
    [],
    period,
  );
  const services = data
    ?.map(({ metric, value }) => ({ name: metric.service_name, lines: Number(value![1]) }))
    .sort((a, b) => b.lines - a.lines);
  return (
    <section class={`card ${ageClass({ state })}`}>
      <h2>Services with the most errors</h2>
      <p class="links">
        {services?.map(({ name, lines }) => (
          <span key={name}>
            <a href={logsHref(`${seriesText({ service_name: name })} | ${ERRORS}`)}>{name}</a>{" "}
            <span class="quiet">{plural(lines, "line")}</span>
          </span>
        ))}
        {!services?.length && (
          <span class="quiet none">
            {error ? `Not known: ${(error as Error).message}` : services ? "None in this range." : "…"}
          </span>
        )}
      </p>
    </section>
  );
}

/** Without a query: the services that have logs. */
function Start({ period }: { period: Period }) {
  const loaded = useFresh(
    async (signal) => {
      const { result } = await loki<{ result: Series[] }>(
        "index/volume",
        { query: ALL_STREAMS, ...boundParams(period), limit: SERVICES_MAX },
        signal,
      );
      return result
        .map(({ metric, value }) => ({ name: metric.service_name, bytes: Number(value![1]) }))
        .sort((a, b) => b.bytes - a.bytes);
    },
    [],
    period,
  );
  return (
    <LoadView of={loaded} what="Cannot list the services.">
      <Services data={loaded.data ?? []} period={period} />
    </LoadView>
  );
}

function Services({ data, period }: { data: { name: string; bytes: number }[]; period: Period }) {
  if (data.length === 0) {
    return (
      <Empty title="There are no logs in this range.">
        <p>
          Send them to <code>/loki/api/v1/push</code> or <code>/otlp/v1/logs</code>;{" "}
          <code>docs/how-to/sending-logs.md</code> has examples.
        </p>
      </Empty>
    );
  }
  return (
    <>
      <MostErrors period={period} />
      <section class="card">
        <h2>
          Services with logs {data.length >= SERVICES_MAX && <span class="quiet">the {SERVICES_MAX} largest</span>}
        </h2>
        <p class="links">
          <a href={logsHref(ALL_STREAMS)}>All lines</a>
          <a href={logsHref(`${ALL_STREAMS} | ${ERRORS}`)}>All errors</a>
        </p>
        <ul class="log-services">
          {data.map(({ name, bytes }) => (
            <li key={name}>
              <a
                class="log-value"
                href={logsHref(seriesText({ service_name: name }))}
                style={{ "--share": `${(100 * bytes) / data[0].bytes}%` }}
              >
                {name}
              </a>
              <span class="quiet">{bytesText(bytes)}</span>
            </li>
          ))}
        </ul>
      </section>
    </>
  );
}

/** Replaces the parameters `trace` and `span` of a link by the query that finds their lines. */
function TraceLink({ place, period }: { place: Place; period: Period }) {
  const traces = place.params.getAll("trace").flatMap((id) => parseTraceId(id) ?? []);
  const span = place.params.get("span") ?? undefined;
  const { data, error } = useFresh((signal) => traceLines(traces, span, period, 1, signal), [traces.join(), span]);
  useEffect(
    () => data && change(place, { query: data.query, trace: null, span: null, direction: "forward" }, true),
    [data],
  );
  return error ? (
    <Problem error={error} />
  ) : (
    <p class="quiet" aria-busy="true">
      Searching …
    </p>
  );
}

export function LogsPage({ place }: { place: Place }) {
  const { params } = place;
  const time = useTime(place);
  const { period } = time;
  /* A filter that is clicked turns a search into its query, which then counts. */
  const search = params.has("query") ? "" : (params.get("search") ?? "");
  const query = params.get("query") ?? queryOf(search);
  const ran = params.has("query") ? "logql" : "search";
  const [language, setLanguage] = useState<"search" | "logql">(ran);
  useLayoutEffect(() => setLanguage(ran), [ran, query]);
  const hasLines = isLogQuery(query);
  const live = hasLines && params.get("live") === "1";
  const direction = params.get("direction") === "forward" ? "forward" : "backward";
  const pages = usePages(hasLines && !live ? query : "", period, direction, PAGE);
  const tail = useTail(live ? query : "", period);
  const graph = useFresh(
    async (signal) => {
      if (!query || hasLines) return null;
      const step = chooseStep(period.end - period.start, POINTS);
      const { data, warnings } = await withWarnings((warn) =>
        querySeries("query_range", { query, ...period, step }, signal, warn),
      );
      return { warnings, result: { series: data, times: gridOf(period.start, period.end, step) } };
    },
    [query],
    period,
  );
  const feed = live ? tail : pages;
  const error = graph.error ?? (live || !feed.entries ? feed.error : undefined);
  const context = params.get("context") ?? "";

  const run = (typed: string) => {
    const none = { query: null, search: null, trace: null, span: null };
    if (isTraceId(typed)) change(place, { ...none, trace: typed });
    else if (language !== ran || typed !== (search || query))
      change(place, { ...none, [language === "logql" ? "query" : "search"]: typed });
    time.reload();
  };
  /* A search that has run is translated. Any other text stays as it is. */
  const choose = (chosen: typeof language, typed: string) =>
    chosen === "logql" && search && typed === search ? change(place, { query, search: null }) : setLanguage(chosen);
  const toggleLive = () => {
    change(place, { live: live ? null : 1, end: null, refresh: null });
    time.reload();
  };
  return (
    <>
      {time.bar}
      <section class="card" aria-label="Query">
        <QueryField
          Editor={language === "logql" ? Editor : PlainField}
          query={search || query}
          name="Logs"
          label={language === "logql" ? "Query in LogQL" : "Search lines"}
          before={(typed) => (
            <Choice
              label="Language"
              value={language}
              options={LANGUAGES}
              onChange={(chosen) => choose(chosen, typed)}
            />
          )}
          error={error}
          onRun={run}
          hint={
            language === "logql"
              ? '{service_name="shop"} |= "timeout"'
              : 'Words, "a phrase", field:value, or a trace id'
          }
        >
          <button
            type="button"
            aria-pressed={live}
            disabled={!hasLines}
            title="Show lines as they arrive"
            onClick={toggleLive}
          >
            Live
          </button>
          {query && !error && (
            <NewRuleButton
              isLogQL
              query={hasLines ? `sum by (service_name) (count_over_time(${query} [5m]))` : query}
            />
          )}
        </QueryField>
        {hasLines && !search && !error && (
          <Stages stages={stagesOf(query)} onChange={(without) => change(place, { query: without, search: null })} />
        )}
        <Problem error={error} what={live ? "The live tail has ended. Run starts it again." : undefined} />
        <Notes texts={graph.data?.warnings} />
        {graph.data && (
          <div class={ageClass(graph)}>
            <GraphResult {...graph.data.result} style="lines" expr={query} exemplars={[]} onZoom={time.zoom} />
          </div>
        )}
      </section>
      {hasLines && <Results place={place} query={query} time={time} direction={direction} live={live} feed={feed} />}
      {!query && (params.has("trace") ? <TraceLink place={place} period={period} /> : <Start period={period} />)}
      {/^\d{11,19}$/.test(context) && (
        <Context
          key={`${context} ${params.get("line")}`}
          stream={params.get("stream") ?? ""}
          time={BigInt(context)}
          line={params.get("line")}
          onClose={() => change(place, { context: null, stream: null, line: null }, true)}
        />
      )}
    </>
  );
}
