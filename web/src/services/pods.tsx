/* The pods of a service, with their restarts, CPU time and memory. */
import { get, type Labels, type Series, type Warn } from "../api";
import { bytesText, countText, escapeRegex, numberText, plural } from "../format";
import { Graph } from "../graph";
import { useLoaded, useWarned } from "../loading";
import { Notes, Problem, Table, type Column } from "../parts";
import type { Period } from "../range";
import { lineColours, linesOf } from "../series";
import { isDark, useSettings } from "../settings";
import type { PageTime } from "../time";
import { instant, ranged, stepsOf } from "./api";
import type { Target } from "./fleet";

/** Limits the length of the queries. Pods that are down come first. */
const PODS_MAX = 100;
const REASONS_MAX = 5;
const POINTS = 120;
const WINDOW_MIN = 180;
const HEIGHT = 170;
const NO_MARKS: never[] = [];

/** A pod, or outside Kubernetes an instance. A pod with a sidecar has several targets. */
interface Pod {
  name: string;
  namespace: string;
  targets: Target[];
}

const isDown = (pod: Pod) => pod.targets.some((target) => !target.isUp);

function podsOf(targets: Target[]): Pod[] {
  const pods = new Map<string, Pod>();
  for (const target of targets) {
    const name = target.pod || target.instance;
    const key = `${target.namespace}/${name}`;
    pods.set(key, { name, namespace: target.namespace, targets: [...(pods.get(key)?.targets ?? []), target] });
  }
  return [...pods.values()].sort((a, b) => Number(isDown(b)) - Number(isDown(a)) || a.name.localeCompare(b.name));
}

/** Returns queries on the metrics of cAdvisor and kube-state-metrics, and on those that client libraries have about their process. */
function queriesOf(pods: Pod[], window: number, range: number) {
  const targets = pods.flatMap((pod) => pod.targets);
  const anyOf = (label: "namespace" | "pod" | "job" | "instance") => {
    const values = new Set(targets.map((target) => target[label]).filter(Boolean));
    return `${label}=~${JSON.stringify([...values].map(escapeRegex).join("|"))}`;
  };
  /* cAdvisor also has a series for the whole pod, and one for its sandbox. */
  const containers = `{${anyOf("namespace")}, ${anyOf("pod")}, container!="", container!="POD"}`;
  const processes = `{${anyOf("job")}, ${anyOf("instance")}}`;
  /* A container has several series if two senders scrape it, and for some minutes after a restart. */
  const either = (ofContainers: string, ofProcesses: string) =>
    `sum by (namespace, pod) (max by (namespace, pod, container) (${ofContainers})) or max by (job, instance) (${ofProcesses})`;
  return {
    restarts: either(
      `round(increase(kube_pod_container_status_restarts_total${containers}[${range}s]))`,
      `changes(process_start_time_seconds${processes}[${range}s])`,
    ),
    cpu: either(
      `rate(container_cpu_usage_seconds_total${containers}[${window}s])`,
      `rate(process_cpu_seconds_total${processes}[${window}s])`,
    ),
    memory: either(`container_memory_working_set_bytes${containers}`, `process_resident_memory_bytes${processes}`),
  };
}

/** Returns the series of a pod's containers, or else that of its process. */
function seriesOf({ name, namespace, targets }: Pod, result: Series[]): Series | undefined {
  const isProcess = ({ job, instance }: Labels) => targets.some((one) => one.job === job && one.instance === instance);
  return (
    result.find(({ metric }) => metric.pod === name && metric.namespace === namespace) ??
    result.find(({ metric }) => isProcess(metric))
  );
}

