/* Counts the dashboards that need no note. tests/deploy/fleet.py runs it with their files. Each query gets one made-up series, so that
 * transformations run. Notes that depend on real data, and errors of queries, are not counted. */
import { readFileSync } from "node:fs";
import { annotationsOf } from "../../src/dashboards/data/annotations";
import { contentOf, unsupportedIn, unsupportedTimes } from "../../src/dashboards/data/content";
import { sectionsOf } from "../../src/dashboards/data/layout";
import { upgraded } from "../../src/dashboards/data/legacy";
import type { Reply } from "../../src/dashboards/data/load";
import { periodOf, queriesOf } from "../../src/dashboards/data/queries";
import { classicOf } from "../../src/dashboards/data/resources";
import { extended, resolveVariables, timeValues } from "../../src/dashboards/data/variables";

const PERIOD = { start: 1767222000, end: 1767225600 };
const some = async () => ["a"];

async function notesOf(file: string): Promise<string[]> {
  const dashboard = classicOf(JSON.parse(readFileSync(file, "utf8")));
  const given = extended(new Map(), timeValues(PERIOD.start, PERIOD.end, 15, 15));
  const { variables, scope } = await resolveVariables(dashboard.templating?.list ?? [], new URLSearchParams(), given, {
    labelValues: some,
    labelNames: some,
    results: some,
    series: some,
  });
  const notes = [...unsupportedTimes(dashboard), ...variables.flatMap(({ error }) => (error ? String(error) : []))];
  if (annotationsOf(dashboard).some((one) => one.enable && !(one.expr ?? one.target?.expr))) notes.push("annotations");
  for (const placed of sectionsOf(dashboard, scope).flatMap(({ panels }) => panels)) {
    const panel = upgraded(placed.panel);
    const replies = queriesOf(panel, placed.position.w, periodOf(panel, PERIOD, scope, notes), placed.scope, notes).map(
      (query): Reply => ({
        query,
        series: [{ metric: { instance: "a" }, values: [[query.end, "1"]] }],
        exemplars: [],
        warnings: [],
      }),
    );
    notes.push(...unsupportedIn(panel, placed.scope));
    contentOf(replies, panel, placed.scope, false, notes);
  }
  return [...new Set(notes)];
}

void Promise.all(process.argv.slice(2).map((file) => notesOf(file).catch((error) => [String(error)]))).then((all) =>
  console.log(JSON.stringify(all)),
);
