/* The patterns of the lines that a query selects, the most frequent first. */
import { TRUNCATED } from "../api";
import { countText, percentText } from "../format";
import { useFresh } from "../loading";
import { Notes, Problem, Table, type Column } from "../parts";
import type { Place } from "../place";
import { changedHref, type Period } from "../range";
import { chooseStep } from "../series";
import { boundParams, lokiBody } from "../loki/api";
import { append } from "./logql";
import { patternFilters } from "./pattern-filter";

const PATTERNS_MAX = 300;

interface Pattern {
  pattern: string;

  samples: [time: number, count: number][];
}

export function Patterns({ place, query, period }: { place: Place; query: string; period: Period }) {
  const range = period.end - period.start,
    step = chooseStep(range, 60);
  const { data: body, error } = useFresh(
    (signal): Promise<{ data: Pattern[]; warnings?: string[] }> =>
      lokiBody("patterns", { query, limit: PATTERNS_MAX, ...boundParams(period), step }, signal),
    [query],
    period,
  );
  if (!body) return error ? <Problem error={error} what="Cannot get the patterns." /> : <p aria-busy="true" />;
  const rows = body.data.map((one) => ({ ...one, count: one.samples.reduce((sum, [, count]) => sum + count, 0) }));
  const total = rows.reduce((sum, { count }) => sum + count, 0);
  const filtered = (how: "keep" | "drop", pattern: string) => ({
    query: append(
      query,
      patternFilters(
        pattern,
        rows.map((one) => one.pattern),
      )[how],
    ),
    search: null,
  });
  const columns: Column<(typeof rows)[0]>[] = [
    { title: "lines", number: true, by: (one) => one.count, cell: (one) => countText(one.count) },
    { title: "share", number: true, cell: (one) => percentText(one.count / total) },
    {
      title: "over time",
      cell: ({ samples }) => {
        const highest = Math.max(...samples.map(([, count]) => count));
        return (
          <svg class="log-spark" viewBox={`0 0 ${range} 1`} preserveAspectRatio="none" aria-hidden="true">
            <path
              d={samples.map(([time, count]) => `M${time - period.start},1v${-count / highest}h${step}V1`).join("")}
            />
          </svg>
        );
      },
    },

    {
      title: "pattern",
      cell: ({ pattern }) => (
        <a href={changedHref(place, { ...filtered("keep", pattern), view: null })} title="Show these lines">
          <code>{pattern}</code>
        </a>
      ),
    },
    {
      title: "filter",
      cell: ({ pattern }) => <a href={changedHref(place, filtered("drop", pattern))}>Exclude</a>,
    },
  ];
  return (
    <>
      <Notes texts={body.warnings?.filter((text) => text !== TRUNCATED)} />
      {body.warnings?.includes(TRUNCATED) && (
        <p class="note">These are the {PATTERNS_MAX} most frequent patterns, and the shares count only their lines.</p>
      )}
      <Table label="Patterns" columns={columns} rows={rows} sort={0} max={50} />
    </>
  );
}
