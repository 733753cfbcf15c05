/* The answer to a query: a graph with its legend, or a table. */
import { useMemo, useState } from "preact/hooks";
import type { Histogram, Labels, Result, Series } from "./api";
import { columnFormat, numberText, plural, seriesText, timeText, type Unit } from "./format";
import { Graph, type Mark } from "./graph";
import { Heatmap } from "./heatmap";
import { exemplarHref } from "./links";
import { Empty, Table, type Column } from "./parts";
import type { Style } from "./place";
import {
  choiceOf,
  heatOf,
  hiddenAfterClick,
  hiddenBy,
  linesOf,
  splitLabels,
  type Line,
  type LineChoice,
} from "./series";
import { isDark, settings } from "./settings";
import { unitOf } from "./unit-guess";

const LINES_MAX = 1000; /* More lines than that are slow to draw, and nobody can tell them apart. */
const LEGEND_ROWS = 15;
const FIGURES = ["last", "mean", "max"] as const;

export interface Exemplar {
  labels: Labels;
  value: string;
  timestamp: number;
}

const titleOf = (label: string): string => (label === "__name__" ? "metric" : label);

const Nothing = () => (
  <Empty title="No series match.">
    <p>
      Check the names and labels, or choose a longer range. <kbd>Ctrl</kbd>+<kbd>Space</kbd> in the query completes the
      names that exist.
    </p>
  </Empty>
);

interface GraphResultProps {
  series: Series[];
  times: number[];
  style: Style;
  expr: string;
  /** Only the names of PromQL's metrics have units. */
  isPromQL?: boolean;
  /** Without these, the graph keeps the choice itself. */
  choice?: LineChoice;
  onChoice?: (choice: LineChoice | undefined) => void;
  exemplars: Exemplar[];
  onZoom(from: number, to: number): void;
}

export function GraphResult({ series, times, style, expr, isPromQL, exemplars, onZoom, ...outer }: GraphResultProps) {
  const [own, setOwn] = useState<LineChoice>();
  const [choice, setChoice] = outer.onChoice ? [outer.choice, outer.onChoice] : [own, setOwn];
  const [focus, setFocus] = useState("");
  const dark = isDark();
  const lines = useMemo(() => {
    const all = linesOf(series, times, dark);
    return all.length > LINES_MAX ? [...all].sort((a, b) => b.max - a.max).slice(0, LINES_MAX) : all;
  }, [series, times, dark]);
  const native = series.some((one) => one.histograms) && !series.some((one) => one.values);
  const heat = useMemo(() => (style === "heatmap" || native ? heatOf(series) : null), [series, style, native]);
  const names = useMemo(() => lines.map((line) => seriesText(line.metric)), [lines]);
  const hidden = useMemo(() => hiddenBy(choice, names), [choice, names]);
  const unit = useMemo(() => (isPromQL ? unitOf(expr, heat !== null) : ""), [expr, heat]);
  const shown = useMemo(() => lines.filter((line) => !hidden.has(seriesText(line.metric))), [lines, hidden]);
  const marks = useMemo(() => exemplars.map(markOf), [exemplars, settings().traces]);

  if (series.length === 0) return <Nothing />;
  const label = `Graph of ${plural(series.length, "series", "series")} from ${timeText(times[0]!)} to ${timeText(times.at(-1)!)}`;
  if (heat)
    return (
      <>
        <Heatmap times={times} heat={heat} unit={unit} marks={marks} label={label} onZoom={onZoom} />
        <Exemplars exemplars={exemplars} unit={unit} />
      </>
    );
  return (
    <>
      {style === "heatmap" && (
        <p class="note">
          A heatmap needs native histograms, or series with the label <code>le</code>:{" "}
          <code>sum by (le) (rate(NAME_bucket[5m]))</code>. These are lines.
        </p>
      )}
      {series.length > LINES_MAX && (
        <p class="note">
          The graph shows the {LINES_MAX} highest of {plural(series.length, "series", "series")}. <code>topk()</code> or{" "}
          <code>sum by (…)</code> make fewer.
        </p>
      )}
      <Graph
        times={times}
        lines={shown}
        stack={style === "stacked"}
        unit={unit}
        marks={marks}
        label={label}
        onZoom={onZoom}
        focus={shown.findIndex((line) => seriesText(line.metric) === focus)}
      />
      <Legend
        label={`Legend of ${expr}`}
        lines={lines}
        unit={unit}
        hidden={hidden}
        onHide={(next) => setChoice(choiceOf(names, next))}
        onFocus={setFocus}
      />
      <Exemplars exemplars={exemplars} unit={unit} />
    </>
  );
}

interface LegendProps {
  label: string;
  lines: Line[];
  unit: Unit;
  hidden: ReadonlySet<string>;
  onHide(hidden: ReadonlySet<string>): void;
  onFocus(name: string): void;
}

/** Lists the lines, the highest first. Labels that all of them share stand above. A click shows one line alone, and with Ctrl or Shift
 * hides or shows it. */