async function load(pods: Pod[], period: Period, signal: AbortSignal, warn: Warn) {
  const steps = stepsOf(period, POINTS, WINDOW_MIN);
  const queries = queriesOf(pods, steps.window, period.end - period.start);
  const [restarts, ...histories] = await Promise.all([
    instant(queries.restarts, period, signal, warn),
    ranged(queries.cpu, steps, signal, warn),
    ranged(queries.memory, steps, signal, warn),
  ]);
  const [cpu, memory] = histories.map((result) =>
    linesOf(
      pods.map((pod) => ({ metric: { "": pod.name }, values: seriesOf(pod, result)?.values })),
      steps.times,
      false,
    ),
  );
  /* A pod has one colour in both graphs and in the table. */
  const peaks = cpu.map((line) => line.max);
  const colours = lineColours(peaks, isDark());
  const rows = pods.map((pod, n) => ({
    ...pod,
    colour: colours[n],
    restarts: Number(seriesOf(pod, restarts)?.value?.[1]),
    cpu: cpu[n].values.at(-1) ?? NaN,
    memory: memory[n].values.at(-1) ?? NaN,
  }));
  const graphs = [
    { title: "CPU time, in cores", unit: "" as const, lines: cpu },
    { title: "Memory", unit: "bytes" as const, lines: memory },
  ].map((graph) => ({ ...graph, lines: graph.lines.map((line, n) => ({ ...line, colour: colours[n] })) }));
  return { times: steps.times, rows, graphs: graphs.filter(({ lines }) => lines.some((line) => line.max >= 0)) };
}

type Row = Awaited<ReturnType<typeof load>>["rows"][0];

const numberColumn = (title: string, field: "restarts" | "cpu" | "memory", text: (value: number) => string) => ({
  title,
  number: true,
  by: (row: Row) => row[field],
  cell: (row: Row) => (Number.isNaN(row[field]) ? "–" : text(row[field])),
});

const COLUMNS: Column<Row>[] = [
  {
    title: "name",
    by: (row) => row.name,
    cell: (row) => (
      <>
        <i class="swatch" style={{ background: row.colour }} />
        {row.name}
      </>
    ),
  },
  {
    title: "scrape",
    by: (row) => Number(!isDown(row)),
    cell: (row) => <span class={isDown(row) ? "state-firing" : "state-inactive"}>{isDown(row) ? "down" : "up"}</span>,
  },
  numberColumn("restarts in the range", "restarts", countText),
  numberColumn("CPU cores", "cpu", (cores) => numberText(Number(cores.toPrecision(3)))),
  numberColumn("memory", "memory", bytesText),
];

/** Says why targets are down. Only Tidemark's own scrapers know that: a sender's `up` has no reason. */
function Reasons({ down }: { down: Target[] }) {
  type Scraped = { labels: Labels; scrapeUrl: string; lastError: string };
  const { data } = useLoaded(
    (signal) => get<{ activeTargets: Scraped[] }>("targets", { state: "active" }, signal),
    [down.length],
  );
  const failed = data?.data.activeTargets.filter(
    ({ labels, lastError }) =>
      lastError && down.some(({ job, instance }) => job === labels.job && instance === labels.instance),
  );
  return (
    <>
      {failed?.slice(0, REASONS_MAX).map(({ scrapeUrl, lastError }) => (
        <p class="problem" key={scrapeUrl}>
          <a href={`#targets?${new URLSearchParams({ search: scrapeUrl })}`}>{scrapeUrl}</a> {lastError}
        </p>
      ))}
    </>
  );
}

export function Pods({ targets, time: { period, zoom } }: { targets: Target[]; time: PageTime }) {
  useSettings();
  const pods = podsOf(targets);
  const { data, error, warnings } = useWarned(
    (signal, warn) => load(pods.slice(0, PODS_MAX), period, signal, warn),
    [targets, isDark()],
  );
  const title = targets.some((target) => target.pod) ? "Pods" : "Instances";
  if (!data) return <Problem error={error} what="Cannot get the metrics of the pods." />;
  return (
    <>
      <section class="card">
        <h3>
          {title}{" "}
          {pods.length > PODS_MAX && (
            <span class="quiet">{plural(pods.length - PODS_MAX, "more is", "more are")} left out</span>
          )}
        </h3>
        <Notes texts={warnings} />
        {pods.some(isDown) && <Reasons down={targets.filter((target) => !target.isUp)} />}
        <Table label={title} columns={COLUMNS} rows={data.rows} max={10} />
      </section>
      <div class="service-graphs">
        {data.graphs.map(({ title, unit, lines }) => (
          <section class="card" key={title}>
            <h3>{title}</h3>
            <Graph
              times={data.times}
              lines={lines}
              unit={unit}
              label={`Graph: ${title}`}
              stack={false}
              focus={-1}
              height={HEIGHT}
              marks={NO_MARKS}
              onZoom={zoom}
            />
          </section>
        ))}
      </div>
    </>
  );
}
