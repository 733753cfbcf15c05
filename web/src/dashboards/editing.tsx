/* A dashboard while it is being edited: a copy of its JSON, on grids of gridstack. */
import { GridStack, type GridItemHTMLElement } from "gridstack";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { download } from "../export";
import { Problem } from "../parts";
import type { Period } from "../range";
import { mayDrop } from "../unsaved";
import { Conflict } from "./conflict";
import { type Stored } from "./data/api";
import { isChanged, saveDraft, type Draft } from "./data/drafts";
import { editPanel, isMovable, removePanel, specOf, storePositions, type PanelEdit } from "./data/edits";
import { COLUMNS, firstCopyScope, type Placed, type Section } from "./data/layout";
import type { GridPos } from "./data/model";
import { editableSections, freePlace, newPanelId, placePanel } from "./data/placing";
import { PanelFrame } from "./panel";
import { PanelForm } from "./panel-form";
import { classicOf } from "./data/resources";
import type { Scope } from "./data/variables";
import "gridstack/dist/gridstack.min.css";

type Move = (position: Partial<GridPos>) => void;

/** A dropped element is all that one grid gets from another. */
const placedOf = new WeakMap<Element, Placed>();

/** Keeps the positions in `panels` up to date. */
function Grid({
  panels,
  onMoved,
  onDropped,
  children,
}: {
  panels: Placed[];
  onMoved(): void;
  /** A panel of another grid has been dragged into this one. */
  onDropped(placed: Placed, position: GridPos): void;
  children(placed: Placed, move: Move): ComponentChildren;
}) {
  const host = useRef<HTMLDivElement>(null);
  const grid = useRef<GridStack | undefined>(undefined);
  const items = useRef<GridItemHTMLElement[]>([]).current;
  useLayoutEffect(() => {
    const made = GridStack.init(
      {
        auto: false,
        column: COLUMNS,
        cellHeight: 38,
        margin: 4,
        animate: false,
        handle: ".dash-panel > header",
        alwaysShowResizeHandle: true,
        acceptWidgets: true,
        minRow: 2,
        staticGrid: !panels.every(({ panel }) => isMovable(panel)),
      },
      host.current!,
    )!;
    panels.forEach((placed, n) => {
      placedOf.set(items[n], placed);
      made.makeWidget(items[n], { ...placed.position, minH: 2, maxH: 100 });
    });
    made.on("dropped", (_event, _before, { el, x = 0, y = 0, w = 1, h = 1 }) =>
      onDropped(placedOf.get(el!)!, { x, y, w, h }),
    );
    made.on("change", () => {
      panels.forEach((placed, n) => {
        const { x = 0, y = 0, w = 1, h = 1 } = items[n].gridstackNode ?? placed.position;
        Object.assign(placed.position, { x, y, w, h });
      });
      onMoved();
    });
    grid.current = made;
    return () => void made.destroy(false);
  }, []);
  return (
    <div class="grid-stack dash-editing" ref={host}>
      {panels.map((placed, n) => (
        <div class="grid-stack-item" ref={(item) => void (item && (items[n] = item))}>
          <div class="grid-stack-item-content">
            {children(placed, (position) => grid.current!.update(items[n], position))}
          </div>
        </div>
      ))}
    </div>
  );
}

interface EditingProps {
  draft: Draft;
  scope: Scope;
  period: Period;
  onZoom(from: number, to: number): void;
  onDone(): void;
}

/** The panel whose form is open. A new one is in no grid, and so cannot be moved there. */
interface Chosen {
  placed: Placed;
  row: number;
  move?: Move;
}

const rowTitle = ({ title }: Section) => (title === null ? "Without a title" : title || "Row");

