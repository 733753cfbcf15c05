/* The dialog that says how to spend less on some metrics, and how much each way saves. */
import { browse } from "../api";
import { bytesText, countText, numberText, plural, shellText } from "../format";
import { useLoaded } from "../loading";
import { Copyable, Dialog, Problem } from "../parts";
import { present } from "../place";
import { settings } from "../settings";
import { dropRule, partSelector, retentionRule, riskOfDropping, type Part } from "./advice";
import { loadCost, loadUses, valuesByLabel, type Cost } from "./api";

const SHORT_RETENTION_DAYS = 7;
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

export function Reduce({ part, onClose }: { part: Part; onClose(): void }) {
  const { data: cost, error } = useLoaded((signal) => loadCost(part, signal), []);
  const { tenant } = settings();
  const selector = partSelector(part);
  const base = new URL(".", location.href).href;
  const isOne = part.names.length === 1;
  return (
    <Dialog title={`Reduce ${isOne ? selector : plural(part.names.length, "metric")}`} onClose={onClose}>
      <Risk names={part.names} />
      <Problem error={error} what="Cannot estimate the savings." />
      {cost && isOne && <WithoutLabel selector={selector} cost={cost} />}
      <h3>Stop storing {isOne ? "it" : "them"}</h3>
      <p>
        {cost && (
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
      <Copyable label="Rule that drops the series" text={dropRule(part, tenant)} />
      {cost && (cost.retentionDays ?? Infinity) > SHORT_RETENTION_DAYS && (
        <>
          <h3>Or keep the samples for {SHORT_RETENTION_DAYS} days</h3>
          <p>
            <b>{retentionSaving(cost)}</b> It saves no memory, and deletes the older samples.{" "}
            {tenant
              ? "The list of a tenant replaces the global one, so repeat what it keeps for longer."
              : "In this form it applies to all tenants that have no list of their own."}
          </p>
          <Copyable label="Shorter retention" text={retentionRule(part, tenant, SHORT_RETENTION_DAYS)} />
        </>
      )}
      <h3>Delete what is stored</h3>
      <p>
        This cannot be undone. If Tidemark has users, add <code>-u NAME</code>.
      </p>
      <Copyable
        label="Command that deletes the samples"
        text={`curl${tenant && ` -H ${shellText(`X-Scope-OrgID: ${tenant}`)}`} ${base}api/v1/admin/tsdb/delete_series \\\n  --data-urlencode ${shellText(`match[]=${selector}`)}`}
      />
    </Dialog>
  );
}
