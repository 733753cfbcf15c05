/* When an alert has fired, or would have. */
import { useState } from "preact/hooks";
import { browseSeries, withWarnings, type Labels } from "../api";
import { parseDuration, plural, seriesText, spanText, timeText } from "../format";
import { useFresh } from "../loading";
import { querySeries } from "../loki/api";
import { Choice, Notes, Problem, Table, type Column } from "../parts";
import { present } from "../place";
import { runsOf, type Run } from "../series";
import "./page.css";

/** Seconds. A week of such steps is just below the 11,000 points that a query may have. */
export const STEP = 60;
const RANGES = ["1h", "6h", "1d", "7d"].map((text) => [text, text] as const);

interface FiringsProps {
  query: string;
  isLogQL?: boolean;
  /** The rule's `for` in seconds. */
  hold?: number;
  verb: string;
}

export function Firings({ query, isLogQL, hold, verb }: FiringsProps) {
  const [range, setRange] = useState("1d");
  const { data, error } = useFresh(
    async (signal) => {
      const end = present();
      const params = { query, start: end - parseDuration(range)!, end, step: STEP };
      const load = isLogQL ? querySeries : browseSeries;
      const { data: series, warnings } = await withWarnings((warn) => load("query_range", params, signal, warn));
      return { ...params, series, warnings };
    },
    [query, range],
  );
  const runs = runsOf(data?.series ?? [], STEP, hold);
  const share = (seconds: number) => `${(100 * seconds) / (data!.end - data!.start)}%`;
  const columns: Column<Run>[] = [
    {
      title: "labels",
      cell: ({ metric: { __name__, alertname, alertstate, ...labels } }) => <code>{seriesText(labels)}</code>,
    },
    { title: "from", number: true, cell: ({ start }) => timeText(start).slice(5, 16) },
    {
      title: "for",
      number: true,
      cell: ({ start, end }) => spanText(end - start + STEP) + (end > data!.end - STEP ? ", until now" : ""),
    },
  ];
  return (
    <div>
      <div class="tools">
        <Choice label="Range of the history" value={range} options={RANGES} onChange={setRange} />
        <span role="status">
          {data && `${verb} ${plural(runs.length, "time")} in the last ${range}, to the minute.`}
        </span>
      </div>
      <Problem error={error} />
      <Notes texts={data?.warnings} />
      {runs.length > 0 && (
        <>
          <div class="alert-strip">
            {runs.slice(0, 2000).map(({ start, end }) => (
              <i style={{ right: share(data!.end - end), width: share(end - start + STEP) }} />
            ))}
          </div>
          <Table label={verb} columns={columns} rows={runs} max={5} />
        </>
      )}
    </div>
  );
}

export const AlertHistory = ({ labels }: { labels: Labels }) => {
  const selector = seriesText({ ...labels, __name__: "ALERTS", alertstate: "firing" });
  /* The first part covers groups with a long interval, the second alerts that end within a step. */
  return <Firings verb="Fired" query={`${selector} or last_over_time(${selector}[${STEP}s])`} />;
};
