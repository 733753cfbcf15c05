/* Blocks and compactions. */
import { ApiError, get } from "./api";
import { bytesText, countText, plural, timeText } from "./format";
import { History } from "./history";
import { useLoaded } from "./loading";
import { Empty, LoadView, Table, type Column } from "./parts";

const POLL_MS = 5000;
const WEEK = 604800;
const HISTORY = [
  ["Free disk space", "tide_disk_free_bytes"],
  ["Samples stored per second", 'sum(rate(tide_distributor_samples_total{outcome="stored"}[5m]))'],
] as const;

interface Sum {
  blocks: number;
  bytes: number;
  samples: number;
  minTimeMs?: number;
  maxTimeMs?: number;
}
interface Compaction {
  tenant: string;
  shard: number;
  blocks: number;
  bytes: number;
  bytesRead: number;
  minTimeMs: number;
  maxTimeMs: number;
  sinceMs: number;
}
interface Failure {
  atMs: number;
  tenant: string;
  shard: number;
  error: string;
}
interface Storage extends Sum {
  deletions: number;
  unreachableShards: number;
  tenantCount: number;
  tenants: (Sum & { tenant: string })[];
  compactor?: { pendingCompactions: number; pendingBytes: number; running: Compaction[]; failures: Failure[] } | null;
}

const when = (ms: number | undefined): string => (ms === undefined ? "–" : timeText(ms / 1000).slice(0, 16));

/** Gets the blocks of all tenants if admin calls are allowed, else those of the user's tenant. */
async function load(signal: AbortSignal): Promise<Storage | null> {
  try {
    return (await get<Storage | null>("admin/blocks", {}, signal)).data;
  } catch (error) {
    if (!(error instanceof ApiError) || (error.status !== 403 && error.status !== 404)) throw error;
    return (await get<Storage | null>("status/blocks", {}, signal)).data;
  }
}

const TENANTS: Column<Storage["tenants"][0]>[] = [
  { title: "tenant", by: (one) => one.tenant, cell: (one) => one.tenant },
  { title: "blocks", number: true, by: (one) => one.blocks, cell: (one) => countText(one.blocks) },
  { title: "size", number: true, by: (one) => one.bytes, cell: (one) => bytesText(one.bytes) },
  { title: "samples", number: true, by: (one) => one.samples, cell: (one) => countText(one.samples) },
  {
    title: "bytes per sample",
    number: true,
    by: (one) => one.bytes / one.samples,
    cell: (one) => (one.samples ? (one.bytes / one.samples).toFixed(2) : "–"),
  },
  { title: "oldest", by: (one) => one.minTimeMs ?? 0, cell: (one) => when(one.minTimeMs) },
  { title: "newest", by: (one) => one.maxTimeMs ?? 0, cell: (one) => when(one.maxTimeMs) },
];
const COMPACTIONS: Column<Compaction>[] = [
  { title: "tenant", cell: (one) => one.tenant },
  { title: "shard", number: true, cell: (one) => one.shard },
  { title: "blocks", number: true, cell: (one) => one.blocks },
  { title: "size", number: true, cell: (one) => bytesText(one.bytes) },
  { title: "from", cell: (one) => when(one.minTimeMs) },
  { title: "to", cell: (one) => when(one.maxTimeMs) },
  {
    title: "progress",
    cell: (one) => <progress max={one.bytes} value={one.bytesRead} aria-label="Progress of the compaction" />,
  },
  { title: "started", cell: (one) => when(one.sinceMs) },
];
const FAILURES: Column<Failure>[] = [
  { title: "time", cell: (one) => when(one.atMs) },
  { title: "tenant", cell: (one) => one.tenant || "all" },
  { title: "shard", number: true, cell: (one) => one.shard },
  { title: "error", cell: (one) => <span class="bad">{one.error}</span> },
];

/** Describes the compactor's work. */
export function compactionText(compactor: Storage["compactor"]): string {
  if (compactor === undefined) return "Only administrators can see compactions.";
  if (compactor === null)
    return "This process does not compact blocks. Look at the page of a process with the role compactor.";
  if (compactor.pendingCompactions === 0 && compactor.running.length === 0) return "No compactions are pending.";
  return `${plural(compactor.running.length, "compaction")} running, ${plural(compactor.pendingCompactions, "compaction")} of ${bytesText(compactor.pendingBytes)} pending in total.`;
}

const Fact = ({ name, children }: { name: string; children: string }) => (
  <div class="fact">
    <dt>{name}</dt>
    <dd>{children}</dd>
  </div>
);

export function StoragePage() {
  const loaded = useLoaded(load, [], POLL_MS);
  return (
    <LoadView of={loaded} what="Cannot get the state of the blocks.">
      <Blocks data={loaded.data ?? null} />
    </LoadView>
  );
}

function Blocks({ data }: { data: Storage | null }) {
  if (data === null)
    return (
      <Empty title="No object store is configured.">
        <p>
          All samples stay in memory. <code>blocks.store</code> in the configuration sets one.
        </p>
      </Empty>
    );
  return (
    <>
      {data.blocks === 0 ? (
        data.unreachableShards === 0 && (
          <p class="verdict good" role="status">
            There are no blocks yet. All samples are in memory, and are flushed to blocks after some hours.
          </p>
        )
      ) : (
        <dl class="facts">
          <Fact name="size">{bytesText(data.bytes)}</Fact>
          <Fact name="blocks">{countText(data.blocks)}</Fact>
          <Fact name="samples">{countText(data.samples)}</Fact>
          <Fact name="bytes per sample">{(data.bytes / data.samples).toFixed(2)}</Fact>
          <Fact name="oldest">{when(data.minTimeMs)}</Fact>
          <Fact name="newest">{when(data.maxTimeMs)}</Fact>
        </dl>
      )}
      {data.deletions > 0 && (
        <p class="note">
          {plural(data.deletions, "deletion waits", "deletions wait")} for a compaction that erases the samples. Queries
          do not see them any more.
        </p>
      )}
      {data.unreachableShards > 0 && (
        <p class="verdict warn">
          {plural(data.unreachableShards, "shard is", "shards are")} unreachable, so{" "}
          {data.unreachableShards === 1 ? "its" : "their"} blocks are unknown.
          {data.blocks > 0 && " The totals do not include them."}
        </p>
      )}
      <section class="card">
        <h2>Compactions</h2>
        <p class="none">{compactionText(data.compactor)}</p>
        {!!data.compactor?.running.length && (
          <Table label="Running compactions" columns={COMPACTIONS} rows={data.compactor.running} />
        )}
      </section>
      {!!data.compactor?.failures.length && (
        <section class="card">
          <h2>Recent failures</h2>
          <Table label="Recent failures" columns={FAILURES} rows={data.compactor.failures} />
        </section>
      )}
      {data.tenants.length > 0 && (
        <section class="card">
          <h2>
            {data.tenantCount > data.tenants.length
              ? `The ${data.tenants.length} largest of ${data.tenantCount} tenants`
              : "Tenants"}
          </h2>
          <Table label="Tenants" columns={TENANTS} rows={data.tenants} sort={2} />
        </section>
      )}
      <History graphs={HISTORY} range={WEEK} />
    </>
  );
}
