/* The dialog for a draft whose dashboard somebody else has saved meanwhile. */
import { Dialog } from "../parts";
import { jsonOf, type Stored } from "./data/api";
import type { Draft } from "./data/drafts";
import { differences, merged } from "./data/merge";
import type { Json } from "./data/model";

interface ConflictProps {
  draft: Draft;
  theirs: Stored;
  /** Gets a dashboard with the changes of both. */
  onResolve(json: Json): void;
  onClose(): void;
}

export function Conflict({ draft, theirs, onResolve, onClose }: ConflictProps) {
  const merge = (prefer: "mine" | "theirs") => merged(jsonOf(draft.base), draft.json, jsonOf(theirs), prefer);
  const overlaps = [...new Set(merge("mine").overlaps)];
  const changes = differences(jsonOf(theirs), jsonOf(draft.base));
  return (
    <Dialog title="Somebody else has changed this dashboard" onClose={onClose}>
      <p>
        Nothing has been saved yet. {changes.length > 0 && `Their version has changed or added ${changes.join(", ")}.`}
      </p>
      {overlaps.length === 0 ? (
        <p>Your changes do not touch theirs.</p>
      ) : (
        <>
          <p>
            Both of you have changed the following. Choose whose changes count there. All other changes of both are
            kept.
          </p>
          <ul>
            {overlaps.map((place) => (
              <li key={place}>{place}</li>
            ))}
          </ul>
        </>
      )}
      <div class="tools">
        <button type="button" class="run" onClick={() => onResolve(merge("mine").json)}>
          {overlaps.length === 0 ? "Save the changes of both" : "Save with mine"}
        </button>
        {overlaps.length > 0 && (
          <button type="button" onClick={() => onResolve(merge("theirs").json)}>
            Save with theirs
          </button>
        )}
        <button type="button" onClick={onClose}>
          Go on editing
        </button>
      </div>
    </Dialog>
  );
}
