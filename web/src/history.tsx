/* Graphs of Tidemark's own metrics. */
import { ownMetrics } from "./own-metrics";
import { useLoaded } from "./parts";
import { QuickGraph } from "./quick";

export function History({
  graphs,
  range,
}: {
  graphs: readonly (readonly [title: string, expr: string])[];
  range: number;
}) {
  /* A store that is younger than the range gets shorter graphs. */
  const found = useLoaded((signal) => ownMetrics(range, signal), [range]).data;
  if (found === undefined) return null;
  return (
    <section class="card">
      <h2>History</h2>
      {found ? (
        <div class="columns">
          {graphs.map(([title, expr]) => (
            <div key={title}>
              <h3>{title}</h3>
              <QuickGraph expr={expr} range={found.span} tenant={found.tenant} />
            </div>
          ))}
        </div>
      ) : (
        <p>
          There are no samples of Tidemark's own metrics yet, or you may not read the tenant <code>_tidemark</code>, or{" "}
          <code>self_scrape.interval</code> is 0.
        </p>
      )}
    </section>
  );
}
