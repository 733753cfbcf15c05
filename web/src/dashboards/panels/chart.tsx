/* The graph of a time series panel, drawn by uPlot. */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { timeText } from "../../format";
import {
  axes,
  baseOptions,
  drawAnnotations,
  drawMarks,
  markAt,
  MarkText,
  nearest,
  openTraces,
  Tooltip,
  type Annotation,
  type Mark,
} from "../../graph";
import type { Period } from "../../range";
import { settings } from "../../settings";
import { translucent } from "../data/colours";
import type { TimeSeries } from "../data/content";
import { stepsOf, textOf } from "../data/fields";
import { numberOf } from "../data/model";
import { tracesOf, type Trace } from "../data/plot";
import { isBinaryUnit, unitText } from "../data/units";

const TOOLTIP_ROWS = 12;

interface ChartProps {
  series: TimeSeries[];
  period: Period;
  marks: Mark[];
  annotations: Annotation[];
  /** The title of the series that stands out. */
  focus: string | null;
  tooltip?: "single" | "multi" | "none";
  label: string;
  onZoom(from: number, to: number): void;
}

interface Hover {
  trace: number;
  at: number;
  left: number;
  top: number;
  mark?: Mark;
}

/** Many areas that overlap would hide their lines, so they share their opacity. */
function fillOf(
  {
    field: {
      colour,
      config: { custom },
    },
  }: Trace,
  overlapping: number,
): string | undefined {
  const opacity =
    Math.min(0.75, (custom.fillOpacity ?? 0) / 100) *
    ((custom.stacking?.mode ?? "none") === "none" ? Math.min(1, 4 / overlapping) : 1);
  return opacity > 0.01 ? translucent(colour, opacity) : undefined;
}

/** Has one line, because panels are low: the date, where a day begins, replaces the time. */
function timeAxis(): uPlot.Axis {
  const values: uPlot.Axis.Values = (_u, splits, _axis, _space, increment) =>
    splits.map((split) => {
      const text = timeText(split);
      return increment >= 28 * 86400
        ? text.slice(0, 7)
        : text.endsWith("00:00:00")
          ? text.slice(5, 10)
          : text.slice(11, increment < 60 ? 19 : 16);
    });
  return { ...axes(String)[0], values, size: 1.8 * parseFloat(getComputedStyle(document.documentElement).fontSize) };
}

function seriesOptions(trace: Trace, scale: string, overlapping: number): uPlot.Series {
  const {
    colour,
    config: { custom },
  } = trace.field;
  const { drawStyle, lineInterpolation } = custom;
  const hasOneValue = trace.values.filter((value) => typeof value === "number").length === 1;
  const paths =
    drawStyle === "points"
      ? () => null
      : drawStyle === "bars"
        ? uPlot.paths.bars!({ size: [0.7, Infinity] })
        : /^step/.test(lineInterpolation)
          ? uPlot.paths.stepped!({ align: lineInterpolation === "stepAfter" ? 1 : -1 })
          : lineInterpolation === "smooth"
            ? uPlot.paths.spline!()
            : uPlot.paths.linear!();
  return {
    scale,
    paths,
    stroke: colour,
    fill: fillOf(trace, overlapping),
    width: (numberOf(custom.lineWidth) ?? 1) * 1.25,
    spanGaps: Boolean(custom.spanNulls),
    dash: ["dash", "dot"].includes(custom.lineStyle?.fill)
      ? custom.lineStyle.fill === "dot"
        ? [2, 4]
        : [8, 6]
      : undefined,
    points: { size: 4, fill: colour, show: drawStyle === "points" || custom.showPoints === "always" || hasOneValue },
  };
}

/** The first trace of a scale decides its ends. */
function scaleOptions({ field: { config }, isPercent, below }: Trace, isStacked: boolean): uPlot.Scale {
  const { axisSoftMin, axisSoftMax, axisCenteredZero, scaleDistribution } = config.custom;
  if (scaleDistribution?.type === "log" && below < 0) return { distr: 3 };
  return {
    range: (_u, least, most) => {
      if (isPercent) return [Math.min(0, least), 1];
      let low = Math.min(least ?? 0, numberOf(axisSoftMin) ?? Infinity, isStacked ? 0 : Infinity);
      let high = Math.max(most ?? 0, numberOf(axisSoftMax) ?? -Infinity);
      if (axisCenteredZero) [low, high] = [-Math.max(-low, high), Math.max(-low, high)];
      const [from, to] = low === 0 && high === 0 ? [0, 1] : uPlot.rangeNum(low, high, 0.1, true);
      return [numberOf(config.min) ?? from, numberOf(config.max) ?? to];
    },
  };
}