export default function Editing({ draft, scope, period, onZoom, onDone }: EditingProps) {
  const { json } = draft;
  const [revision, setRevision] = useState(0);
  const [chosen, choose] = useState<Chosen>();
  const [saving, setSaving] = useState<{ isBusy?: boolean; failure?: unknown; theirs?: Stored | null }>({});
  const layout = useMemo(() => editableSections(json), [json, revision]);
  const shown = useMemo(
    () =>
      layout.map((section) =>
        section.panels.map((one) => ({ ...one, scope: firstCopyScope(section, one.panel, scope) })),
      ),
    [layout, scope],
  );

  const apply = (change: () => void) => {
    change();
    choose(undefined);
    setRevision((n) => n + 1);
  };
  const applyForm = ({ placed, row, move }: Chosen, edit: PanelEdit, position: Partial<GridPos>, toRow: number) => {
    const stays = move && toRow === row;
    if (stays) move(position);
    editPanel(placed.panel, edit);
    const { w, h } = { ...placed.position, ...position };
    if (!stays) placePanel(json, layout, placed, layout[toRow], { ...freePlace(layout[toRow], w, h), ...position });
  };
  const add = () => {
    const row = layout.length - 1;
    const panel = { id: newPanelId(), type: "timeseries", title: "", targets: [{ refId: "A", expr: "" }] };
    choose({ row, placed: { key: "", panel, scope, position: freePlace(layout[row], COLUMNS / 2, 8) } });
  };
  const save = () => {
    if (!specOf(json).title.trim()) return setSaving({ failure: "Enter a title." });
    setSaving({ isBusy: true });
    saveDraft(draft).then(
      (theirs) => (theirs ? setSaving({ theirs }) : onDone()),
      (failure) => setSaving({ failure }),
    );
  };
  /* What is changed while a save is on its way would be dropped with the draft. */
  return (
    <div inert={saving.isBusy}>
      <div class="tools">
        <label>
          Title of the dashboard{" "}
          <input
            key={revision}
            defaultValue={specOf(json).title}
            onInput={(event) => (specOf(draft.json).title = event.currentTarget.value)}
          />
        </label>
        <button type="button" onClick={add}>
          Add panel
        </button>
        <button type="button" class="run" onClick={save}>
          {saving.isBusy ? "Saving …" : "Save"}
        </button>
        <button type="button" onClick={() => mayDrop(isChanged(draft)) && onDone()}>
          Discard
        </button>
        <button
          type="button"
          onClick={() => download(`${draft.base.uid}.json`, "application/json", JSON.stringify(json, null, 2))}
        >
          Download draft
        </button>
        <span class="quiet">
          Drag a panel by its title, and resize it at its corner. Repeated panels are shown once.
        </span>
      </div>
      <Problem error={saving.failure} what="Cannot save the dashboard." />
      {layout.map((section, row) => (
        <section key={`${revision} ${section.key}`}>
          {section.title !== null && <h2 class="dash-row">{rowTitle(section)}</h2>}
          <Grid
            panels={shown[row]}
            onMoved={() => storePositions(classicOf(json), layout)}
            onDropped={(placed, position) => apply(() => placePanel(json, layout, placed, section, position))}
          >
            {(placed, move) => (
              <PanelFrame
                placed={placed}
                period={period}
                onZoom={onZoom}
                onEdit={() => choose({ placed, row, move })}
              />
            )}
          </Grid>
        </section>
      ))}
      {chosen && (
        <PanelForm
          placed={chosen.placed}
          rows={layout.map(rowTitle)}
          row={chosen.row}
          onClose={() => choose(undefined)}
          onRemove={chosen.move && (() => apply(() => removePanel(json, chosen.placed.panel)))}
          onApply={(...changes) => apply(() => applyForm(chosen, ...changes))}
        />
      )}
      {saving.theirs && (
        <Conflict
          draft={draft}
          theirs={saving.theirs}
          onClose={() => setSaving({})}
          onResolve={(both) => {
            apply(() => Object.assign(draft, { base: saving.theirs, json: JSON.parse(JSON.stringify(both)) }));
            save();
          }}
        />
      )}
    </div>
  );
}
