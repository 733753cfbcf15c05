/* The dialog that says how to spend less on some metrics, and how much each way saves. */
import { useState } from "preact/hooks";
import { useAccess } from "../access";
import { browse, get, post, type Labels } from "../api";
import { bytesText, countText, numberText, plural, shellText } from "../format";
import { useLoaded } from "../loading";
import { Copyable, Dialog, LoadView, Problem } from "../parts";
import { present } from "../place";
import { pageHref } from "../range";
import { settings } from "../settings";
import { dropRule, partSelector, retentionRule, riskOfDropping, type Part } from "./advice";
import { loadCost, loadUses, valuesByLabel, type Cost } from "./api";

const SHORT_RETENTION_DAYS = 7;
const COUNTED_MAX = 10000;
/** An application cannot leave these out: they tell targets apart, or the parts of a histogram or a summary. */
const NEEDED_LABELS = /^(job|instance|pod|namespace|node|container|service|app|cluster|le|quantile)$/;

const roughly = (value: number) => Number(value.toPrecision(2));

/** Finds the label with the most values that an application could leave out, and how many series would remain. */
async function loadLargestLabel(selector: string, signal: AbortSignal) {
  const time = present();
  const label = (await valuesByLabel(selector, { time }, signal)).find(({ name }) => !NEEDED_LABELS.test(name));
  if (!label) return null;
  const [count] = await browse(`count(count without (${JSON.stringify(label.name)}) (${selector}))`, time, signal);
  return { ...label, remaining: Number(count?.value?.[1]) };
}

function WithoutLabel({ selector, cost }: { selector: string; cost: Cost }) {
  const { data: label, error } = useLoaded((signal) => loadLargestLabel(selector, signal), []);
  if (!label || !(label.remaining < cost.series)) return <Problem error={error} what="Cannot count the labels." />;
  return (
    <>
      <h3>Leave out a label</h3>
      <p>
        <code>{label.name}</code> has {plural(label.now, "value")}. Without it, {countText(label.remaining)} of{" "}
        {countText(cost.series)} series would remain. Remove it in the application. Relabeling would not add up the
        series, but make their samples collide.
      </p>
    </>
  );
}

/** The dialog is also opened for the largest metrics, which are often the most used ones. */
function Risk({ names }: { names: string[] }) {
  const { data: uses, error } = useLoaded(loadUses, []);
  const risk = uses && riskOfDropping(names, uses.of, uses.since, present());
  return risk ? <p class="verdict warn">{risk}</p> : <Problem error={error} what="Cannot tell what is in use." />;
}

function retentionSaving({ bytesPerDay, samplesPerDay, retentionDays }: Cost): string {
  const amount = (days: number) =>
    bytesPerDay ? bytesText(roughly(days * bytesPerDay)) : `${numberText(roughly(days * samplesPerDay))} samples`;
  if (retentionDays === undefined || retentionDays === Infinity)
    return `They then stop growing at about ${amount(SHORT_RETENTION_DAYS)}.`;
  return `Instead of ${roughly(retentionDays)} days, that saves about ${amount(retentionDays - SHORT_RETENTION_DAYS)}.`;
}

/** Shows lines of the configuration. YAML allows each key only once, so those that the file has already can be left out. */
function Snippet({ label, text }: { label: string; text: string }) {
  const [skipped, setSkipped] = useState(0);
  const lines = text.split("\n");
  const keys = lines
    .slice(0, lines.findLastIndex((line) => line.endsWith(":")) + 1)
    .map((line) => line.replace(/^[ -]*|:$/g, ""));
  return (
    <>
      <label>
        The file has already{" "}
        <select value={skipped} onChange={(event) => setSkipped(event.currentTarget.selectedIndex)}>
          <option value={0}>none of these keys</option>
          {keys.map((key, n) => (
            <option key={key} value={n + 1}>
              {key}
            </option>
          ))}
        </select>
        {skipped > 0 && " Add the lines below this key."}
      </label>
      <Copyable label={label} text={lines.slice(skipped).join("\n")} />
    </>
  );
}