const formatOf =
  ({ field, isPercent }: Trace) =>
  (value: number, more = 0) =>
    unitText(value, isPercent ? "percentunit" : field.config.unit, null, more);

function axisOptions(trace: Trace, scale: string, n: number): uPlot.Axis {
  const { unit, custom } = trace.field.config;
  const axis = axes(formatOf(trace), isBinaryUnit(unit) && !trace.isPercent)[1]!;
  return {
    ...axis,
    scale,
    side: n > 0 || custom.axisPlacement === "right" ? 1 : 3,
    show: custom.axisPlacement !== "hidden",
    grid: { ...axis.grid, show: n === 0 },
    space: 26,
    ...(custom.axisLabel ? { label: String(custom.axisLabel), labelFont: axis.font, labelSize: 16 } : {}),
  };
}

function drawThresholds(u: uPlot, trace: Trace | undefined): void {
  const mode = String(trace?.field.config.custom.thresholdsStyle?.mode ?? "off");
  if (!trace || mode === "off") return;
  const { ctx, bbox } = u;
  const steps = stepsOf(trace.field);
  const yOf = (value: number) => u.valToPos(Math.min(u.scales.y!.max!, Math.max(u.scales.y!.min!, value)), "y", true);
  ctx.save();
  ctx.lineWidth = devicePixelRatio;
  ctx.setLineDash(mode.includes("dashed") ? [6, 6] : []);
  steps.forEach(({ value, colour }, n) => {
    if (!colour) return;
    ctx.fillStyle = translucent(colour, 0.1);
    ctx.strokeStyle = colour;
    if (mode.includes("area"))
      ctx.fillRect(bbox.left, yOf(value), bbox.width, yOf(steps[n + 1]?.value ?? Infinity) - yOf(value));
    if (mode === "area" || value < u.scales.y!.min! || value > u.scales.y!.max!) return;
    ctx.beginPath();
    ctx.moveTo(bbox.left, yOf(value));
    ctx.lineTo(bbox.left + bbox.width, yOf(value));
    ctx.stroke();
  });
  ctx.restore();
}

/** Returns the options for the scales, axes and series. The first scale is "y", on which exemplars are. */
function drawingOptions(
  traces: Trace[],
  { start, end }: Period,
): Pick<uPlot.Options, "scales" | "axes" | "series" | "bands"> {
  const keys = [...new Set(traces.map((trace) => trace.scale))].sort(
    (a, b) => Number(a.startsWith("right")) - Number(b.startsWith("right")),
  );
  const nameOf = (key: string) => `y${keys.indexOf(key) || ""}`;
  const members = (key: string) => traces.filter((trace) => trace.scale === key);
  const overlapping = traces.filter((trace) => trace.below < 0).length;
  const scales = keys.map((key) => [
    nameOf(key),
    scaleOptions(
      members(key)[0]!,
      members(key).some((trace) => trace.below >= 0),
    ),
  ]);
  return {
    scales: { x: { time: true, range: [start, end] }, ...Object.fromEntries(scales) },
    axes: [timeAxis(), ...keys.map((key, n) => axisOptions(members(key)[0]!, nameOf(key), n))],
    series: [{}, ...traces.map((trace) => seriesOptions(trace, nameOf(trace.scale), overlapping))],
    bands: traces.flatMap((trace, n): uPlot.Band[] => {
      const lower = traces.findIndex(({ field }) => field.title === trace.field.config.custom.fillBelowTo);
      if (lower >= 0) return [{ series: [n + 1, lower + 1], fill: translucent(trace.field.colour, 0.25) }];
      return trace.below < 0 ? [] : [{ series: [n + 1, trace.below + 1], dir: trace.sign > 0 ? -1 : 1 }];
    }),
  };
}

