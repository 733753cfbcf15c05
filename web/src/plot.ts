/* Charts that draw their own shapes on uPlot's axes. */
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { baseOptions } from "./graph";
import { isDark, useSettings } from "./settings";

export interface Plot extends Pick<uPlot.Options, "height" | "axes" | "scales"> {
  draw(u: uPlot): void;
  /** The pointer has moved to a place in the plotting area, or has left it (null). */
  point(u: uPlot, at: { left: number; top: number } | null): void;
  ready?(u: uPlot): void;
}

/** Returns the reference for the element that holds the chart. The chart is made again when `keys` or the settings change. */
export function usePlot(make: () => Plot, onZoom: (from: number, to: number) => void, keys: unknown[]) {
  const host = useRef<HTMLDivElement>(null);
  const zoom = useRef(onZoom);
  const { utc } = useSettings();
  zoom.current = onZoom;
  useEffect(() => {
    const element = host.current!;
    const { draw, point, ready, ...options } = make();
    const base = baseOptions(element, (from, to) => zoom.current(from, to));
    const moved = (u: uPlot) => point(u, u.cursor.left! >= 0 ? { left: u.cursor.left!, top: u.cursor.top! } : null);
    const made = new uPlot(
      {
        ...base,
        ...options,
        series: [{}, { paths: () => null, points: { show: false } }],
        cursor: { points: { show: false }, y: false, drag: { x: true, y: false, setScale: false } },
        hooks: { ...base.hooks, draw: [draw], setCursor: [moved] },
      },
      [
        [0, 1],
        [1, 1],
      ],
      element,
    ); /* uPlot draws no axes without data. */
    ready?.(made);
    const watch = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: made.height }));
    watch.observe(element);
    return () => {
      watch.disconnect();
      made.destroy();
    };
  }, [...keys, isDark(), utc]);
  return host;
}
