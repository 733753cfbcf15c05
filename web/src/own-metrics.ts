/* Where Tidemark's own metrics are: in a tenant of their own, or in that of the settings if a Prometheus collects them. */
import { isTransient, OWN_TENANT, post, type Result, type Series } from "./api";
import { present } from "./place";

const STEPS = 168;

/** Returns the tenant that has them, and for how many of the last `range` seconds it has; null if there is none. */
export async function ownMetrics(
  range: number,
  signal?: AbortSignal,
): Promise<{ tenant?: string; span: number } | null> {
  const end = present();
  const step = range / STEPS;
  const params = { query: "count(tide_build_info)", start: end - range, end, step, browse: 1 };
  for (const tenant of [OWN_TENANT, undefined]) {
    const answer = await post<Result>("query_range", params, signal, tenant).catch((error) => {
      if (isTransient(error)) throw error;
      return null; /* The user may lack the right. */
    });
    const first = (answer?.data.result as Series[] | undefined)?.[0]?.values?.[0]?.[0];
    if (first !== undefined) return { tenant, span: Math.min(range, Math.max(3600, Math.round(end - first + step))) };
  }
  return null;
}
