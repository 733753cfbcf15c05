/* A dashboard while it is being edited: a copy of its JSON, on grids of gridstack. */
import { GridStack, type GridItemHTMLElement } from "gridstack";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { ApiError } from "../api";
import { download } from "../export";
import { Problem } from "../parts";
import type { Period } from "../range";
import { saveDashboard, type Stored } from "./data/api";
import { editPanel, isMovable, removePanel, storePositions } from "./data/edits";
import { COLUMNS, sectionsOf, type Placed } from "./data/layout";
import type { GridPos } from "./data/model";
import { PanelFrame } from "./panel";
import { PanelForm } from "./panel-form";
import { classicOf } from "./data/resources";
import type { Scope } from "./data/variables";
import "gridstack/dist/gridstack.min.css";

const CONFLICT =
  "Somebody else has changed this dashboard, so nothing was saved. Download your draft, or discard it to see their version.";

type Move = (position: Partial<GridPos>) => void;

/** Keeps the positions in `panels` up to date. */
function Grid({
  panels,
  onMoved,
  children,
}: {
  panels: Placed[];
  onMoved(): void;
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
        staticGrid: !panels.every(({ panel }) => isMovable(panel)),
      },
      host.current!,
    )!;
    panels.forEach(({ position }, n) => made.makeWidget(items[n], { ...position, minH: 2, maxH: 100 }));
    made.on("change", () => {
      panels.forEach((placed, n) => {
        const { x = 0, y = 0, w = 1, h = 1 } = items[n].gridstackNode!;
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
  stored: Stored;
  scope: Scope;
  period: Period;
  onZoom(from: number, to: number): void;
  onDone(): void;
}

export default function Editing({ stored, scope, period, onZoom, onDone }: EditingProps) {
  /* The version is that of the copy, even if the dashboard is loaded again. */
  const [{ draft, version }] = useState(() => ({
    draft: structuredClone(stored.original ?? stored.dashboard),
    version: stored.version,
  }));
  const [revision, setRevision] = useState(0);
  const [chosen, choose] = useState<{ placed: Placed; move: Move }>();
  const [failure, setFailure] = useState<unknown>(null);
  /* Without variables, nothing is repeated. */
  const layout = useMemo(() => sectionsOf(classicOf(draft), new Map()), [revision]);
  const sections = useMemo(
    () => layout.map((section) => ({ ...section, panels: section.panels.map((one) => ({ ...one, scope })) })),
    [layout, scope],
  );
  useEffect(() => {
    const warn = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, []);

  const apply = (change: () => void) => {
    change();
    choose(undefined);
    setRevision(revision + 1);
  };
  const save = () =>
    saveDashboard(JSON.stringify(draft), version).then(onDone, (error) =>
      setFailure(error instanceof ApiError && error.status === 409 ? CONFLICT : error),
    );
  return (
    <>
      <div class="tools">
        <button type="button" class="run" onClick={save}>
          Save
        </button>
        <button type="button" onClick={onDone}>
          Discard
        </button>
        <button
          type="button"
          onClick={() => download(`${stored.uid}.json`, "application/json", JSON.stringify(draft, null, 2))}
        >
          Download draft
        </button>
        <span class="quiet">
          Drag a panel by its title, and resize it at its corner. Repeated panels are shown once.
        </span>
      </div>
      <Problem error={failure} />
      {sections.map(({ key, title, panels }) => (
        <section key={`${revision} ${key}`}>
          {title !== null && <h2 class="dash-row">{title || "Row"}</h2>}
          <Grid panels={panels} onMoved={() => storePositions(classicOf(draft), layout)}>
            {(placed, move) => (
              <PanelFrame placed={placed} period={period} onZoom={onZoom} onEdit={() => choose({ placed, move })} />
            )}
          </Grid>
        </section>
      ))}
      {chosen && (
        <PanelForm
          placed={chosen.placed}
          onClose={() => choose(undefined)}
          onRemove={() => apply(() => removePanel(draft, chosen.placed.panel))}
          onApply={(edit, position) =>
            apply(() => {
              chosen.move(position);
              editPanel(chosen.placed.panel, edit);
            })
          }
        />
      )}
    </>
  );
}
