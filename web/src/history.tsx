/* Graphs of Tidemark's own metrics. They are in a tenant of their own, or in that of the settings if a Prometheus collects them. */
import { post, type Result, type Series } from "./api";
import { useLoaded } from "./parts";
import { present } from "./place";
import { QuickGraph } from "./quick";

const STEPS = 168;
/** The tenant in which Tidemark stores its own metrics. */
export const OWN_TENANT = "_tidemark";
const TENANTS = [OWN_TENANT, undefined];

export function History({ graphs, range }: { graphs: readonly (readonly [title: string, expr: string])[]; range: number }) {
  /* A store that is younger than the range gets shorter graphs. */
  const found = useLoaded(async (signal) => {
    const end = present();
    const step = range / STEPS;
    for (const tenant of TENANTS) {
      const answer = await post<Result>("query_range", { query: "count(tide_build_info)", start: end - range, end, step }, signal, tenant).catch(() => null); /* The user may lack the right. */
      const first = (answer?.data.result as Series[] | undefined)?.[0]?.values?.[0]?.[0];
      if (first !== undefined) return { tenant, span: Math.min(range, Math.max(3600, Math.round(end - first + step))) };
    }
    return null;
  }, [range]).data;
  if (found === undefined) return null;
  return (
    <section class="card">
      <h2>History</h2>
      {found ? <div class="columns">{graphs.map(([title, expr]) => <div key={title}><h3>{title}</h3><QuickGraph expr={expr} range={found.span} tenant={found.tenant} /></div>)}</div> : (
        <p>There are no samples of Tidemark's own metrics yet, or you may not read the tenant <code>_tidemark</code>, or <code>self_scrape.interval</code> is 0.</p>)}
    </section>
  );
}
