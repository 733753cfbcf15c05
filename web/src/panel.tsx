/* One query with its result. */
import { useMemo, useRef, useState } from "preact/hooks";
import { useRight } from "./access";
import { NewRuleButton } from "./alerts/button";
import { ApiError, post, type Result, type Series } from "./api";
import { csvOf, download } from "./export";
import { laterEditor, placeOf, type EditorProps } from "./field";
import { plural, spanText } from "./format";
import { ageClass, useFresh } from "./loading";
import { Choice, later, Problem } from "./parts";
import type { Panel as PanelState, Style, View } from "./place";
import { GraphResult, TableResult, type Exemplar } from "./results";
import { gridOf } from "./series";
import { remembered, toggleFavourite, useSettings } from "./settings";

const VIEWS = [
  ["graph", "Graph"],
  ["table", "Table"],
  ["plan", "Explain"],
] as const;
const STYLES = [
  ["lines", "Lines"],
  ["stacked", "Stacked"],
  ["heatmap", "Heatmap"],
] as const;

export interface Moment {
  end: number;
  range: number;
  step: number;
}

interface PanelProps {
  panel: PanelState;
  draft: string;
  number: number;
  moment: Moment;
  onDraft(text: string): void;
  onRun(): void;
  onChange(change: Partial<PanelState>): void;
  onRemove?: () => void;
  onLines(lines: PanelState["lines"]): void;
  onHistory(): void;
  onZoom(from: number, to: number): void;
}

interface Reply {
  view: View;
  result: Result;
  exemplars: Exemplar[];
  notes: string[];
  seconds: number;
  times: number[];
}

async function load(panel: PanelState, { end, range, step }: Moment, signal: AbortSignal): Promise<Reply | null> {
  if (!panel.expr || panel.view === "plan") return null;
  const begun = performance.now();
  const start = end - range;
  const asked = { query: panel.expr, start, end };
  const [answer, exemplars] = await Promise.all([
    panel.view === "graph"
      ? post<Result>("query_range", { ...asked, step }, signal)
      : post<Result>("query", { query: panel.expr, time: end }, signal),
    panel.exemplars && panel.view === "graph"
      ? post<{ exemplars: Exemplar[] }[]>("query_exemplars", asked, signal)
      : null,
  ]);
  return {
    view: panel.view,
    result: answer.data,
    exemplars: exemplars?.data.flatMap((one) => one.exemplars) ?? [],
    notes: [...answer.warnings, ...answer.infos],
    seconds: (performance.now() - begun) / 1000,
    times: gridOf(start, end, step),
  };
}

const isSeries = (result: Result): result is Result & { result: Series[] } =>
  result.resultType === "vector" || result.resultType === "matrix";

function Shown({
  data,
  panel,
  series,
  onLines,
  onZoom,
}: {
  data: Reply;
  panel: PanelState;
  series: Series[];
  onLines: PanelProps["onLines"];
  onZoom(from: number, to: number): void;
}) {
  if (data.view === "table") return <TableResult result={data.result} expr={panel.expr} />;
  return (
    <GraphResult
      series={series}
      times={data.times}
      style={panel.style}
      expr={panel.expr}
      isPromQL
      choice={panel.lines}
      onChoice={onLines}
      exemplars={data.exemplars}
      onZoom={onZoom}
    />
  );
}

const Editor = laterEditor(() => import("./editor"));
const Tree = later<{ expr: string; moment: Moment }>(() => import("./tree"));

const AddToDashboard = later(() => import("./dashboards/add"));

