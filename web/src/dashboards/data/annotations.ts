/* The annotations of a dashboard: events from PromQL or LogQL, which its graphs mark. */
import { createContext } from "preact";
import type { Labels } from "../../api";
import type { Annotation } from "../../graph";
import { queryLines } from "../../loki/api";
import { secondsOf } from "../../loki/entry";
import type { Period } from "../../range";
import { runsOf } from "../../series";
import { cssColour } from "./colours";
import { run } from "./load";
import { lookUp, type Dashboard, type Json } from "./model";
import { queriesOf } from "./queries";
import { interpolate, type Scope } from "./variables";

const MODELS_MAX = 20;
const EVENTS_MAX = 200;

/** `filter` has the `ids` of the panels that show it, or with `exclude` of those that do not. */
export type Event = Annotation & { filter?: Json };
export const Events = createContext<Event[]>([]);

/** Grafana's built-in annotations are in its database, and so there are none. */
export const annotationsOf = ({ annotations }: Dashboard): Json[] =>
  (annotations?.list ?? []).filter((one) => !one.builtIn).slice(0, MODELS_MAX);

/** Says in `notes` what is missing. */
export async function loadEvents(
  model: Json,
  period: Period,
  scope: Scope,
  notes: string[],
  signal: AbortSignal,
  tenant?: string,
): Promise<Event[]> {
  const targets = [{ expr: model.expr ?? model.target?.expr, interval: model.step || model.target?.interval || "60s" }];
  const [query] = queriesOf({ type: "annotations", datasource: model.datasource, targets }, 24, period, scope, []);
  const textOf = (labels: Labels, otherwise: string) =>
    interpolate([model.titleFormat, model.textFormat].filter(Boolean).join(": "), scope, "text").replace(
      /\{\{\s*(.+?)\s*\}\}/g,
      (_, name) => lookUp(labels, name) ?? "",
    ) || otherwise;
  let events: Annotation[] = [];
  try {
    if (!query) throw new Error("only queries in PromQL and LogQL are supported.");
    if (query.language === "logql") {
      const entries = await queryLines(query.target.expr, period, { limit: EVENTS_MAX + 1 }, signal);
      events = entries.map((entry) => ({
        time: secondsOf(entry.time),
        text: textOf(entry.stream, entry.line.slice(0, 100)),
      }));
    } else {
      const { series, error } = await run(query, signal, tenant);
      if (error) throw error;
      const active = series.map(({ metric, values = [] }) => ({
        metric,
        values: values.filter(([, value]) => Number(value)),
      }));
      events = model.useValueForTime
        ? active.flatMap(({ metric, values }) =>
            [...new Set(values.map(([, ms]) => Number(ms) / 1000))].map((time) => ({
              time,
              text: textOf(metric, model.name),
            })),
          )
        : runsOf(active, query.step).map(({ metric, start, end }) => ({
            time: start,
            end,
            text: textOf(metric, model.name),
          }));
    }
  } catch (error) {
    notes.push(`The annotations “${model.name}” are missing: ${(error as Error).message}`);
  }
  events = events.filter(({ time }) => time >= period.start && time <= period.end).sort((a, b) => a.time - b.time);
  if (events.length > EVENTS_MAX) notes.push(`Only the latest ${EVENTS_MAX} annotations “${model.name}” are shown.`);
  return events.slice(-EVENTS_MAX).map((one) => ({ ...one, colour: cssColour(model.iconColor), filter: model.filter }));
}
