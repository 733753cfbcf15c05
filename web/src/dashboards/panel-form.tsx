/* The dialog in which a panel is edited. */
import { useState } from "preact/hooks";
import { Dialog, Form } from "../parts";
import { SERIES_PANELS } from "./data/content";
import { isMovable, type PanelEdit, type QueryEdit } from "./data/edits";
import { COLUMNS, type Placed } from "./data/layout";
import { upgraded } from "./data/legacy";
import type { GridPos } from "./data/model";

const UNITS = ["short", "percent", "percentunit", "s", "ms", "bytes", "decbytes", "Bps", "bps", "reqps", "ops"];
const COLOURS = ["green", "yellow", "orange", "red", "blue", "purple", "transparent"];
const POSITION = [
  ["x", "Column", 0, COLUMNS - 1],
  ["y", "Line", 0, 10000],
  ["w", "Width", 1, COLUMNS],
  ["h", "Height", 2, 100],
] as const;

const changed = <T,>(list: T[], at: number, part: Partial<T>) =>
  list.map((one, n) => (n === at ? { ...one, ...part } : one));
const without = <T,>(list: T[], at: number) => list.filter((_, n) => n !== at);
const options = (values: (string | undefined)[]) => [...new Set(values)].map((one) => <option key={one}>{one}</option>);

/** Returns the attributes of a field with a value. */
const bound = (value: string | undefined, set: (text: string) => void) => ({
  value: value ?? "",
  onInput: (event: Event) => set((event.currentTarget as HTMLInputElement).value),
});

interface PanelFormProps {
  placed: Placed;
  /** The titles of the rows, and the index of the one that has the panel. */
  rows: string[];
  row: number;
  onApply(edit: PanelEdit, position: Partial<GridPos>, row: number): void;
  /** A new panel has none. */
  onRemove?: () => void;
  onClose(): void;
}

export function PanelForm({ placed, rows, row, onApply, onRemove, onClose }: PanelFormProps) {
  const [chosenRow, chooseRow] = useState(row);
  const panel = upgraded(placed.panel);
  const [edit, setEdit] = useState<PanelEdit>({});
  const [position, setPosition] = useState<Partial<GridPos>>({});
  const set = (part: PanelEdit) => setEdit((before) => ({ ...before, ...part }));
  const { defaults } = panel.fieldConfig ?? {};
  const {
    title = panel.title,
    type = panel.type,
    unit = panel.options?.yAxis?.unit ?? defaults?.unit,
    steps = defaults?.thresholds?.steps?.length ? defaults.thresholds.steps : [{ color: "green", value: null }],
    queries = Array.from(panel.targets ?? [], ({ expr, legendFormat }, from): QueryEdit => ({
      from,
      expr,
      legendFormat,
    })),
  } = edit;
  return (
    <Dialog title={onRemove ? "Edit the panel" : "Add a panel"} onClose={onClose}>
      <Form action="Apply" onSubmit={async () => onApply(edit, position, chosenRow)}>
        <div class="beside">
          <label>
            Title <input {...bound(title, (title) => set({ title }))} />
          </label>
          <label>
            Type{" "}
            <select {...bound(type, (type) => set({ type }))}>{options([panel.type, ...SERIES_PANELS, "logs"])}</select>
          </label>
          <label>
            Unit <input list="units" {...bound(unit, (unit) => set({ unit }))} />
          </label>
          <datalist id="units">{options(UNITS)}</datalist>
        </div>
        {queries.map((query, n) => (
          <div class="dash-form-row">
            <label>
              Query {n + 1}{" "}
              <textarea
                rows={2}
                spellcheck={false}
                {...bound(query.expr, (expr) => set({ queries: changed(queries, n, { expr }) }))}
              />
            </label>
            <label>
              Legend {n + 1}{" "}
              <input
                {...bound(query.legendFormat, (legendFormat) =>
                  set({ queries: changed(queries, n, { legendFormat }) }),
                )}
              />
            </label>
            <button
              type="button"
              aria-label={`Remove query ${n + 1}`}
              onClick={() => set({ queries: without(queries, n) })}
            >
              ✕
            </button>
          </div>
        ))}
        {steps.map((step, n) => (
          <div class="dash-form-row" key={`${steps.length} ${n}`}>
            {n === 0 ? (
              <span class="quiet">Below all thresholds</span>
            ) : (
              <label>
                Threshold {n}
                {defaults?.thresholds?.mode === "percentage" && " in %"}{" "}
                <input
                  type="number"
                  step="any"
                  required
                  defaultValue={step.value ?? ""}
                  onChange={(event) => set({ steps: changed(steps, n, { value: event.currentTarget.valueAsNumber }) })}
                />
              </label>
            )}
            <label>
              Colour{" "}
              <select {...bound(step.color, (color) => set({ steps: changed(steps, n, { color }) }))}>
                {options([...COLOURS, step.color])}
              </select>
            </label>
            <button
              type="button"
              disabled={n === 0}
              aria-label={`Remove threshold ${n}`}
              onClick={() => set({ steps: without(steps, n) })}
            >
              ✕
            </button>
          </div>
        ))}
        <div class="links">
          <button type="button" onClick={() => set({ queries: [...queries, { expr: "" }] })}>
            Add query
          </button>
          <button type="button" onClick={() => set({ steps: [...steps, { color: "red" }] })}>
            Add threshold
          </button>
          {onRemove && (
            <button type="button" onClick={onRemove}>
              Remove this panel
            </button>
          )}
        </div>
        {rows.length > 1 && (
          <label>
            Row{" "}
            <select value={chosenRow} onChange={(event) => chooseRow(event.currentTarget.selectedIndex)}>
              {rows.map((name, n) => (
                <option key={n} value={n}>
                  {name}
                </option>
              ))}
            </select>
          </label>
        )}
        {isMovable(panel) ? (
          <div class="beside">
            {POSITION.map(([key, text, min, max]) => (
              <label>
                {text}{" "}
                <input
                  type="number"
                  required
                  min={min}
                  max={max}
                  defaultValue={placed.position[key]}
                  onChange={(event) => setPosition({ ...position, [key]: event.currentTarget.valueAsNumber })}
                />
              </label>
            ))}
          </div>
        ) : (
          <p class="quiet">An automatic grid decides its place and size.</p>
        )}
      </Form>
    </Dialog>
  );
}
