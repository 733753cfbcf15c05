/* Scrape targets: why one is down, and which relabeling rule has dropped or changed it. */
import { useState } from "preact/hooks";
import { useRestricted } from "./access";
import { get, post, type Labels } from "./api";
import { countText, numberText, plural, seriesText, timeText } from "./format";
import { useLoaded } from "./loading";
import { Choice, Dialog, Empty, LoadView, Problem, Table, type Column } from "./parts";
import { exprHref, useParam, type Place } from "./place";

const POLL_MS = 10000;

interface Discovered {
  scrapePool: string;
  discoveredLabels: Labels;
  /** Why it is invalid, if no rule has dropped it. */
  error?: string;
}
interface Active extends Discovered {
  labels: Labels;
  scrapeUrl: string;
  health: "up" | "down" | "unknown";
  lastError: string;
  lastScrape: string;
  lastScrapeDuration: number;
  scraper?: string;
}
interface Listed {
  activeTargets: Active[];
  droppedTargets: Discovered[];
  droppedTargetCounts: Record<string, number>;
}
interface Step {
  rule: { action: string; source_labels?: string[]; separator: string; regex: string; target_label?: string };
  output: Labels;
  keep: boolean;
}

/** Returns what each rule has read and done, up to the one that drops the target. */
function explain(discovered: Labels, steps: Step[]) {
  return steps.slice(0, steps.findIndex((step) => !step.keep) + 1 || undefined).map(({ rule, output, keep }, i) => {
    const before = steps[i - 1]?.output ?? discovered;
    const changes = Object.keys({ ...before, ...output })
      .filter((name) => before[name] !== output[name])
      .map((name) => (name in output ? `${name}=${JSON.stringify(output[name])}` : `removes ${name}`));
    return {
      rule: `${i + 1}. ${rule.action} ${rule.source_labels?.join(", ") ?? ""} =~ ${rule.regex}`,
      input: rule.source_labels && JSON.stringify(rule.source_labels.map((name) => before[name]).join(rule.separator)),
      effect: keep ? changes.join(", ") || "no change" : <b class="bad">drops the target</b>,
    };
  });
}

function Relabeling({ target, onClose }: { target: Discovered; onClose(): void }) {
  const params = { scrapePool: target.scrapePool, labels: JSON.stringify(target.discoveredLabels) };
  const { data, error } = useLoaded(
    (signal) => post<{ steps: Step[] }>("targets/relabel_steps", params, signal),
    [target],
  );
  return (
    <Dialog title={`Relabeling of ${target.discoveredLabels.__address__ ?? "a target"}`} onClose={onClose}>
      <Problem error={error ?? target.error} />
      {data?.data.steps.length === 0 && <p class="note">The job has no relabel_configs.</p>}
      {!!data?.data.steps.length && (
        <Table
          label="Rules"
          rows={explain(target.discoveredLabels, data.data.steps)}
          columns={[
            { title: "rule", cell: (one) => <code>{one.rule}</code> },
            { title: "read", cell: (one) => <code>{one.input}</code> },
            { title: "effect", cell: (one) => one.effect },
          ]}
        />
      )}
      <Table
        label="Discovered labels"
        rows={Object.entries(target.discoveredLabels)}
        columns={[
          { title: "discovered label", cell: ([name]) => <code>{name}</code> },
          { title: "value", cell: ([, value]) => <code>{value}</code> },
        ]}
      />
    </Dialog>
  );
}

const JOB: Column<Discovered> = { title: "job", by: (one) => one.scrapePool, cell: (one) => one.scrapePool };
const ACTIVE: Column<Active>[] = [
  {
    title: "state",
    by: (one) => (losesSamples(one) ? "losing" : one.health),
    cell: (one) => (
      <span class={one.lastError ? "bad" : ""}>{losesSamples(one) ? "up, loses samples" : one.health}</span>
    ),
  },
  JOB,
  {
    title: "target",
    by: (one) => one.scrapeUrl,
    cell: (one) => (
      <>
        <code>{one.scrapeUrl}</code>
        <div>
          <a href={exprHref(seriesText({ __name__: "up", ...one.labels }))}>{seriesText(one.labels)}</a>
        </div>
        {one.lastError && <div class="bad">{one.lastError}</div>}
      </>
    ),
  },
  {
    title: "last scrape",
    by: (one) => one.lastScrape,
    cell: (one) => (
      <>
        {one.health === "unknown" ? "not yet" : timeText(Date.parse(one.lastScrape) / 1000).slice(5)}
        {one.scraper && <div class="quiet">by {one.scraper}</div>}
      </>
    ),
  },
  {
    title: "duration",
    number: true,
    by: (one) => one.lastScrapeDuration,
    cell: (one) => numberText(one.lastScrapeDuration, "seconds"),
  },
];
const DROPPED: Column<Discovered>[] = [
  JOB,
  {
    title: "target",
    cell: ({ discoveredLabels: labels, error }) => (
      <>
        <code>{labels.__address__}</code> {labels.__meta_kubernetes_namespace}{" "}
        {labels.__meta_kubernetes_pod_name ?? labels.__meta_docker_container_name}
        {error && <div class="bad">{error}</div>}
      </>
    ),
  },
];

