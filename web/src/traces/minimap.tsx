/* The whole trace in a strip. A drag chooses the times that the waterfall shows; a click goes to the span at that height. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { Interval, Span, Trace } from "./trace";

/* This is the size of the canvas, which the browser stretches. */
const [WIDTH, HEIGHT] = [1600, 96];
const DRAG_MIN = 0.005; /* A drag covers at least this part of the width. Less is a click. */

interface MinimapProps {
  trace: Trace;
  colours: Map<string, string>;
  /** Null for the whole trace. */
  view: Interval | null;
  onView(view: Interval): void;
  onSelect(span: Span): void;
}

export function Minimap({ trace: { spans, duration }, colours, view, onView, onSelect }: MinimapProps) {
  const canvas = useRef<HTMLCanvasElement>(null);
  const [drag, setDrag] = useState<Interval | null>(null);
  useEffect(() => {
    const context = canvas.current!.getContext("2d")!;
    const row = HEIGHT / spans.length,
      scale = WIDTH / duration;
    const draw = (span: Span, least: number) =>
      context.fillRect(
        span.start * scale,
        span.index * row,
        Math.max(least, (span.end - span.start) * scale),
        Math.min(8, Math.max(least, row)),
      );
    context.clearRect(0, 0, WIDTH, HEIGHT);
    for (const [service, colour] of colours) {
      /* Setting a colour costs more than drawing. */
      context.fillStyle = colour;
      for (const span of spans) if (span.service === service) draw(span, 2);
    }
    context.fillStyle = "#e0432f";
    for (const span of spans) if (span.failed) draw(span, 4);
  }, [spans, colours]);

  const placeOf = (event: PointerEvent) => {
    const { left, top, width, height } = canvas.current!.getBoundingClientRect();
    const share = (part: number) => Math.min(1, Math.max(0, part));
    return {
      time: share((event.clientX - left) / width) * duration,
      row: Math.floor(share((event.clientY - top) / height) * spans.length),
    };
  };
  const ordered = ([a, b]: Interval): Interval => [Math.min(a, b), Math.max(a, b)];
  const begin = (event: PointerEvent) => {
    (event.currentTarget as Element).setPointerCapture(event.pointerId);
    setDrag([placeOf(event).time, placeOf(event).time]);
  };
  const end = (event: PointerEvent) => {
    const { time, row } = placeOf(event);
    if (drag && Math.abs(time - drag[0]) > DRAG_MIN * duration) onView(ordered([drag[0], time]));
    else onSelect(spans[Math.min(row, spans.length - 1)]);
    setDrag(null);
  };
  const marked = drag ? ordered(drag) : view;
  return (
    <div
      class="minimap"
      title="Drag to zoom in"
      onPointerDown={begin}
      onPointerUp={end}
      onPointerCancel={() => setDrag(null)}
      onPointerMove={(event) => drag && setDrag([drag[0], placeOf(event).time])}
    >
      <canvas ref={canvas} width={WIDTH} height={HEIGHT} role="img" aria-label="Overview of the trace" />
      {marked && (
        <i
          style={{ left: `${(100 * marked[0]) / duration}%`, width: `${(100 * (marked[1] - marked[0])) / duration}%` }}
        />
      )}
    </div>
  );
}
