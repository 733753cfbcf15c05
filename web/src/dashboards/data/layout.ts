/* Arranges the panels of a dashboard in rows on a grid of 24 columns, and repeats them for the values of variables. */
import { clamp, numberOf, type Dashboard, type GridPos, type Panel } from "./model";
import type { Scope } from "./variables";

export const COLUMNS = 24;
/** Repeated rows of repeated panels could otherwise stall the browser. */
export const PANELS_MAX = 1000;
const ROWS_MAX = 200;
const UNIT_PIXELS = 38; /* The height of a unit of the grid, with its gap. */

export interface Placed {
  /** Identifies the panel in addresses. */
  key: string;
  /** As it is in the JSON. */
  panel: Panel;
  position: GridPos;
  scope: Scope;
}

export interface Section {
  key: string;
  /** Null for the panels above the first row. */
  title: string | null;
  collapsed: boolean;
  scope: Scope;
  panels: Placed[];
  /** The panel that begins it, if the dashboard has such rows. */
  heading?: Panel;
  /** Its item of `rows`, if the dashboard has these. */
  row?: NonNullable<Dashboard["rows"]>[number];
}

interface Row {
  row?: Section["row"];
  title: string | null;
  collapsed?: boolean;
  repeat?: string;
  /** The height of panels that have no gridPos. */
  height?: number;
  heading?: Panel;
  panels: Panel[];
}

export const byPosition = (a: Panel, b: Panel) =>
  a.gridPos && b.gridPos ? a.gridPos.y - b.gridPos.y || a.gridPos.x - b.gridPos.x : 0;

function rowsOf(dashboard: Dashboard): Row[] {
  const old = (dashboard.rows ?? []).map((row): Row => ({
    row,
    title: row.showTitle || row.collapse ? (row.title ?? "") : null,
    collapsed: row.collapse,
    repeat: row.repeat,
    height: Math.ceil((numberOf(row.height) ?? 250) / UNIT_PIXELS),
    panels: row.panels ?? [],
  }));
  const rows: Row[] = [{ title: null, panels: [] }];
  for (const panel of [...(dashboard.panels ?? [])].sort(byPosition)) {
    if (panel.type !== "row") rows.at(-1)!.panels.push(panel);
    else
      rows.push({
        title: panel.title ?? "",
        collapsed: panel.collapsed,
        heading: panel,
        repeat: panel.repeat,
        panels: [...(panel.panels ?? [])].sort(byPosition),
      });
  }
  return [...old, ...rows].filter((row) => row.title !== null || row.panels.length > 0);
}

/** Returns a scope for each value of a variable, in which the variable has only this value. */
function repeated(name: string | undefined, scope: Scope, max: number): { suffix: string; scope: Scope }[] {
  const binding = name ? scope.get(name) : undefined;
  if (!binding || binding.values.length === 0) return [{ suffix: "", scope }];
  return binding.values.slice(0, max).map((value) => ({
    suffix: `-${value}`,
    scope: new Map(scope).set(name!, {
      values: [value],
      text: binding.values.length > 1 || binding.isAll ? value : binding.text,
      isMulti: binding.isMulti,
    }),
  }));
}

/** Returns the scope of the first copy of a panel, which stands for all copies in the editor. */
export const firstCopyScope = ({ heading, row }: Section, panel: Panel, scope: Scope): Scope =>
  repeated(panel.repeat, repeated((heading ?? row)?.repeat, scope, 1)[0].scope, 1)[0].scope;

const whole = (value: unknown, otherwise: number, low: number, high: number) =>
  clamp(Math.round(numberOf(value) ?? otherwise), low, high);

/** Moves each panel up until it meets another one. Panels without a position follow each other from left to right. */
function place(row: Row, rowKey: string, rowScope: Scope, room: number): Placed[] {
  const bottoms = new Array<number>(COLUMNS).fill(0);
  const placed: Placed[] = [];
  let next = 0;
  for (const [n, panel] of row.panels.entries()) {
    if ("repeatPanelId" in panel) continue; /* A copy that an old Grafana has saved. */
    const copies = repeated(panel.repeat, rowScope, PANELS_MAX);
    const across =
      copies.length > 1 && panel.repeatDirection !== "v"
        ? Math.min(copies.length, whole(panel.maxPerRow, 4, 1, 12))
        : 0;
    const w = across ? Math.floor(COLUMNS / across) : whole(panel.gridPos?.w, 2 * (panel.span ?? 6), 1, COLUMNS);
    const h = whole(panel.gridPos?.h, row.height ?? 9, 2, 100);
    for (const [copy, { suffix, scope }] of copies.entries()) {
      if (placed.length >= room) return placed;
      const x = across ? (copy % across) * w : whole(panel.gridPos?.x, next + w > COLUMNS ? 0 : next, 0, COLUMNS - w);
      const y = Math.max(...bottoms.slice(x, x + w));
      bottoms.fill(y + h, x, x + w);
      next = x + w;
      placed.push({ key: `${rowKey}.${n}${suffix}`, panel, position: { x, y, w, h }, scope });
    }
  }
  return placed;
}

export function sectionsOf(dashboard: Dashboard, outer: Scope): Section[] {
  const sections: Section[] = [];
  let room = PANELS_MAX;
  for (const [n, row] of rowsOf(dashboard).entries()) {
    for (const { suffix, scope } of repeated(row.repeat, outer, ROWS_MAX)) {
      if (room <= 0) return sections;
      const panels = place(row, n + suffix, scope, room);
      room -= Math.max(1, panels.length);
      sections.push({
        key: n + suffix,
        title: row.title,
        collapsed: Boolean(row.collapsed),
        scope,
        panels,
        heading: row.heading,
        row: row.row,
      });
    }
  }
  return sections;
}

/* ---- Changes ---- */

/** Returns a dashboard with one more panel: beside the last one if there is room, and else below all others. */
export function withPanel(dashboard: Dashboard, panel: Panel): Dashboard {
  if (dashboard.rows?.length) return { ...dashboard, rows: [...dashboard.rows, { panels: [{ ...panel, span: 6 }] }] };
  const panels = [...(dashboard.panels ?? [])];
  const last = [...panels].sort(byPosition).at(-1);
  if (last && !last.gridPos) return { ...dashboard, panels: [...panels, panel] };
  let y = panels.reduce((bottom, { gridPos }) => Math.max(bottom, gridPos ? gridPos.y + gridPos.h : 0), 0);
  /* Otherwise the panel would be hidden in the last row. */
  if (last?.collapsed)
    panels.push({
      type: "row",
      title: "Added",
      collapsed: false,
      panels: [],
      gridPos: { x: 0, y: y++, w: COLUMNS, h: 1 },
    });
  const beside =
    last?.type !== "row" && last?.gridPos && last.gridPos.x + last.gridPos.w <= 12 ? last.gridPos : undefined;
  return {
    ...dashboard,
    panels: [...panels, { ...panel, gridPos: { x: beside ? 12 : 0, y: beside?.y ?? y, w: 12, h: 8 } }],
  };
}