function Legend({ label, lines, unit, hidden, onHide, onFocus }: LegendProps) {
  const { shared, names } = splitLabels(lines.map((line) => line.metric));
  const nameOf = (line: Line) => seriesText(line.metric);
  const text = (line: Line) => names.map((name) => line.metric[name] ?? "–").join("  ") || "value";
  /* Hovering renders the legend again. */
  const formats = useMemo(
    () =>
      new Map(
        FIGURES.map((name) => [
          name,
          columnFormat(
            lines.map((line) => line[name]),
            unit,
          ),
        ]),
      ),
    [lines, unit],
  );
  const number = (title: (typeof FIGURES)[number], of = (line: Line) => line[title]): Column<Line> => ({
    title,
    number: true,
    by: of,
    cell: (line) => (
      <span title={String(of(line))}>{Number.isNaN(of(line)) ? "–" : formats.get(title)!(of(line))}</span>
    ),
  });
  const columns: Column<Line>[] = [
    {
      title: names.map(titleOf).join("  ") || "series",
      by: text,
      cell: (line) => (
        <button
          type="button"
          class="plain series"
          aria-pressed={!hidden.has(nameOf(line))}
          title={nameOf(line)}
          onClick={(event) => onHide(hiddenAfterClick(lines.map(nameOf), hidden, nameOf(line), event))}
          onMouseEnter={() => onFocus(nameOf(line))}
          onMouseLeave={() => onFocus("")}
          onFocus={() => onFocus(nameOf(line))}
          onBlur={() => onFocus("")}
        >
          <i class="swatch" style={{ background: line.colour }} />
          {text(line)}
        </button>
      ),
    },
    ...FIGURES.map((name) => number(name)),
  ];
  return (
    <div class="legend">
      {Object.keys(shared).length > 0 && (
        <p class="shared">
          All: <code>{seriesText(shared)}</code>
        </p>
      )}
      <Table columns={columns} rows={lines} sort={1} max={LEGEND_ROWS} label={label} />
      {hidden.size > 0 && (
        <button type="button" onClick={() => onHide(new Set())}>
          Show all lines
        </button>
      )}
    </div>
  );
}

export const markOf = (one: Exemplar): Mark => ({
  time: one.timestamp,
  value: Number(one.value),
  text: seriesText(one.labels),
  href: exemplarHref(settings().traces, one.labels),
});

export function Exemplars({ exemplars, unit }: { exemplars: Exemplar[]; unit: Unit }) {
  if (exemplars.length === 0) return null;
  const columns: Column<Exemplar>[] = [
    { title: "time", by: (one) => one.timestamp, cell: (one) => timeText(one.timestamp) },
    {
      title: "value",
      number: true,
      by: (one) => Number(one.value),
      cell: (one) => numberText(Number(one.value), unit),
    },
    {
      title: "labels",
      cell: (one) => {
        const href = exemplarHref(settings().traces, one.labels);
        const text = seriesText(one.labels);
        return href ? (
          <a href={href} target={href.startsWith("#") ? undefined : "_blank"} rel="noopener noreferrer">
            {text}
          </a>
        ) : (
          text
        );
      },
    },
  ];
  return (
    <details class="exemplars">
      <summary>{plural(exemplars.length, "exemplar")}</summary>
      <Table columns={columns} rows={exemplars} sort={1} max={20} label="Exemplars" />
    </details>
  );
}

export function TableResult({ result, expr }: { result: Result; expr: string }) {
  const valueOf = (text = "NaN") => Number(text.replace("Inf", "Infinity"));
  const values = result.resultType === "vector" ? result.result.map((one) => valueOf(one.value?.[1])) : [];
  const format = columnFormat(values, unitOf(expr));
  if (result.resultType === "scalar" || result.resultType === "string")
    return (
      <p class="single" title={result.result[1]}>
        {result.resultType === "scalar" ? format(valueOf(result.result[1])) : result.result[1]}
      </p>
    );
  const series = result.result as Series[];
  if (series.length === 0) return <Nothing />;
  const names = [...new Set(series.flatMap((one) => Object.keys(one.metric)))].sort(
    (a, b) => Number(b === "__name__") - Number(a === "__name__") || a.localeCompare(b),
  );
  const columns: Column<Series>[] = names.map((name) => ({
    title: titleOf(name),
    by: (one) => one.metric[name] ?? "",
    cell: (one) => one.metric[name] ?? "",
  }));
  columns.push({
    title: "value",
    number: true,
    by: (one) => Number(one.value?.[1].replace("Inf", "Infinity") ?? one.histogram?.[1].count),
    cell: (one) => <Value series={one} format={format} expr={expr} />,
  });
  /* The order of sort() and its kind is what the user asked for. Else the largest value comes first. */
  const ordered = /^\s*(sort|sort_desc|sort_by_label\w*|topk|bottomk)\b/.test(expr);
  return (
    <Table
      columns={columns}
      rows={series}
      sort={ordered || result.resultType === "matrix" ? undefined : names.length}
      label="Result"
    />
  );
}

function Value({ series, format, expr }: { series: Series; format(value: number): string; expr: string }) {
  if (series.value)
    return <span title={series.value[1]}>{format(Number(series.value[1].replace("Inf", "Infinity")))}</span>;
  if (series.histogram) return <Buckets histogram={series.histogram[1]} unit={unitOf(expr, true)} />;
  const values = series.values ?? [];
  return (
    <details>
      <summary>{plural(values.length + (series.histograms?.length ?? 0), "sample")}</summary>
      {values.map(([time, text]) => (
        <div key={time}>
          {timeText(time)} <b>{text}</b>
        </div>
      ))}
    </details>
  );
}

/** Shows a histogram with a bar for each bucket. */
function Buckets({ histogram, unit }: { histogram: Histogram; unit: Unit }) {
  const buckets = histogram.buckets ?? [];
  const max = Math.max(...buckets.map((bucket) => Number(bucket[3])));
  const count = Number(histogram.count);
  return (
    <details>
      <summary>
        {numberText(count)} events, mean {numberText(Number(histogram.sum) / count, unit)}
      </summary>
      <table class="buckets">
        <tbody>
          {buckets.map(([, low, high, events]) => (
            <tr key={high}>
              <th scope="row">
                {numberText(Number(low), unit)} to {numberText(Number(high), unit)}
              </th>
              <td>{numberText(Number(events))}</td>
              <td>
                <meter min={0} max={max} value={Number(events)} aria-label="share of the largest bucket" />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </details>
  );
}
