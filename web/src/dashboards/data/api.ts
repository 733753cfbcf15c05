/* The dashboards of the server, and Tidemark's own, which are part of the application. */
import { call, get, isTransient } from "../../api";
import { ownMetrics } from "../../own-metrics";
import type { Dashboard, Json } from "./model";
import { classicOf } from "./resources";

export interface Summary {
  uid: string;
  title: string;
  tags: string[];
  source: "api" | "file" | "built-in";
}

export interface Stored {
  uid: string;
  source: Summary["source"];
  version: number;
  dashboard: Dashboard;
  /** The stored JSON, if `dashboard` is converted from it. Saving `dashboard` would then lose what the conversion leaves out. */
  original?: Json;
  /** The tenant that its queries read, if it is not that of the settings. */
  tenant?: string;
}

/** Returns the JSON as it is stored. */
export const jsonOf = ({ original, dashboard }: Stored): Json => original ?? dashboard;

/** The editor takes no input during a save, so one without an answer must end. */
const SAVE_MS = 30000;

const builtIn = async () => (await import("./built-in")).BUILT_IN;
const pathOf = (uid: string) => `dashboards/${encodeURIComponent(uid)}`;

export async function listDashboards(signal?: AbortSignal): Promise<{ summaries: Summary[]; warnings: string[] }> {
  const [{ data, warnings }, own] = await Promise.all([get<Summary[]>("dashboards", {}, signal), builtIn()]);
  const others = own
    .filter(({ uid }) => !data.some((one) => one.uid === uid))
    .map(({ uid, title, tags }): Summary => ({ uid: uid!, title, tags: tags!, source: "built-in" }));
  return {
    summaries: [...data, ...others].sort((a, b) => a.title.localeCompare(b.title, "en", { numeric: true })),
    warnings,
  };
}

/** A dashboard of the server comes before a built-in one with the same uid. */
export async function getDashboard(uid: string, signal?: AbortSignal): Promise<Stored> {
  try {
    const { data } = await get<Stored>(pathOf(uid), {}, signal);
    const dashboard = classicOf(data.dashboard);
    return { ...data, dashboard, original: dashboard === data.dashboard ? undefined : data.dashboard };
  } catch (error) {
    const dashboard = (await builtIn()).find((one) => one.uid === uid);
    if (!dashboard || isTransient(error)) throw error;
    return { uid, source: "built-in", version: 0, dashboard, tenant: (await ownMetrics(3600, signal))?.tenant };
  }
}

/** Stores a dashboard and returns its uid. With `version`, it fails with status 409 unless the stored one has it; 0 means that there is none. */
export async function saveDashboard(json: string, version?: number): Promise<string> {
  const response = await call(
    "api/v1/dashboards",
    { version },
    {
      method: "POST",
      body: json,
      signal: AbortSignal.timeout(SAVE_MS),
      headers: { "Content-Type": "application/json" },
    },
  );
  return (await response.json()).data.uid;
}

export async function deleteDashboard(uid: string): Promise<void> {
  await call("api/v1/" + pathOf(uid), {}, { method: "DELETE" });
}