/** The resources of the Prometheus Operator, as operator/objects has them. */
interface OperatorState {
  kinds: { kind: string; state: string; error: string }[];
  objects: { kind: string; namespace: string; name: string; state: string; reason: string }[];
}

const REJECTED: Column<OperatorState["objects"][0]>[] = [
  { title: "kind", by: (one) => one.kind, cell: (one) => one.kind },
  { title: "name", by: (one) => `${one.namespace}/${one.name}`, cell: (one) => `${one.namespace}/${one.name}` },
  { title: "reason", cell: (one) => <span class="bad">{one.reason}</span> },
];

/** A rejected resource has no job, so nothing else on the page would say why its targets are missing. */
function RejectedResources() {
  const state = useLoaded((signal) => get<OperatorState>("operator/objects", {}, signal), [], POLL_MS).data?.data;
  const rejected = state?.objects.filter((one) => one.state === "rejected") ?? [];
  return (
    <>
      {state?.kinds
        .filter((one) => one.state === "failing")
        .map((one) => (
          <Problem key={one.kind} what={`Cannot watch the resources of the kind ${one.kind}.`} error={one.error} />
        ))}
      {rejected.length > 0 && (
        <section class="card">
          <h2>Rejected resources of the Prometheus Operator</h2>
          <Table label="Rejected resources" columns={REJECTED} rows={rejected} max={10} />
        </section>
      )}
    </>
  );
}

/** The store has refused samples of a target that is up, or the scrape has left some out. */
const losesSamples = (one: Active) => one.health === "up" && Boolean(one.lastError);

/** Returns what a search looks in: a target as the page prints it. A dropped one has only its discovered labels. */
function textOf(one: Discovered & Partial<Active>): string {
  const error = one.lastError || one.error;
  const labels = seriesText(one.labels ?? one.discoveredLabels);
  return [one.scrapePool, one.scrapeUrl, one.health, one.scraper, labels, error && `error ${error}`]
    .join("\n")
    .toLowerCase();
}

export function TargetsPage({ place }: { place: Place }) {
  const [state, setState] = useParam(place, "state");
  const [search, setSearch] = useParam(place, "search");
  const isRestricted = useRestricted();
  const [opened, open] = useState<Discovered>();
  const loaded = useLoaded((signal) => get<Listed>("targets", { state: state || "active" }, signal), [state], POLL_MS);
  const { data } = loaded;
  if (!data) return <LoadView of={loaded} />;
  const { activeTargets, droppedTargets, droppedTargetCounts } = data.data;
  const dropped = Object.values(droppedTargetCounts).reduce((a, b) => a + b, 0);
  const losing = activeTargets.filter(losesSamples).length;
  const words = search.toLowerCase().split(/\s+/);
  const matches = (one: Discovered) => words.every((word) => textOf(one).includes(word));
  const details: Column<Discovered> = {
    title: "relabeling",
    cell: (one) => (
      <button type="button" onClick={() => open(one)}>
        Show rules
      </button>
    ),
  };
  return (
    <LoadView of={loaded}>
      {data.warnings.map((text) => (
        <Problem error={text} />
      ))}
      <RejectedResources />
      {activeTargets.length === 0 && Object.keys(droppedTargetCounts).length === 0 ? (
        <Empty title={isRestricted ? "Tidemark scrapes none of your targets" : "This tenant has no scrape jobs"}>
          <p>
            Start Tidemark with <code>--prometheus.config prometheus.yml</code> to scrape targets.
          </p>
        </Empty>
      ) : (
        <section class="card">
          <div class="tools">
            {!isRestricted && (
              <Choice
                label="State"
                value={state}
                onChange={setState}
                options={[
                  ["", "Active"],
                  ["dropped", `Dropped (${countText(dropped)})`],
                ]}
              />
            )}
            <input
              type="search"
              aria-label="Search"
              placeholder="Job, label or error"
              value={search}
              onInput={(event) => setSearch(event.currentTarget.value)}
            />
          </div>
          {state === "dropped" ? (
            <>
              {droppedTargets.length < dropped && (
                <p class="note">
                  {countText(droppedTargets.length)} are listed. Raise <code>keep_dropped_targets</code> for more.
                </p>
              )}
              <Table
                key={state}
                label="Dropped targets"
                columns={[...DROPPED, details]}
                rows={droppedTargets.filter(matches)}
              />
            </>
          ) : (
            <>
              <p class="note none">
                {countText(activeTargets.filter((one) => one.health === "up").length)} of{" "}
                {countText(activeTargets.length)} are up.
                {losing > 0 && ` Of these, ${plural(losing, "loses", "lose")} samples.`}
              </p>
              <Table<Active>
                label="Active targets"
                columns={isRestricted ? ACTIVE : [...ACTIVE, details]}
                rows={activeTargets.filter(matches)}
                sort={0}
                ascending
              />
            </>
          )}
        </section>
      )}
      {opened && <Relabeling target={opened} onClose={() => open(undefined)} />}
    </LoadView>
  );
}
