/* The cluster: its processes, ingesters, moves and shards. */
import { get } from "./api";
import { bytesText, countText, plural, spanText, timeText } from "./format";
import { History } from "./history";
import { useLoaded } from "./loading";
import { Empty, LoadView, Table, type Column } from "./parts";

const POLL_MS = 2000;
const SILENCE_MAX_MS = 10000;
const HISTORY = [
  ["Replication lag (Raft log entries)", "tide_raft_lag_entries"],
  ["Leaders per ingester", "tide_raft_leaders"],
  ["Series in memory", "tide_head_series"],
  ["Live series, as a part of those that fit", "tide_ingester_live_series / (tide_ingester_series_capacity > 0)"],
  ["Memory", "process_resident_memory_anon_bytes and on (instance) tide_build_info"],
] as const;

interface Node {
  id: number;
  address: string;
  zone: string;
  state: string;
  alive: boolean;
  replicas: number;
  leaders: number;
  memoryBytes?: number;
  diskBytes?: number;
  diskFreeBytes?: number;
  diskFullAtMs?: number;
  writes?: string;
  reportedMsAgo?: number;
}
export interface Replica {
  node: number;
  state: string;
  live: boolean;
  lag?: number;
  fetching?: boolean;
}
export interface Shard {
  shard: number;
  leader: number;
  term: number;
  series: number;
  moving: boolean;
  replicas: Replica[];
}
interface Process {
  roles: string;
  address: string;
  version?: string;
  lastSeenMsAgo: number;
}
interface Cluster {
  version: number;
  controlLeader: number;
  stable: boolean;
  reason: string;
  alarms: { alarm: string; count: number; description: string }[];
  storeMigration?: { from: string; to: string; blocksLeft: number; failure: string };
  processes: Process[];
  nodes: Node[];
  shards: Shard[];
}

/** Describes a replica that is being moved, or returns "". */
function moveOf(replica: Replica): string {
  if (replica.state === "leaving") return `node ${replica.node} leaves`;
  if (replica.state !== "joining") return "";
  return `node ${replica.node} joins${replica.fetching ? " and copies a checkpoint" : replica.live ? `, ${plural(replica.lag ?? 0, "entry", "entries")} behind` : ""}`;
}

/** Returns the look, the text and the description of a shard's replica on a node. */
export function cellOf(shard: Shard, node: number): { kind: string; text: string; title: string } | null {
  const replica = shard.replicas.find((one) => one.node === node);
  if (!replica) return null;
  const where = `shard ${shard.shard} on node ${node}: `;
  const lag = replica.lag ? String(replica.lag) : "";
  if (!replica.live) return { kind: "down", text: "×", title: where + "unreachable" };
  if (replica.state !== "voter")
    return { kind: "move", text: replica.state === "joining" ? "+" + lag : "−", title: where + replica.state };
  if (shard.leader === node) return { kind: "lead", text: "●", title: `${where}leader in term ${shard.term}` };
  return { kind: "follow", text: lag || "○", title: where + "follower" + (lag ? `, ${lag} entries behind` : "") };
}

/** The last report of a node that does not respond says nothing about the present. */
const withoutOldReport = (node: Node): Node =>
  node.alive
    ? node
    : { ...node, writes: undefined, memoryBytes: undefined, diskBytes: undefined, diskFreeBytes: undefined };

/** The cluster forgets a process after SILENCE_MAX_MS, but knows when an ingester has last reported. */
function silenceText({ address, lastSeenMsAgo }: Process, nodes: Node[]): string {
  const reportedMsAgo = nodes.find((node) => node.address === address)?.reportedMsAgo ?? 0;
  const ms = Math.max(lastSeenMsAgo, reportedMsAgo);
  return `last seen ${ms === SILENCE_MAX_MS ? "more than " : ""}${spanText(Math.ceil(ms / 1000))} ago`;
}

const SINGULAR_VERBS: Record<string, string> = { have: "has", need: "needs", avoid: "avoids", lack: "lacks" };

/** The server has its problems only in the plural, as in "1 lagging replicas". */
const inNumber = (problem: string) =>
  problem.replace(
    /^(1 (?:[\w-]+ )?)(shard|replica|node|ingester|block|route|group|sample|process)e?s\b(?:( that )(\w+))?/,
    (_, start, noun, that = "", verb = "") => start + noun + that + (SINGULAR_VERBS[verb] ?? verb),
  );

