/* The dashboards that are being edited. A draft outlives its page, so no link drops it. It ends when it is saved or discarded. */
import { ApiError } from "../../api";
import { settings } from "../../settings";
import { guardUnload } from "../../unsaved";
import { getDashboard, jsonOf, saveDashboard, type Stored } from "./api";
import { isSame } from "./merge";
import type { Json } from "./model";

export interface Draft {
  /** The version that the changes were made to. */
  base: Stored;
  /** The editor changes this in place. */
  json: Json;
  /** What was sent without an answer, and so may have been stored. */
  unconfirmed: Json[];
}

const drafts = new Map<string, Draft>();
const keyOf = (uid: string) => `${settings().tenant} ${uid}`;

export const isChanged = ({ base, json }: Draft): boolean => !isSame(json, jsonOf(base));
guardUnload(() => [...drafts.values()].some(isChanged));

export const draftOf = (uid: string): Draft | undefined => drafts.get(keyOf(uid));
export const endDraft = (uid: string): void => void drafts.delete(keyOf(uid));

/** Returns the drafts of the tenant that have changes. */
export const changedDrafts = (): Draft[] =>
  [...drafts.values()].filter((one) => draftOf(one.base.uid) === one && isChanged(one));

export function beginDraft(base: Stored): void {
  drafts.set(keyOf(base.uid), { base, json: structuredClone(jsonOf(base)), unconfirmed: [] });
}

/** Without its uid, the server would make one from the title, and a renamed dashboard would become a second one. */
function withUid(json: Json, uid: string): Json {
  if (json.title !== undefined) return { ...json, uid };
  return json.metadata?.name || json.spec.uid ? json : { ...json, metadata: { ...json.metadata, name: uid } };
}

const hasStatus = (error: unknown, ...statuses: number[]) =>
  error instanceof ApiError && statuses.includes(error.status);

/** Stores a draft, also if its dashboard has been deleted. Returns null, or else the version of somebody else that is in its way. */
export async function saveDraft(draft: Draft): Promise<Stored | null> {
  const { uid } = draft.base;
  const json = structuredClone(withUid(draft.json, uid));
  draft.unconfirmed.push(json);
  try {
    await saveDashboard(JSON.stringify(json), draft.base.version);
    return null;
  } catch (error) {
    if (!hasStatus(error, 404, 409)) throw error;
  }
  const present = await getDashboard(uid).catch((error) => (hasStatus(error, 404) ? null : Promise.reject(error)));
  const isGone = !present || present.source === "built-in";
  if (!isGone && !draft.unconfirmed.some((sent) => isSame(sent, jsonOf(present)))) return present;
  await saveDashboard(JSON.stringify(json), isGone ? 0 : present.version);
  return null;
}
