/* The logs panel. */
import { withWarnings } from "../../api";
import { useLoaded } from "../../loading";
import { queryLines } from "../../loki/api";
import { Lines } from "../../logs/lines";
import { Notes, Problem } from "../../parts";
import { clamp, numberOf } from "../data/model";
import type { PanelProps } from "./props";

const LINES = 100;

export default function LogsPanel({ panel, queries, period }: PanelProps) {
  const { data: answer, error } = useLoaded(
    (signal) =>
      withWarnings(async (warn) => {
        const found = await Promise.all(
          queries.map(({ target }) =>
            queryLines(
              target.expr,
              period,
              { limit: clamp(numberOf(target.maxLines) ?? LINES, 1, 1000) },
              signal,
              warn,
            ),
          ),
        );
        return found
          .flat()
          .sort((a, b) => Number(b.time - a.time) * (panel.options?.sortOrder === "Ascending" ? -1 : 1));
      }),
    [queries],
  );
  if (error || !answer) return <Problem error={error} />;
  if (answer.data.length === 0 && answer.warnings.length === 0) return <p class="dash-nothing">No lines</p>;
  return (
    <div class="dash-logs">
      <Notes texts={answer.warnings} />
      <Lines entries={answer.data} cut={!panel.options?.wrapLogMessage} />
    </div>
  );
}
