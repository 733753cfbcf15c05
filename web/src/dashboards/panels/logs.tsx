/* The logs panel. */
import { queryLines } from "../../loki/api";
import { Lines } from "../../logs/lines";
import { Problem, useLoaded } from "../../parts";
import { clamp, numberOf } from "../data/model";
import type { PanelProps } from "./props";

const LINES = 100;

export default function LogsPanel({ panel, queries, period }: PanelProps) {
  const { data, error } = useLoaded(
    async (signal) => {
      const found = await Promise.all(
        queries.map(({ target }) =>
          queryLines(target.expr, period, { limit: clamp(numberOf(target.maxLines) ?? LINES, 1, 1000) }, signal),
        ),
      );
      return found.flat().sort((a, b) => Number(b.time - a.time) * (panel.options?.sortOrder === "Ascending" ? -1 : 1));
    },
    [queries],
  );
  if (error || !data) return <Problem error={error} />;
  if (data.length === 0) return <p class="dash-nothing">No lines</p>;
  return (
    <div class="dash-logs">
      <Lines entries={data} cut={!panel.options?.wrapLogMessage} />
    </div>
  );
}
