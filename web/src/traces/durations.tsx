/* The heatmap of a search in the whole range, and the comparison of its slow spans with the others. */
import { useState } from "preact/hooks";
import { withWarnings } from "../api";
import { numberText, percentText, plural } from "../format";
import { Heatmap } from "../heatmap";
import { tracesHref } from "../links";
import { useFresh } from "../loading";
import { Notes, Problem, Table, type Column } from "../parts";
import type { Period } from "../range";
import { chooseStep, gridOf } from "../series";
import { queryMetrics, queryTotals } from "./api";
import { differencesOf, durationHeat, slowBound, type Difference } from "./distribution";

const TOP = 20;
const NO_MARKS: never[] = [];

const secondsText = (seconds: number) => numberText(Number(seconds.toPrecision(3)), "seconds");

function Comparison({ spans, period, bound }: { spans: string; period: Period; bound: number }) {
  const slow = `{ duration > ${Math.round(bound * 1e9)}ns }`;
  const { data: answer, error } = useFresh(
    (signal) => withWarnings((warn) => queryTotals(`${spans} | compare(${slow}, ${TOP})`, period, signal, warn)),
    [spans, bound],
    period,
  );
  if (!answer) return error ? <Problem error={error} /> : <p aria-busy="true" />;
  const data = differencesOf(answer.data, TOP);
  const columns: Column<Difference>[] = [
    { title: "attribute", cell: (one) => <code>{one.attribute}</code> },
    { title: "value", cell: (one) => <b>{one.value}</b> },
    { title: "of the slow spans", number: true, cell: (one) => percentText(one.slow) },
    { title: "of the others", number: true, cell: (one) => (one.isBound ? "≤ " : "") + percentText(one.others) },
  ];
  return (
    <>
      <p>
        <a href={tracesHref(`${spans} | ${slow}`)}>{plural(data.slowCount, "slow span")}</a> and{" "}
        {plural(data.otherCount, "other")}. {data.differences.length === 0 && "No attribute sets them apart."}
      </p>
      <Notes texts={answer.warnings} />
      {data.differences.length > 0 && (
        <Table label="What sets the slow spans apart" columns={columns} rows={data.differences} max={10} />
      )}
    </>
  );
}

export function Durations({
  query,
  period,
  onZoom,
}: {
  query: string;
  period: Period;
  onZoom(from: number, to: number): void;
}) {
  const spans = query || "{ nestedSetParent < 0 }";
  const [bound, setBound] = useState<number>();
  const { data, error } = useFresh(
    async (signal) => {
      const step = chooseStep(period.end - period.start, 120);
      const [start, end] = [Math.floor(period.start / step) * step, Math.ceil(period.end / step) * step];
      const heat = durationHeat(
        await queryMetrics(`${spans} | histogram_over_time(duration)`, { start, end }, step, signal),
      );
      return heat && { heat, times: gridOf(start, end, step), period: { start, end } };
    },
    [spans],
    period,
  );
  if (!data) return error ? <p class="note">There is no heatmap for this search: {(error as Error).message}</p> : null;
  const { heat, times } = data;
  const suggested = slowBound(heat);
  return (
    <section class="card trace-durations" aria-label="Durations">
      <div class="links">
        <b>
          {plural(
            heat.cells.reduce((sum, { count }) => sum + count, 0),
            query ? "matching span" : "root span",
          )}{" "}
          in the range
        </b>
        {suggested && (
          <button
            type="button"
            aria-pressed={bound !== undefined}
            onClick={() => setBound(bound ? undefined : suggested)}
          >
            What sets the slow ones apart?
          </button>
        )}
        {bound && (
          <label>
            Slower than{" "}
            <select value={bound} onChange={(event) => setBound(Number(event.currentTarget.value))}>
              {heat.bounds.slice(1, -1).map((one) => (
                <option value={one}>{secondsText(one)}</option>
              ))}
            </select>
          </label>
        )}
      </div>
      <Heatmap
        heat={heat}
        times={times}
        unit={secondsText}
        marks={NO_MARKS}
        label="Heatmap of the durations"
        onZoom={onZoom}
      />
      {bound && <Comparison spans={spans} period={data.period} bound={bound} />}
    </section>
  );
}
