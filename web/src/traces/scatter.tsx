/* The durations of traces over time. The table below it has the same links, for the keyboard. */
import { useState } from "preact/hooks";
import type uPlot from "uplot";
import { numberText, plural, timeText } from "../format";
import { axes, markAt, openTraces, Tooltip, type Mark } from "../graph";
import { traceHref } from "../links";
import { usePlot } from "../plot";
import type { Period } from "../range";
import { isDark } from "../settings";
import type { Found } from "./api";
import { durationOf } from "./table";

/** Traces with errors are red diamonds, the others dots. */
function draw(u: uPlot, traces: Found[]): void {
  const { ctx } = u;
  const size = 4 * devicePixelRatio;
  ctx.save();
  ctx.globalAlpha = 0.75;
  for (const trace of [...traces].sort((a, b) => a.errors - b.errors)) {
    const [x, y] = [u.valToPos(trace.start, "x", true), u.valToPos(trace.duration, "y", true)];
    ctx.fillStyle = trace.errors > 0 ? "#e0432f" : isDark() ? "#57b8cd" : "#1d7f96";
    ctx.beginPath();
    if (trace.errors > 0)
      [
        [0, -1],
        [1, 0],
        [0, 1],
        [-1, 0],
      ].forEach(([right, down]) => ctx.lineTo(x + 1.4 * size * right, y + 1.4 * size * down));
    else ctx.arc(x, y, size, 0, 2 * Math.PI);
    ctx.fill();
  }
  ctx.restore();
}

export function Scatter({
  traces,
  toSpan,
  period,
  onZoom,
}: {
  traces: Found[];
  /** A trace opens at the span that has matched. */
  toSpan: boolean;
  period: Period;
  onZoom(from: number, to: number): void;
}) {
  const [hover, setHover] = useState<{ trace: Found; left: number; top: number } | null>(null);
  const host = usePlot(
    () => {
      const marks = traces.map((trace): Mark => ({
        time: trace.start,
        value: trace.duration,
        text: "",
        href: traceHref(trace.id, toSpan ? trace.span : undefined),
      }));
      const start = Math.min(
        period.start,
        ...traces.map((trace) => trace.start),
      ); /* A trace can begin before the span that matches. */
      return {
        height: 200,
        axes: axes((value) => numberText(value, "seconds")),
        scales: {
          x: { time: true, range: [start, period.end] },
          y: { range: [0, 1.08 * Math.max(0.001, ...marks.map((mark) => mark.value))] },
        },
        draw: (u) => draw(u, traces),
        point: (u, at) => {
          const trace = at && traces[marks.indexOf(markAt(u, marks)!)];
          u.over.style.cursor = trace ? "pointer" : "";
          setHover(trace ? { trace, left: at.left + u.over.offsetLeft, top: at.top } : null);
        },
        ready: (u) => openTraces(u, () => markAt(u, marks)),
      };
    },
    onZoom,
    [traces],
  );
  return (
    <div class="graph">
      <div ref={host} role="img" aria-label={`Durations of ${plural(traces.length, "trace")}`} />
      {hover && (
        <Tooltip {...hover} width={host.current!.clientWidth}>
          <div>
            <b>{hover.trace.service}</b> {hover.trace.name}
          </div>
          <div>
            <b>{durationOf(hover.trace)}</b>, {plural(hover.trace.spans, "span")}, {plural(hover.trace.errors, "error")}
          </div>
          <span>{timeText(hover.trace.start)}</span>
        </Tooltip>
      )}
    </div>
  );
}
