/* Converts Grafana's resources to the classic model, which the viewer reads. A V1 resource has the classic model in `spec`. V2 has a model
 * of its own, in which each part is a `kind` with a `spec`. Source: Grafana documentation, "Dashboard JSON schema v2". */
import { COLUMNS } from "./layout";
import { clamp, lookUp, numberOf, type Dashboard, type Json, type Panel, type VariableModel } from "./model";

type Row = NonNullable<Dashboard["rows"]>[number];

/* The classic model has the index of these names. */
const HIDES = ["dontHide", "hideLabel", "hideVariable"];
const SORTS = [
  "disabled",
  ...["alphabetical", "numerical", "alphabeticalCaseInsensitive", "natural"].flatMap((by) => [by + "Asc", by + "Desc"]),
];
const AUTO_HEIGHTS: Record<string, number> = { short: 5, tall: 14 };

/** Returns the plugin of a query, a visualization or a transformation. Early versions of V2 have it as the kind. */
const pluginOf = ({ group, kind }: Json): string => group ?? kind;

const sourceOf = (query: Json) => ({ type: pluginOf(query), uid: query.datasource?.name });

function variableOf({ kind, group, spec }: Json): VariableModel {
  const type = kind === "TextVariable" ? "textbox" : kind.replace(/Variable$/, "").toLowerCase();
  const query = type === "query" ? spec.query?.spec : undefined;
  return {
    ...spec,
    type,
    hide: HIDES.indexOf(spec.hide),
    sort: Math.max(0, SORTS.indexOf(spec.sort)),
    query: query?.__legacyStringValue ?? query ?? spec.pluginId ?? spec.query,
    datasource: query ? sourceOf(spec.query) : (spec.datasource ?? { type: group }),
  };
}

function panelOf({ data, vizConfig, ...rest }: Json): Panel {
  const { queries, transformations, queryOptions } = data?.spec ?? {};
  return {
    ...rest,
    ...queryOptions,
    ...vizConfig?.spec,
    type: vizConfig ? pluginOf(vizConfig) : "unknown",
    targets: queries?.map(({ spec: { query, refId, hidden } }: Json) => ({
      ...query.spec,
      refId,
      hide: hidden,
      datasource: sourceOf(query),
    })),
    transformations: transformations?.map((one: Json) => ({ id: pluginOf(one), ...one.spec })),
  };
}

/** Returns the panels of a grid, from top to bottom. The items of an automatic grid have no positions. */
function gridPanels(layout: Json, elements: Json, unsupported: string[]): Panel[] {
  const { kind, spec: grid } = layout;
  const across = clamp(numberOf(grid.maxColumnCount) ?? 3, 1, COLUMNS);
  const [w, h] = [Math.floor(COLUMNS / across), lookUp(AUTO_HEIGHTS, grid.rowHeightMode) ?? 9];
  const items: Json[] = grid.items ?? [];
  return items
    .map(({ spec: { element, repeat, x, y, width, height } }, n) => ({
      ...panelOf(lookUp(elements, element?.name)?.spec ?? {}),
      gridPos:
        kind === "AutoGridLayout"
          ? { x: (n % across) * w, y: Math.floor(n / across) * h, w, h }
          : { x, y, w: width, h: height },
      origin: { layout, item: items[n], element: lookUp(elements, element?.name)?.spec ?? {} },
      repeat: repeat?.value,
      repeatDirection: repeat?.direction,
      maxPerRow: repeat?.maxPerRow ?? grid.maxColumnCount,
      unsupported,
    }))
    .sort((a, b) => a.gridPos.y - b.gridPos.y || a.gridPos.x - b.gridPos.x);
}

/** Returns a row for each grid in a layout. Tabs become rows, and nested rows get the titles of those around them. */
function rowsOf(layout: Json, elements: Json, outer: Row, unsupported: string[]): Row[] {
  const sections: Json[] | undefined = layout.spec.rows ?? layout.spec.tabs;
  if (!sections) return [{ ...outer, layout, panels: gridPanels(layout, elements, unsupported) }];
  return sections.flatMap(({ spec }) => {
    const title = [outer.title, !spec.hideHeader && spec.title].filter(Boolean).join(" / ");
    const row = {
      title,
      showTitle: title !== "",
      collapse: outer.collapse || spec.collapse,
      repeat: spec.repeat?.value ?? outer.repeat,
    };
    return rowsOf(spec.layout, elements, row, [
      ...unsupported,
      ...(spec.repeat && outer.repeat ? ["nested repeats of rows"] : []),
      ...(spec.variables?.length ? ["variables of a row"] : []),
    ]);
  });
}

/** Returns a dashboard in the classic model: `json` itself, if it has this model. */
export function classicOf(json: Json): Dashboard {
  const spec = json.title === undefined ? json.spec : json;
  if (!spec.elements || !spec.layout) return spec;
  const { title, tags, links, timeSettings, variables, layout, elements } = spec;
  return {
    title,
    tags,
    links,
    time: timeSettings,
    timezone: timeSettings?.timezone,
    weekStart: timeSettings?.weekStart,
    timepicker: timeSettings,
    annotations: {
      list: spec.annotations?.map(({ spec: one }: Json) => ({
        ...one,
        ...one.legacyOptions,
        ...one.query?.spec,
        datasource: one.query ? sourceOf(one.query) : one.datasource,
      })),
    },
    refresh: timeSettings?.autoRefresh,
    templating: { list: variables?.map(variableOf) },
    rows: rowsOf(layout, elements, {}, []),
  };
}