/** Returns the names of the metrics that rules record. Relabeling applies only to what clients write. */
async function loadRecorded(signal: AbortSignal): Promise<Set<string>> {
  const { data } = await get<{ groups: { rules: { name: string }[] }[] }>("rules", { type: "record" }, signal);
  return new Set(data.groups.flatMap(({ rules }) => rules.map(({ name }) => name)));
}

/** A deletion also takes the series that have ended, which the page has not counted. */
function Deletion({ selector }: { selector: string }) {
  const { tenant } = settings();
  const base = new URL(".", location.href).href;
  const stored = useLoaded(
    async (signal) =>
      (await post<Labels[]>("series", { "match[]": selector, limit: COUNTED_MAX + 1, browse: 1 }, signal)).data.length,
    [],
  );
  return (
    <>
      <h3>Delete what is stored</h3>
      <p>
        This deletes all samples of{" "}
        {stored.data === undefined
          ? "these series"
          : stored.data > COUNTED_MAX
            ? `more than ${countText(COUNTED_MAX)} series`
            : plural(stored.data, "series", "series")}
        , including those that have ended. It cannot be undone. If Tidemark has users, add <code>-u NAME</code>.
      </p>
      <Copyable
        label="Command that deletes the samples"
        text={`curl${tenant && ` -H ${shellText(`X-Scope-OrgID: ${tenant}`)}`} ${base}api/v1/admin/tsdb/delete_series \\\n  --data-urlencode ${shellText(`match[]=${selector}`)}`}
      />
    </>
  );
}

export function Reduce({ part, onClose }: { part: Part; onClose(): void }) {
  const { data: cost, error } = useLoaded((signal) => loadCost(part, signal), []);
  const { tenant } = settings();
  const selector = partSelector(part);
  const { user, rights } = useAccess();
  const rules = useLoaded(loadRecorded, []);
  const recorded = part.names.filter((name) => rules.data?.has(name));
  const written = { ...part, names: part.names.filter((name) => !recorded.includes(name)) };
  const isOne = part.names.length === 1;
  return (
    <Dialog title={`Reduce ${isOne ? selector : plural(part.names.length, "metric")}`} onClose={onClose}>
      <Risk names={part.names} />
      <Problem error={error} what="Cannot estimate the savings." />
      {cost && isOne && rules.data && recorded.length === 0 && <WithoutLabel selector={selector} cost={cost} />}
      <h3>Stop storing {isOne ? "it" : "them"}</h3>
      <LoadView of={rules} what="Cannot tell whether a rule records it.">
        {recorded.map((name) => (
          <p key={name}>
            A recording rule writes{" "}
            <a href={pageHref("alerts", { search: name, rules: "recording" })}>
              <code>{name}</code>
            </a>
            . Remove that rule, or let it keep fewer labels.
          </p>
        ))}
        {written.names.length > 0 && (
          <>
            <p>
              {cost && recorded.length === 0 && (
                <b>
                  This saves {plural(cost.series, "active series", "active series")}, and each day about{" "}
                  {numberText(roughly(cost.samplesPerDay))} samples
                  {cost.bytesPerDay ? ` or ${bytesText(roughly(cost.bytesPerDay))}` : ""}.
                </b>
              )}{" "}
              Add this to the configuration of Tidemark, in a cluster to that of each distributor, and reload it. In{" "}
              <code>remote_write</code> of Prometheus, the same rule also saves the traffic.
              {!tenant && " In this form it applies to all tenants."}
            </p>
            <Snippet label="Rule that drops the series" text={dropRule(written, tenant)} />
          </>
        )}
      </LoadView>
      {cost && (cost.retentionDays ?? Infinity) > SHORT_RETENTION_DAYS && (
        <>
          <h3>Or keep the samples for {SHORT_RETENTION_DAYS} days</h3>
          <p>
            <b>{retentionSaving(cost)}</b> It saves no memory, and deletes the older samples.{" "}
            {tenant
              ? "The list of a tenant replaces the global one, so repeat what it keeps for longer."
              : "In this form it applies to all tenants that have no list of their own."}
          </p>
          <Snippet label="Shorter retention" text={retentionRule(part, tenant, SHORT_RETENTION_DAYS)} />
        </>
      )}
      {(!user || rights.includes("admin")) && <Deletion selector={selector} />}
    </Dialog>
  );
}
