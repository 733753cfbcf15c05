/* What the query page shows before the first query: how to send samples to an empty store, or where to begin. */
import { useEffect } from "preact/hooks";
import { useRestricted } from "./access";
import { get } from "./api";
import { plural, seriesText, shellText } from "./format";
import { isLoading, useLoaded } from "./loading";
import { Copyable, Empty, LoadView } from "./parts";
import { exprHref } from "./place";
import { remembered, useSettings } from "./settings";
import { suggest, typeOf } from "./suggest";

export interface Pair {
  name: string;
  value: number;
}
export interface Statistics {
  headStats: { numSeries: number; numLabelPairs: number; numSamples: number; minTime: number; maxTime: number };
  seriesCountByMetricName: Pair[];
  labelValueCountByLabelName: Pair[];
  memoryInBytesByLabelName: Pair[];
  seriesCountByLabelValuePair: Pair[];
}
export type Metadata = Record<string, { type: string; help: string; unit: string }[]>;

const POLL_MS = 3000;
const IDEAS = 8;

/** Returns what metadata says about a metric, also if that has it under the name without _bucket, _count, _sum or _total. */
export const about = (metadata: Metadata, name: string) =>
  metadata[name]?.[0] ?? metadata[name.replace(/_(bucket|count|sum|total)$/, "")]?.[0];

export function Start() {
  useSettings();
  const loaded = useLoaded(async (signal) => {
    const [statistics, metadata] = await Promise.all([
      get<Statistics>("status/tsdb", { limit: 3 * IDEAS }, signal),
      get<Metadata>("metadata", { limit_per_metric: 1, limit: 5000 }, signal),
    ]);
    return { statistics: statistics.data, metadata: metadata.data };
  }, []);
  const { data, reload } = loaded;
  return (
    <LoadView of={loaded}>
      {data && (data.statistics.headStats.numSeries > 0 ? <Ideas {...data} /> : <Welcome onLook={reload} />)}
    </LoadView>
  );
}

function Ideas({ statistics, metadata }: { statistics: Statistics; metadata: Metadata }) {
  const recent = remembered().slice(0, 6);
  const count = statistics.headStats.numSeries;
  const largest = statistics.seriesCountByMetricName;
  const isPart = (name: string) =>
    /_(count|sum)$/.test(name) && largest.some((other) => other.name === name.replace(/_(count|sum)$/, "_bucket"));
  return (
    <div class="start">
      <section>
        <h2>{plural(count, "series", "series")} in the last day of samples. Begin with one of the largest metrics:</h2>
        <ul class="ideas">
          {largest
            .filter((one) => !isPart(one.name))
            .slice(0, IDEAS)
            .map(({ name, value }) => {
              const known = about(metadata, name);
              const idea = suggest(seriesText({ __name__: name }), typeOf(name, known?.type));
              return (
                <li key={name}>
                  <a href={exprHref(idea.expr)}>
                    <code>{idea.expr}</code>
                  </a>{" "}
                  <span>
                    {[(known?.help || idea.says).replace(/\.$/, ""), plural(value, "series", "series")]
                      .filter(Boolean)
                      .join(", ")}
                  </span>
                </li>
              );
            })}
        </ul>
      </section>
      {recent.length > 0 && (
        <section>
          <h2>Your recent queries</h2>
          <ul class="ideas">
            {recent.map(({ expr }) => (
              <li key={expr}>
                <a href={exprHref(expr)}>
                  <code>{expr}</code>
                </a>
              </li>
            ))}
          </ul>
        </section>
      )}
    </div>
  );
}

/** Tells how to send the first samples. The page looks for them by itself. */
export function Welcome({ onLook }: { onLook(): void }) {
  const { tenant } = useSettings();
  const header = tenant && `\n    headers: {X-Scope-OrgID: ${JSON.stringify(tenant)}}`;
  const routes = useLoaded((signal) => get<{ path: string }[]>("status/routes", {}, signal), []).data?.data;
  const takesWrites = routes?.some((route) => route.path === "/api/v1/write") ?? true;
  const base = takesWrites ? new URL(".", location.href).href.replace(/\/$/, "") : "http://DISTRIBUTOR:9009";
  useEffect(() => {
    const timer = setInterval(() => isLoading() || onLook(), POLL_MS);
    return () => clearInterval(timer);
  }, []);
  if (useRestricted()) return <Empty title="No data matches your selectors." />;
  return (
    <div class="start welcome">
      <h2 class="none">The store is empty. Send it something:</h2>
      {!takesWrites && (
        <p class="note">
          This process takes no writes. Send them to a distributor; <a href="#cluster">the cluster page</a> lists them.
        </p>
      )}
      <section>
        <h3>From Prometheus</h3>
        <p>
          Add this to <code>prometheus.yml</code>, and reload Prometheus.
        </p>
        <Copyable
          label="Configuration for Prometheus"
          text={`remote_write:\n  - url: ${base}/api/v1/write${header}\n    send_native_histograms: true\n    send_exemplars: true`}
        />
      </section>
      <section>
        <h3>From a terminal</h3>
        <p>This stores one sample of a new metric.</p>
        <Copyable
          label="Command for a terminal"
          text={`echo 'my_first_metric{from="me"} 42' |\n  curl${tenant && ` -H ${shellText(`X-Scope-OrgID: ${tenant}`)}`} --data-binary @- ${base}/api/v1/import/prometheus`}
        />
      </section>
      <section>
        <h3>From OpenTelemetry</h3>
        <p>Add this exporter to the collector's pipelines of metrics, logs and traces.</p>
        <Copyable
          label="Configuration for an OpenTelemetry collector"
          text={`exporters:\n  otlp_http:\n    endpoint: ${base}${header}`}
        />
      </section>
      <p role="status">
        <span class="pulse" aria-hidden="true" /> Waiting for the first samples. This page shows them as soon as they
        arrive.
      </p>
    </div>
  );
}
