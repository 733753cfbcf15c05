/* Heatmaps of histograms: a column for each time, a row for each bucket. Rows are equally high, whatever the buckets' bounds are. */
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { numberText, timeText, type Unit } from "./format";
import { axes, baseOptions, markAt, MarkText, openTraces, Tooltip, type Mark } from "./graph";
import type { Cell, Heat } from "./series";
import { isDark, settings } from "./settings";

interface HeatmapProps {
  times: number[];
  heat: Heat;
  unit: Unit;
  marks: Mark[];
  label: string;
  onZoom(from: number, to: number): void;
}

/** Returns the place of a value among the bounds: 2.5 is in the middle between the third and the fourth. */
function rowOf(bounds: number[], value: number): number {
  const above = bounds.findIndex((bound) => bound >= value);
  if (above <= 0) return above < 0 ? bounds.length - 1 : 0;
  const [low, high] = [bounds[above - 1]!, bounds[above]!];
  return above - 1 + (Number.isFinite(high - low) ? (value - low) / (high - low) : 0.5);
}

function draw(u: uPlot, { heat, marks, times }: HeatmapProps): void {
  const { ctx } = u;
  const step = times.length > 1 ? times[1]! - times[0]! : 60;
  const hue = isDark() ? "87, 184, 205" : "11, 95, 115";
  ctx.save();
  ctx.beginPath();
  ctx.rect(u.bbox.left, u.bbox.top, u.bbox.width, u.bbox.height);
  ctx.clip();
  for (const cell of heat.cells) {
    const left = Math.round(u.valToPos(cell.time - step / 2, "x", true));
    const right = Math.round(u.valToPos(cell.time + step / 2, "x", true));
    const top = Math.round(u.valToPos(cell.high, "y", true));
    const bottom = Math.round(u.valToPos(cell.low, "y", true));
    ctx.fillStyle = `rgba(${hue}, ${(0.08 + 0.92 * Math.sqrt(cell.count / heat.max)).toFixed(3)})`;
    ctx.fillRect(left, top, Math.max(1, right - left), Math.max(1, bottom - top - 1));
  }
  ctx.fillStyle = isDark() ? "#ffd166" : "#b3460f";
  for (const mark of marks) {
    ctx.beginPath();
    ctx.arc(
      u.valToPos(mark.time, "x", true),
      u.valToPos(rowOf(heat.bounds, mark.value), "y", true),
      3 * devicePixelRatio,
      0,
      2 * Math.PI,
    );
    ctx.fill();
  }
  ctx.restore();
}

export function Heatmap(props: HeatmapProps) {
  const { times, heat, unit, marks } = props;
  const host = useRef<HTMLDivElement>(null);
  const [hover, setHover] = useState<{ cell?: Cell; mark?: Mark; left: number; top: number } | null>(null);
  const zoom = useRef(props.onZoom);
  zoom.current = props.onZoom;

  useEffect(() => {
    const base = baseOptions(host.current!, (from, to) => zoom.current(from, to));
    const step = times.length > 1 ? times[1]! - times[0]! : 60;
    const find = (u: uPlot) => markAt(u, marks, (value) => rowOf(heat.bounds, value));
    const made = new uPlot(
      {
        ...base,
        scales: {
          x: { time: true, range: [times[0]!, Math.max(times.at(-1)!, times[0]! + 1)] },
          y: { range: [0, heat.bounds.length - 1] },
        },
        axes: axes((row) =>
          Number.isInteger(row) && heat.bounds[row] !== undefined ? numberText(heat.bounds[row], unit) : "",
        ),
        series: [{}, { show: true, paths: () => null, points: { show: false } }],
        cursor: {
          points: { show: false },
          y: false,
          drag: { x: true, y: false, setScale: false },
          sync: { key: "time" },
        },
        hooks: {
          ...base.hooks,
          draw: [(u) => draw(u, props)],
          setCursor: [
            (u) => {
              const { left, top, event } = u.cursor;
              const time = u.posToVal(left!, "x"),
                row = u.posToVal(top!, "y");
              const cell =
                event && left! >= 0
                  ? heat.cells.find((one) => Math.abs(one.time - time) <= step / 2 && one.low <= row && row <= one.high)
                  : undefined;
              const mark = event && left! >= 0 ? find(u) : undefined;
              setHover(
                cell || mark ? { cell, mark, left: left! + u.over.offsetLeft, top: top! + u.over.offsetTop } : null,
              );
            },
          ],
        },
      },
      [times, times.map(() => null)],
      host.current!,
    );
    openTraces(made, () => find(made));
    const watch = new ResizeObserver(
      () => host.current && made.setSize({ width: host.current!.clientWidth, height: host.current!.clientHeight }),
    );
    watch.observe(host.current!);
    return () => {
      watch.disconnect();
      made.destroy();
    };
  }, [times, heat, unit, marks, isDark(), settings().utc]);

  return (
    <div class="graph">
      <div ref={host} role="img" aria-label={props.label} />
      {hover && (
        <Tooltip {...hover} width={host.current!.clientWidth}>
          {hover.mark ? (
            <MarkText mark={hover.mark} unit={unit} />
          ) : (
            <>
              <div>{timeText(hover.cell!.time)}</div>
              <b>{numberText(hover.cell!.count)}</b> from {numberText(heat.bounds[hover.cell!.low]!, unit)} to{" "}
              {numberText(heat.bounds[hover.cell!.high]!, unit)}
            </>
          )}
        </Tooltip>
      )}
    </div>
  );
}
