/* Changes the JSON of a dashboard in place, in any of its schemas. Only the members that an edit is about are touched, so all that the
 * viewer does not know stays. Nothing here uses the document. */
import { byPosition, type Section } from "./layout";
import { upgraded } from "./legacy";
import type { Dashboard, Json, Panel, Thresholds } from "./model";

export interface QueryEdit {
  /** The index of the query that it was. A new one has none. */
  from?: number;
  expr?: string;
  legendFormat?: string;
}

/** Has only what the user has changed. */
export interface PanelEdit {
  title?: string;
  type?: string;
  unit?: string;
  steps?: Thresholds["steps"];
  queries?: QueryEdit[];
}

function editQueries({ origin, targets = [] }: Panel, old: Json[], edits: QueryEdit[]): Json[] {
  const taken = new Set(targets.map(({ refId }, n) => refId ?? String.fromCharCode(65 + n)));
  const added = (): Json => {
    const refId = [..."ABCDEFGHIJKLMNOPQRSTUVWXYZ"].find((one) => !taken.has(one)) ?? `Q${taken.size}`;
    const { datasource, format, instant, range } = targets[0] ?? {};
    const query = old[0]?.spec?.query ?? { kind: "DataQuery", group: "prometheus", version: "v0" };
    taken.add(refId);
    return origin
      ? { kind: "PanelQuery", spec: { refId, hidden: false, query: { ...query, spec: { format, instant, range } } } }
      : { refId, datasource, format, instant, range };
  };
  return edits.map(({ from, ...texts }) => {
    const query = from === undefined ? added() : old[from];
    Object.assign(origin ? query.spec.query.spec : query, texts);
    return query;
  });
}

const OVER_TIME = ["timeseries", "heatmap", "state-timeline", "status-history"];

/** Makes a query return what a panel of another type shows. A graph can do nothing with the single row of a table. */
function adaptQuery(query: Json, type: string): void {
  if (type === "table") Object.assign(query, { format: "table", instant: true, range: false });
  else if (type === "heatmap") query.format = "heatmap";
  else if (query.format === "heatmap" || (query.format === "table" && type !== "barchart"))
    query.format = "time_series";
  if (!OVER_TIME.includes(type)) return;
  if (query.instant) Object.assign(query, { instant: false, range: true });
  if (query.queryType === "instant") query.queryType = "range";
}

export function editPanel(panel: Panel, { title, type, unit, steps, queries }: PanelEdit): void {
  /* Grafana does not know this name, which is only for the note of the viewer. */
  if ((type ?? (unit !== undefined || steps ? upgraded(panel).type : "")).startsWith("graph by "))
    throw new Error("Choose another type to change the unit or the thresholds of this panel.");
  const element = panel.origin?.element;
  if (title !== undefined) (element ?? panel).title = title;
  if (queries && element) {
    const { spec } = (element.data ??= { kind: "QueryGroup", spec: {} });
    spec.queries = editQueries(panel, spec.queries ?? [], queries);
  } else if (queries) {
    panel.targets = editQueries(panel, panel.targets ?? [], queries);
  }
  if (type && type !== upgraded(panel).type)
    for (const query of element ? (element.data?.spec.queries ?? []) : (panel.targets ?? [])) {
      adaptQuery(element ? query.spec.query.spec : query, type);
      /* Only Loki has lines. */
      if (type === "logs" && !element) query.datasource ??= { type: "loki" };
    }
  if (type === undefined && unit === undefined && !steps) return;

  /* An old type has these options elsewhere, so it is converted first, as Grafana does. */
  const present = upgraded(panel);
  if (present.type !== panel.type || (panel.type === "table" && "styles" in panel)) {
    const defaults = { ...panel.fieldConfig?.defaults, ...present.fieldConfig?.defaults };
    Object.assign(panel, present, {
      options: { ...panel.options, ...present.options },
      fieldConfig: { ...panel.fieldConfig, ...present.fieldConfig, defaults },
    });
    delete (panel as Json).styles;
  }
  const viz = element && (element.vizConfig ??= { kind: "VizConfig", group: panel.type, spec: {} });
  const look: Panel = viz?.spec ?? panel;
  if (type) (viz ?? panel)[!viz ? "type" : "group" in viz ? "group" : "kind"] = type;
  const defaults = ((look.fieldConfig ??= { overrides: [] }).defaults ??= {});
  if (unit !== undefined)
    ((type ?? panel.type) === "heatmap" ? ((look.options ??= {}).yAxis ??= {}) : defaults).unit = unit || undefined;
  if (!steps) return;
  const [base, ...others] = steps; /* Grafana relies on their order. */
  defaults.thresholds = {
    mode: "absolute",
    ...defaults.thresholds,
    steps: [base, ...others.sort((a, b) => Number(a.value) - Number(b.value))],
  };
  /* A graph would not show them otherwise. */
  if ((type ?? panel.type) === "timeseries" && (defaults.custom?.thresholdsStyle?.mode ?? "off") === "off")
    defaults.custom = { ...defaults.custom, thresholdsStyle: { mode: "line" } };
}

/** Returns the part that has the title and the panels. */
export const specOf = (json: Json): Json => (json.title === undefined ? json.spec : json);

export function removePanel(json: Json, panel: Panel): void {
  const spec = specOf(json);
  const { layout, item } = panel.origin ?? {};
  const lists: Json[][] = layout
    ? [layout.spec.items]
    : [spec, ...(spec.panels ?? []), ...(spec.rows ?? [])].map((one) => one.panels ?? []);
  for (const list of lists) if (list.includes(item ?? panel)) list.splice(list.indexOf(item ?? panel), 1);
  if (item && !JSON.stringify(spec.layout).includes(JSON.stringify(item.spec.element)))
    delete spec.elements[item.spec.element.name];
}

/** An automatic grid of V2 has no positions. */
export const isMovable = ({ origin }: Panel): boolean => origin?.layout.kind !== "AutoGridLayout";

/** Stores the positions of sections without repeats. In the classic model they also decide which row a panel is in, so all that follows
 * a changed section moves with it. */
export function storePositions(dashboard: Dashboard, sections: Section[]): void {
  let top = 0;
  for (const { heading, panels } of sections) {
    if (heading) heading.gridPos = { ...heading.gridPos, x: 0, y: top++, w: 24, h: 1 };
    for (const {
      panel,
      position: { x, y, w, h },
    } of panels) {
      if (panel.origin && isMovable(panel)) Object.assign(panel.origin.item.spec, { x, y, width: w, height: h });
      if (panel.span) panel.span = w / 2;
      panel.gridPos = { ...panel.gridPos, x, y: top + y, w, h };
    }
    top += Math.max(0, ...panels.map(({ position: { y, h } }) => y + h));
  }
  for (const row of dashboard.rows ?? []) row.panels?.sort(byPosition);
}