export function Chart({ series, period, marks, annotations, focus, tooltip, label, onZoom }: ChartProps) {
  const host = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot | undefined>(undefined);
  const [hover, setHover] = useState<Hover | null>(null);
  const { times, traces } = useMemo(() => tracesOf(series), [series]);
  const zoom = useRef(onZoom);
  zoom.current = onZoom;

  useEffect(() => {
    const base = baseOptions(host.current!, (from, to) => zoom.current(from, to));
    const columns = traces.map((trace) => trace.drawn);
    const made = new uPlot(
      {
        ...base,
        ...drawingOptions(traces, period),
        focus: { alpha: 0.2 },
        cursor: {
          points: { show: false },
          y: false,
          drag: { x: true, y: false, setScale: false },
          sync: { key: "time" },
        },
        hooks: {
          ...base.hooks,
          draw: [
            (u) => drawAnnotations(u, annotations),
            (u) => drawThresholds(u, traces[0]),
            (u) => drawMarks(u, marks),
          ],
          setCursor: [
            (u) => {
              const { left, top, idx, event } = u.cursor;
              if (!event || left! < 0 || typeof idx !== "number") return setHover(null);
              setHover({
                trace: nearest(u, columns, idx, top!),
                at: idx,
                left: left! + u.over.offsetLeft,
                top: top! + u.over.offsetTop,
                mark: markAt(u, marks),
              });
            },
          ],
        },
      },
      [times, ...columns] as uPlot.AlignedData,
      host.current!,
    );
    openTraces(made, () => markAt(made, marks));
    chart.current = made;
    const watch = new ResizeObserver(
      () => host.current && made.setSize({ width: host.current.clientWidth, height: host.current.clientHeight }),
    );
    watch.observe(host.current!);
    return () => {
      watch.disconnect();
      made.destroy();
    };
  }, [traces, marks, annotations, settings().utc]);

  const strong = traces.findIndex((trace) => trace.field.title === focus);
  useEffect(() => chart.current?.setSeries(strong < 0 ? null : strong + 1, { focus: strong >= 0 }, false), [strong]);

  const reach = (period.end - period.start) / 100;
  const isNear = ({ time, end = time }: Annotation) =>
    times[hover!.at] >= time - reach && times[hover!.at] <= end + reach;
  const pointed = hover && tooltip !== "none" ? traces[hover.trace] : undefined;
  return (
    <div class="graph">
      <div ref={host} role="img" aria-label={label} />
      {hover && (hover.mark || pointed) && (
        <Tooltip {...hover} width={host.current!.clientWidth}>
          {annotations
            .filter(isNear)
            .slice(0, TOOLTIP_ROWS)
            .map(({ text }) => (
              <div>
                <b>{text}</b>
              </div>
            ))}
          {hover.mark ? (
            <MarkText mark={hover.mark} unit={traces[0] ? formatOf(traces[0]) : ""} />
          ) : (
            <Values
              traces={tooltip === "multi" ? traces : [pointed!]}
              pointed={pointed!}
              at={hover.at}
              time={times[hover.at]!}
            />
          )}
        </Tooltip>
      )}
    </div>
  );
}

/** Lists the highest values at one time, and always the one under the pointer. */
function Values({ traces, pointed, at, time }: { traces: Trace[]; pointed: Trace; at: number; time: number }) {
  const present = traces.filter(
    (trace) => typeof trace.values[at] === "number" && !trace.field.config.custom.hideFrom?.tooltip,
  );
  const rows = present
    .sort((a, b) => b.values[at]! - a.values[at]!)
    .filter((trace, n) => n < TOOLTIP_ROWS || trace === pointed);
  return (
    <>
      <div>{timeText(time)}</div>
      {rows.map((trace, n) => (
        <div key={n} class={trace === pointed ? "dash-value pointed" : "dash-value"}>
          <i class="swatch" style={{ background: trace.field.colour }} />
          <span>{trace.field.title}</span>
          <b>{textOf(trace.field, trace.values[at]!)}</b>
        </div>
      ))}
      {present.length > rows.length && <span>and {present.length - rows.length} more</span>}
    </>
  );
}