const NODE_COLUMNS: Column<Node>[] = [
  { title: "node", by: (node) => node.id, cell: (node) => node.id },
  { title: "address", by: (node) => node.address, cell: (node) => node.address },
  { title: "zone", by: (node) => node.zone, cell: (node) => node.zone || "–" },
  { title: "state", cell: (node) => (node.alive ? node.state : <b class="bad">unreachable</b>) },
  {
    title: "writes",
    cell: (node) => (node.writes === "accepted" ? "accepted" : <b class="bad">{node.writes ?? "unknown"}</b>),
  },
  { title: "replicas", number: true, by: (node) => node.replicas, cell: (node) => node.replicas },
  { title: "leaders", number: true, by: (node) => node.leaders, cell: (node) => node.leaders },
  { title: "memory", number: true, by: (node) => node.memoryBytes ?? 0, cell: (node) => bytesText(node.memoryBytes) },
  {
    title: "disk free",
    number: true,
    by: (node) => node.diskFreeBytes ?? 0,
    cell: (node) => (node.diskBytes ? `${bytesText(node.diskFreeBytes)} of ${bytesText(node.diskBytes)}` : "–"),
  },
  {
    title: "disk full on",
    cell: (node) => (node.diskFullAtMs ? <b class="bad">{timeText(node.diskFullAtMs / 1000).slice(0, 10)}</b> : "–"),
  },
];
const processColumns = (nodes: Node[]): Column<Process>[] => [
  {
    title: "roles",
    by: (one) => String(one.roles),
    cell: (one) => (Array.isArray(one.roles) ? one.roles.join(", ") : one.roles) || "–",
  },
  { title: "address", by: (one) => one.address, cell: (one) => one.address },
  { title: "version", by: (one) => one.version ?? "", cell: (one) => one.version ?? "–" },
  {
    title: "connection",
    cell: (one) => (one.lastSeenMsAgo === 0 ? "connected" : <b class="bad">{silenceText(one, nodes)}</b>),
  },
];

function Shards({ shards, nodes }: { shards: Shard[]; nodes: number[] }) {
  return (
    <div class="scroll" tabIndex={0} role="region" aria-label="Shards">
      <table class="matrix">
        <thead>
          <tr>
            <th scope="col">shard</th>
            {nodes.map((node) => (
              <th scope="col" key={node}>
                node {node}
              </th>
            ))}
            <th scope="col" class="number">
              series
            </th>
          </tr>
        </thead>
        <tbody>
          {shards.map((shard) => (
            <tr key={shard.shard}>
              <th scope="row">{shard.shard}</th>
              {nodes.map((node) => {
                const cell = cellOf(shard, node);
                return (
                  <td key={node}>
                    {cell && (
                      <b class={"cell " + cell.kind} title={cell.title}>
                        <span aria-hidden="true">{cell.text}</span>
                        <span class="hidden">{cell.title}</span>
                      </b>
                    )}
                  </td>
                );
              })}
              <td class="number">{shard.leader === 0 ? <b class="bad">no leader</b> : countText(shard.series)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export function ClusterPage() {
  const loaded = useLoaded(
    async (signal) => (await get<Cluster | null>("status/cluster", {}, signal)).data,
    [],
    POLL_MS,
  );
  return (
    <LoadView of={loaded} what="Cannot get the state of the cluster.">
      <ClusterState data={loaded.data ?? null} />
    </LoadView>
  );
}

function ClusterState({ data }: { data: Cluster | null }) {
  if (data === null)
    return (
      <Empty title="This process is not part of a cluster.">
        <p>
          It has all roles and all shards. <code>tidemark run --target …</code> starts a cluster, as the README
          describes.
        </p>
      </Empty>
    );
  const nodes = data.nodes.filter((node) => node.state !== "removed").map(withoutOldReport);
  const alarms = data.alarms.map((alarm) => `${alarm.count} ${alarm.description}`);
  const problems = [
    ...nodes.filter((node) => !node.alive).map((node) => `Ingester ${node.id} (${node.address}) is not responding`),
    ...data.reason.split(", ").filter((reason) => reason && !alarms.some((alarm) => alarm.startsWith(reason))),
    ...alarms,
  ];
  const moves = data.shards
    .filter((shard) => shard.moving)
    .map((shard) => `Shard ${shard.shard}: ${shard.replicas.map(moveOf).filter(Boolean).join(", ")}`);
  return (
    <>
      <div role="status">
        {data.stable && <p class="verdict good">All replicas are running and up to date.</p>}
        {problems.map((problem) => (
          <p class="verdict warn" key={problem}>
            {inNumber(problem)}.
          </p>
        ))}
      </div>
      {data.storeMigration && (
        <p class="note">
          Blocks are being copied from {data.storeMigration.from} to {data.storeMigration.to}:{" "}
          {plural(data.storeMigration.blocksLeft, "block")} left. {data.storeMigration.failure}
        </p>
      )}
      <section class="card">
        <h2>Ingesters</h2>
        <Table label="Ingesters" columns={NODE_COLUMNS} rows={nodes} />
      </section>
      {moves.length > 0 && (
        <section class="card">
          <h2>Moves</h2>
          <ul>
            {moves.map((move) => (
              <li key={move}>{move}</li>
            ))}
          </ul>
        </section>
      )}
      <section class="card">
        <h2>Shards</h2>
        <p class="quiet">
          <b class="cell lead">●</b> leader <b class="cell follow">○</b> follower <b class="cell move">+</b> being moved{" "}
          <b class="cell down">×</b> unreachable. A number is the replica's lag in Raft log entries.
        </p>
        <Shards shards={data.shards} nodes={nodes.map((node) => node.id)} />
      </section>
      <section class="card">
        <h2>Processes</h2>
        <Table label="Processes" columns={processColumns(nodes)} rows={data.processes} />
      </section>
      <History graphs={HISTORY} range={21600} />
    </>
  );
}
