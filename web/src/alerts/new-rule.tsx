/* The dialog that makes an alerting rule of a query. Each rule is a group of its own in the ruler's API. */
import { useState } from "preact/hooks";
import { ApiError, call } from "../api";
import { durationText, parseDuration } from "../format";
import { Dialog, Form } from "../parts";
import { go } from "../place";
import { pageHref } from "../range";
import { isCondition } from "./condition";
import { groupsPath } from "./groups";
import { Firings, STEP } from "./history";

export default function NewRule({
  query,
  isLogQL = false,
  onClose,
}: {
  query: string;
  isLogQL?: boolean;
  onClose(): void;
}) {
  const [operator, setOperator] = useState(isCondition(query, isLogQL) ? "" : ">");
  const [threshold, setThreshold] = useState("0");
  const [wait, setWait] = useState("5m");
  /* The query may end with a comment. */
  const expr = operator ? `(${query}${query.includes("#") ? "\n" : ""}) ${operator} ${Number(threshold)}` : query;
  const hold = /^0[smh]?$/.test(wait) ? 0 : parseDuration(wait);

  const create = async (form: FormData) => {
    const [name, severity, summary] = ["name", "severity", "summary"].map((key) => String(form.get(key)));
    if (hold === null) throw new Error("Enter a duration such as 0s, 5m or 1h.");
    const existing = await call(`${groupsPath(isLogQL)}/${name}`, {}, {}).catch((error) => {
      if (!(error instanceof ApiError && error.status === 404)) throw error;
    });
    if (existing) throw new Error(`There is a rule ${name} already.`);
    const rule = {
      alert: name,
      expr,
      for: hold ? durationText(hold) : undefined,
      labels: { severity },
      annotations: summary ? { summary } : {},
    };
    const body = JSON.stringify({ name, interval: durationText(STEP), rules: [rule] });
    await call(groupsPath(isLogQL), {}, { method: "POST", body, headers: { "Content-Type": "application/yaml" } });
    go(pageHref("alerts", { search: name }));
  };
  return (
    <Dialog title="New alerting rule" onClose={onClose}>
      <Form action="Create rule" onSubmit={create}>
        <code>{expr}</code>
        <div class="beside">
          <label>
            Condition{" "}
            <select value={operator} onChange={(event) => setOperator(event.currentTarget.value)}>
              <option value=">">above</option>
              <option value="<">below</option>
              <option value="">any result</option>
            </select>
          </label>
          <label>
            Threshold{" "}
            <input
              type="number"
              step="any"
              required
              disabled={!operator}
              value={threshold}
              onInput={(event) => setThreshold(event.currentTarget.value)}
            />
          </label>
          <label>
            For at least <input required value={wait} onInput={(event) => setWait(event.currentTarget.value)} />
          </label>
        </div>
        <Firings verb="Would have fired" query={expr} isLogQL={isLogQL} hold={hold ?? 0} />
        <div class="beside">
          <label>
            Name{" "}
            <input
              name="name"
              required
              pattern="[A-Za-z_]\w*"
              title="Letters, digits and _"
              placeholder="QueueTooLong"
            />
          </label>
          <label>
            Severity{" "}
            <select name="severity">
              <option>warning</option>
              <option>critical</option>
              <option>info</option>
            </select>
          </label>
        </div>
        <label>
          Summary <input name="summary" placeholder="{{ $labels.instance }} is at {{ $value }}" />
        </label>
      </Form>
    </Dialog>
  );
}
