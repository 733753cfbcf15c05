/* Graphs of lines, drawn by uPlot. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { numberText, tickTexts, timeText, type Unit } from "./format";
import { stacked, type Line } from "./series";
import { isDark, settings } from "./settings";

/** An exemplar. */
export interface Mark {
  time: number;
  value: number;
  text: string;
  /** The address of its trace. */
  href: string | null;
}

/** An event, such as a release, or with `end` a period. */
export interface Annotation {
  time: number;
  end?: number;
  text: string;
  colour?: string;
}

export interface GraphProps {
  times: number[];
  lines: Line[];
  stack: boolean;
  unit: Unit;
  /** The line that stands out, or -1. */
  focus: number;
  marks: Mark[];
  annotations?: Annotation[];
  label: string;
  /** Pixels. By default it depends on the height of the window. */
  height?: number;
  onZoom(from: number, to: number): void;
}

interface Hover {
  line: number;
  at: number;
  left: number;
  top: number;
  mark?: Mark;
}

const POWERS_OF_TWO = Array.from({ length: 64 }, (_, n) => 2 ** n); /* Steps of an axis with bytes. */

/** Formats the times of the axis, with the date where it begins. */
function axisTimes(u: uPlot, splits: number[], _axis: number, _space: number, increment: number): string[] {
  let date = "";
  return splits.map((split) => {
    const text = timeText(split);
    const first = text.slice(0, 10) !== date;
    date = text.slice(0, 10);
    if (increment >= 86400) return date.slice(u.scales.x!.max! - u.scales.x!.min! > 300 * 86400 ? 0 : 5);
    return text.slice(11, increment < 60 ? 19 : 16) + (first ? "\n" + date : "");
  });
}

export function axes(format: (value: number, more: number) => string, binary = false): uPlot.Axis[] {
  const dark = isDark();
  const size =
    parseFloat(getComputedStyle(document.documentElement).fontSize) * 0.8; /* Larger on very large screens. */
  const common = {
    stroke: dark ? "#a3b3ba" : "#54656d",
    font: `${size}px system-ui, sans-serif`,
    ticks: { show: false },
    grid: { stroke: dark ? "#273338" : "#e4e9eb", width: 1 },
  };
  return [
    { ...common, values: axisTimes, space: 6 * size, size: 4 * size },
    {
      ...common,
      incrs: binary ? POWERS_OF_TWO : undefined,
      values: (_u, splits) => tickTexts(splits, format),
      size: (_u, values) => size * (1.3 + 0.6 * Math.max(3, ...(values ?? []).map((value) => value.length))),
    },
  ];
}

/** Returns the options that all graphs share. A drag over the graph zooms. If the empty host has a height, the graph fills it. */
export function baseOptions(
  host: HTMLElement,
  onZoom: (from: number, to: number) => void,
): Pick<uPlot.Options, "width" | "height" | "legend" | "tzDate" | "select" | "hooks" | "padding"> {
  return {
    width: host.clientWidth,
    height: host.clientHeight || Math.round(Math.min(640, Math.max(220, innerHeight * 0.4))),
    padding: [10, 20, 0, 0],
    legend: { show: false },
    tzDate: (time) => (settings().utc ? uPlot.tzDate(new Date(time * 1000), "Etc/UTC") : new Date(time * 1000)),
    hooks: {
      setSelect: [
        (u) => {
          if (u.select.width > 4)
            onZoom(u.posToVal(u.select.left, "x"), u.posToVal(u.select.left + u.select.width, "x"));
          u.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
        },
      ],
    },
  };
}

/** Draws exemplars as diamonds. Those outside the scale are at its edge. */
export function drawMarks(u: uPlot, marks: Mark[]): void {
  const { ctx } = u;
  const size = 4 * devicePixelRatio;
  ctx.save();
  ctx.fillStyle = isDark() ? "#ffd166" : "#8a5a00";
  for (const mark of marks) {
    const x = u.valToPos(mark.time, "x", true);
    const y = Math.min(u.bbox.top + u.bbox.height, Math.max(u.bbox.top, u.valToPos(mark.value, "y", true)));
    if (x < u.bbox.left || x > u.bbox.left + u.bbox.width) continue;
    ctx.beginPath();
    ctx.moveTo(x, y - size);
    ctx.lineTo(x + size, y);
    ctx.lineTo(x, y + size);
    ctx.lineTo(x - size, y);
    ctx.fill();
  }
  ctx.restore();
}

