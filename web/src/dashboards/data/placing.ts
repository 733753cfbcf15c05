/* Puts new and moved panels into the rows of a dashboard's JSON, in any of its schemas. Nothing here uses the document. */
import { removePanel, specOf, storePositions } from "./edits";
import { COLUMNS, sectionsOf, type Placed, type Section } from "./layout";
import type { GridPos, Json, Panel } from "./model";
import { classicOf } from "./resources";

/** Returns the sections of a dashboard without repeats. One without panels has an empty section. */
export function editableSections(json: Json): Section[] {
  const dashboard = classicOf(json);
  const sections = sectionsOf(dashboard, new Map());
  return sections.length > 0
    ? sections
    : [{ key: "0", title: null, collapsed: false, scope: new Map(), panels: [], row: dashboard.rows?.[0] }];
}

/** Returns the place for a further panel: beside the last one if there is room, and else below all others. */
export function freePlace({ panels }: Section, w: number, h: number): GridPos {
  const bottomFrom = (x: number) =>
    Math.max(
      0,
      ...panels.filter(({ position }) => position.x + position.w > x).map(({ position }) => position.y + position.h),
    );
  const last = panels.at(-1)?.position;
  const x = last ? last.x + last.w : 0;
  return last && x + w <= COLUMNS && bottomFrom(x) <= last.y
    ? { x, y: last.y, w, h }
    : { x: 0, y: bottomFrom(0), w, h };
}

/** Two editors who add a panel to the same version must not give it the same id. */
export const newPanelId = (): number => 1 + Math.floor(Math.random() * 1e9);

/** Returns a panel of the classic model as an element of V2. */
function elementOf({ id, type, title, targets = [], options = {}, fieldConfig }: Panel): Json {
  const queries = targets.map(({ refId, datasource, ...spec }) => ({
    kind: "PanelQuery",
    spec: {
      refId,
      hidden: false,
      query: { kind: "DataQuery", group: (datasource as Json)?.type ?? "prometheus", version: "v0", spec },
    },
  }));
  return {
    kind: "Panel",
    spec: {
      id,
      title,
      data: { kind: "QueryGroup", spec: { queries, transformations: [], queryOptions: {} } },
      vizConfig: { kind: "VizConfig", group: type, spec: { options, fieldConfig } },
    },
  };
}

/** Puts a panel into a section, and takes it from the one that it was in, if any. `sections` is of no use afterwards. */
export function placePanel(json: Json, sections: Section[], placed: Placed, section: Section, position: GridPos): void {
  const { panel } = placed;
  const spec = specOf(json);
  const layout = section.row?.layout;
  const name = panel.origin?.item.spec.element.name ?? `panel-${panel.id}`;
  const element = layout && (spec.elements[name] ?? elementOf(panel));
  removePanel(json, panel);
  if (layout) {
    const { x: _x, y: _y, width: _width, height: _height, ...kept } = panel.origin?.item.spec ?? {};
    const item = { kind: `${layout.kind}Item`, spec: { ...kept, element: { kind: "ElementReference", name } } };
    spec.elements[name] = element;
    (layout.spec.items ??= []).push(item);
    panel.origin = { layout, item, element: element.spec };
  } else {
    const holder = section.row ?? (section.heading?.collapsed ? section.heading : spec);
    (holder.panels ??= []).push(panel);
  }
  for (const one of sections) one.panels = one.panels.filter((other) => other.panel !== panel);
  section.panels.push({ ...placed, position });
  storePositions(classicOf(json), sections);
}
