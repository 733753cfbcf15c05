/* The heatmap panel, for histograms. */
import { useMemo } from "preact/hooks";
import { Heatmap } from "../../heatmap";
import { markOf } from "../../results";
import { gridOf, heatOf } from "../../series";
import { unitOf } from "../../unit-guess";
import { unitText } from "../data/units";
import type { PanelProps } from "./props";

export function HeatmapPanel({ panel, title, replies, onZoom }: PanelProps) {
  const shown = useMemo(() => {
    const { start, end, step, target } = replies[0]!.query;
    const unit = panel.options?.yAxis?.unit;
    return {
      heat: heatOf(replies.flatMap((reply) => reply.series)),
      times: gridOf(start, end, step),
      marks: replies.flatMap((reply) => reply.exemplars).map(markOf),
      unit: unit ? (value: number, more = 0) => unitText(value, unit, null, more) : unitOf(target.expr, true),
    };
  }, [replies]);
  if (shown.heat)
    return (
      <div class="dash-graph">
        <Heatmap {...shown} heat={shown.heat} label={`${title}: heatmap`} onZoom={onZoom} />
      </div>
    );
  const areHistograms = replies.some((reply) => reply.series.some((one) => one.histograms || "le" in one.metric));
  return (
    <p class="dash-nothing">
      {areHistograms ? "No events" : "Not supported: a heatmap of series that are not histograms."}
    </p>
  );
}