/** Draws a dashed line for each annotation, with its text if there is room. */
export function drawAnnotations(u: uPlot, annotations: Annotation[] = []): void {
  const { ctx, bbox } = u;
  const gap = 4 * devicePixelRatio;
  let free = 0;
  ctx.save();
  ctx.beginPath();
  ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
  ctx.clip();
  ctx.setLineDash([gap, gap]);
  Object.assign(ctx, { lineWidth: devicePixelRatio, textAlign: "left", textBaseline: "top" });
  for (const { time, end = time, text, colour } of annotations) {
    const [from, to] = [time, end].map((one) => u.valToPos(one, "x", true));
    const { width } = ctx.measureText(text);
    const left = from - gap - width >= bbox.left ? from - gap - width : from + gap;
    ctx.fillStyle = ctx.strokeStyle = colour ?? (isDark() ? "#e6edf0" : "#16242a");
    ctx.globalAlpha = 0.1;
    ctx.fillRect(from, bbox.top, to - from, bbox.height);
    ctx.globalAlpha = 1;
    ctx.stroke(new Path2D(`M${from},${bbox.top}v${bbox.height}`));
    if (left < free) continue;
    ctx.fillText(text, left, bbox.top + gap);
    free = left + width + gap;
  }
  ctx.restore();
}

const REACH = 8; /* Pixels between the pointer and the middle of a mark. */

/** Returns the exemplar under the pointer. `row` returns where its value is on the axis. */
export function markAt(u: uPlot, marks: Mark[], row = (value: number) => value): Mark | undefined {
  const { left, top } = u.cursor;
  const height = u.over.clientHeight;
  return marks.find(
    (mark) =>
      Math.hypot(
        u.valToPos(mark.time, "x") - left!,
        Math.min(height, Math.max(0, u.valToPos(row(mark.value), "y"))) - top!,
      ) < REACH,
  );
}

/** Opens the trace of an exemplar that is clicked, unless the click ends a drag. */
export function openTraces(u: uPlot, find: () => Mark | undefined): void {
  let from = 0;
  u.over.addEventListener("mousedown", (event) => {
    from = event.clientX;
  });
  u.over.addEventListener("click", (event) => {
    const href = Math.abs(event.clientX - from) < REACH && find()?.href;
    if (href && href.startsWith("#")) location.hash = href;
    else if (href) open(href, "_blank", "noopener,noreferrer");
  });
}

/** Returns the line whose value at a time is nearest to the pointer. */
export function nearest(u: uPlot, columns: (number | null | undefined)[][], at: number, top: number): number {
  let best = -1,
    distance = Infinity;
  columns.forEach((values, n) => {
    const value = values[at];
    if (value === null || value === undefined) return;
    const away = Math.abs(u.valToPos(value, u.series[n + 1]!.scale!) - top);
    if (away < distance) [best, distance] = [n, away];
  });
  return best;
}