export function Panel(props: PanelProps) {
  const { panel, draft, moment } = props;
  const settings = useSettings();
  const mayAdd = useRight("dashboards");
  const [adding, setAdding] = useState(false);
  const loaded = useFresh((signal) => load(panel, moment, signal), [panel.expr, panel.view, panel.exemplars], moment);
  const { data, error } = loaded;
  /* The graph of the time before stays until the next one is there, but has no status and no exports. */
  const current = loaded.state === "current" ? data : null;
  const problem = useMemo(() => (error ? placeOf(error, panel.expr) : null), [error]);
  const series = useMemo(() => (data && isSeries(data.result) ? data.result.result : []), [data]);
  const caret = useRef<EditorProps["caret"]["current"]>(
    props.number === 1 ? { anchor: panel.expr.length, head: panel.expr.length } : null,
  );
  const latest = useRef(props);
  latest.current = props;
  /* Typing in the query does not render the result again. */
  const shown = useMemo(
    () =>
      data && (
        <Shown
          data={data}
          panel={panel}
          series={series}
          onLines={(lines) => latest.current.onLines(lines)}
          onZoom={(from, to) => latest.current.onZoom(from, to)}
        />
      ),
    [data, panel.style, JSON.stringify(panel.lines), settings],
  );
  const favourite = remembered().some((query) => query.expr === draft && query.favourite);
  const file = (kind: string) =>
    `tidemark-${new Date(moment.end * 1000).toISOString().slice(0, 19).replaceAll(":", "")}.${kind}`;
  return (
    <section class="panel" aria-label={`Query ${props.number}`}>
      <div class="ask">
        <Editor
          value={draft}
          label={`Query ${props.number} in PromQL`}
          hint="A metric or an expression, for example: sum by (job) (up)"
          problem={draft === panel.expr ? problem : null}
          caret={caret}
          onChange={props.onDraft}
          onRun={props.onRun}
        />
        <div class="buttons">
          <button type="button" class="run" onClick={props.onRun} title="Enter">
            Run
          </button>
          <button type="button" onClick={props.onHistory}>
            History
          </button>
          <button
            type="button"
            aria-pressed={favourite}
            disabled={!draft}
            aria-label="Favourite"
            title="Keep this query among the favourites"
            onClick={() => toggleFavourite(draft)}
          >
            {favourite ? "★" : "☆"}
          </button>
          {props.onRemove && (
            <button
              type="button"
              aria-label={`Remove query ${props.number}`}
              title="Remove this query"
              onClick={props.onRemove}
            >
              ✕
            </button>
          )}
        </div>
      </div>
      {panel.expr && (
        <>
          <div class="tools">
            <Choice<View>
              label="View"
              value={panel.view}
              options={VIEWS}
              onChange={(view) => props.onChange({ view })}
            />
            {panel.view === "graph" && (
              <Choice<Style>
                label="Graph"
                value={panel.style}
                options={STYLES}
                onChange={(style) => props.onChange({ style })}
              />
            )}
            {panel.view === "graph" && (
              <label>
                <input
                  type="checkbox"
                  checked={panel.exemplars}
                  onChange={() => props.onChange({ exemplars: !panel.exemplars })}
                />{" "}
                Exemplars
              </label>
            )}
            <span class="state" role="status">
              {current
                ? `${isSeries(current.result) ? plural(series.length, "series", "series") : current.result.resultType}, ${spanText(current.seconds)}`
                : !error && panel.view !== "plan"
                  ? "Running …"
                  : ""}
            </span>
            {data && (
              <span class="choice" role="group" aria-label="Export">
                <button
                  type="button"
                  disabled={!current}
                  onClick={() => download(file("csv"), "text/csv", csvOf(data.result))}
                >
                  CSV
                </button>
                <button
                  type="button"
                  disabled={!current}
                  onClick={() => download(file("json"), "application/json", JSON.stringify(data.result, null, 1))}
                >
                  JSON
                </button>
              </span>
            )}
            {data && mayAdd && (
              <button type="button" onClick={() => setAdding(true)}>
                Add to dashboard
              </button>
            )}
            {data && <NewRuleButton query={panel.expr} />}
            {adding && <AddToDashboard panel={panel} range={moment.range} onClose={() => setAdding(false)} />}
          </div>
          <Problem
            error={error instanceof ApiError ? error.message.replace(/^invalid parameter "query": /, "") : error}
          />
          {data?.notes.map((note) => (
            <p class="note" key={note}>
              {note}
            </p>
          ))}
          <div class={ageClass(loaded)}>{shown}</div>
          {panel.view === "plan" && <Tree expr={panel.expr} moment={moment} />}
        </>
      )}
    </section>
  );
}
