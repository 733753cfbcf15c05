/* Graphs of Tidemark's own metrics. */
import { useLoaded } from "./loading";
import { ownMetrics } from "./own-metrics";
import { Problem } from "./parts";
import { QuickGraph } from "./quick";

export function History({
  graphs,
  range,
}: {
  graphs: readonly (readonly [title: string, expr: string])[];
  range: number;
}) {
  /* A store that is younger than the range gets shorter graphs. */
  const { data: found, error } = useLoaded((signal) => ownMetrics(range, signal), [range]);
  if (found === undefined) return <Problem error={error} what="Cannot get the history." />;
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
        <p class="none">
          There are no samples of Tidemark's own metrics yet, or you may not read the tenant <code>_tidemark</code>, or{" "}
          <code>self_scrape.interval</code> is 0.
        </p>
      )}
    </section>
  );
}