export function Graph(props: GraphProps) {
  const { times, lines, stack, unit, focus, marks } = props;
  const host = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot | undefined>(undefined);
  const [hover, setHover] = useState<Hover | null>(null);
  const zoom = useRef(props.onZoom);
  zoom.current = props.onZoom;

  useEffect(() => {
    const columns = stack ? stacked(lines.map((line) => line.values)) : lines.map((line) => line.values);
    const base = baseOptions(host.current!, (from, to) => zoom.current(from, to));
    const alone = times.length < 2 || lines.every((line) => line.values.filter((value) => value !== null).length < 2);
    const made = new uPlot(
      {
        ...base,
        height: props.height ?? base.height,
        scales: {
          x: { time: true, range: [times[0]!, Math.max(times.at(-1)!, times[0]! + 1)] },
          y: stack ? { range: (_u, min, max) => [Math.min(0, min), max * 1.05 || 1] } : {},
        },
        axes: axes((value, more) => numberText(value, unit, more), unit === "bytes" || unit === "bytes/s"),
        series: [
          {},
          ...lines.map((line): uPlot.Series => ({
            stroke: line.colour,
            width: stack ? 1 : 1.5,
            points: { show: alone ? true : undefined },
            ...(stack ? { fill: line.colour.replace(")", " / 0.45)") } : {}),
          })),
        ],
        bands: stack ? lines.slice(1).map((_, n) => ({ series: [n + 2, n + 1] })) : [],
        focus: { alpha: 0.2 },
        cursor: {
          points: { show: false },
          y: false,
          drag: { x: true, y: false, setScale: false },
          sync: { key: "time" },
        },
        hooks: {
          ...base.hooks,
          draw: [(u) => drawAnnotations(u, props.annotations), (u) => drawMarks(u, marks)],
          setCursor: [
            (u) => {
              const { left, top, idx, event } = u.cursor;
              const line = event && left! >= 0 && typeof idx === "number" ? nearest(u, columns, idx, top!) : -1;
              const mark = event && left! >= 0 ? markAt(u, marks) : undefined;
              setHover(
                line < 0 && !mark
                  ? null
                  : { line, at: idx!, left: left! + u.over.offsetLeft, top: top! + u.over.offsetTop, mark },
              );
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
      () => host.current && made.setSize({ width: host.current.clientWidth, height: made.height }),
    );
    watch.observe(host.current!);
    return () => {
      watch.disconnect();
      made.destroy();
    };
  }, [times, lines, stack, unit, marks, props.annotations, isDark(), settings().utc]);

  const strong = hover ? hover.line : focus;
  useEffect(() => {
    if (lines.length > 1 && lines.length <= 300)
      chart.current!.setSeries(strong < 0 ? null : strong + 1, { focus: strong >= 0 }, false);
  }, [strong, lines]);

  const line = hover ? lines[hover.line] : undefined;
  return (
    <div class="graph">
      <div ref={host} role="img" aria-label={props.label} />
      {hover && (hover.mark || line) && (
        <Tooltip {...hover} width={host.current!.clientWidth}>
          {hover.mark ? (
            <MarkText mark={hover.mark} unit={unit} />
          ) : (
            <LineText line={line!} at={hover.at} time={times[hover.at]!} unit={unit} />
          )}
        </Tooltip>
      )}
    </div>
  );
}

/** A box beside the pointer, on the side with more room. */
export function Tooltip({
  left,
  top,
  width,
  children,
}: {
  left: number;
  top: number;
  width: number;
  children: ComponentChildren;
}) {
  const side = left > width / 2 ? { right: `${width - left + 14}px` } : { left: `${left + 14}px` };
  return (
    <div class="tooltip" style={{ ...side, top: `${Math.max(0, top - 20)}px` }}>
      {children}
    </div>
  );
}

export const MarkText = ({ mark, unit }: { mark: Mark; unit: Unit }) => (
  <>
    <div>{timeText(mark.time)}</div>
    <b>{numberText(mark.value, unit)}</b> {mark.text}
    {mark.href && (
      <div>
        <span>Click to open the trace.</span>
      </div>
    )}
  </>
);

function LineText({ line, at, time, unit }: { line: Line; at: number; time: number; unit: Unit }) {
  const value = line.values[at];
  return (
    <>
      <div>{timeText(time)}</div>
      <div>
        <i class="swatch" style={{ background: line.colour }} />
        <b>{value === null || value === undefined ? "no value" : numberText(value, unit)}</b>
      </div>
      {Object.entries(line.metric)
        .slice(0, 12)
        .map(([name, text]) => (
          <div key={name}>
            <span>{name}</span> {text}
          </div>
        ))}
    </>
  );
}
