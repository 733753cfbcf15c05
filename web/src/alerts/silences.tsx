/* The silences of the tenant: their list, and the dialog for a new one. */
import { useState } from "preact/hooks";
import { useRight } from "../access";
import { call, get, type Labels } from "../api";
import { parseDuration, plural, timeText } from "../format";
import { useLoaded, type Loaded } from "../loading";
import { equalTo, matcherText, matchesAll, OPERATORS, parseMatchers } from "../matchers";
import { Dialog, Form, Problem, Table, type Column } from "../parts";

const POLL_MS = 15000;

interface Silence {
  id: string;
  matchers: { name: string; value: string; isRegex: boolean; isEqual: boolean }[];
  startsAt: string;
  endsAt: string;
  createdBy: string;
  comment: string;
}

export interface Silences {
  silences: Silence[];
  /** As Alertmanager has them: with external labels, and after relabeling. */
  alerts: { labels: Labels; silenced: boolean }[];
  truncated: boolean;
}

export const useSilences = (): Loaded<Silences> =>
  useLoaded(async (signal) => (await get<Silences>("silences", {}, signal)).data, [], POLL_MS);

/** Returns Alertmanager's copies of an alert: those with all of its labels, or else those that lack some. */
function copiesOf(labels: Labels, known?: Silences): Silences["alerts"] {
  const pairs = Object.entries(labels);
  const similar =
    known?.alerts.filter((one) => pairs.every(([name, value]) => (one.labels[name] ?? value) === value)) ?? [];
  const complete = similar.filter((one) => pairs.every(([name]) => name in one.labels));
  return complete.length > 0 ? complete : similar;
}

export function isSilenced(labels: Labels, known?: Silences): boolean {
  const copies = known?.alerts.some((one) => one.silenced) ? copiesOf(labels, known) : [];
  return copies.length > 0 && copies.every((one) => one.silenced);
}

function previewOf(text: string, known?: Silences): string {
  const matchers = parseMatchers(text);
  if (!matchers?.length) return 'Enter matchers such as alertname="Down", instance=~"db.*".';
  try {
    return known
      ? `Matches ${plural(known.alerts.filter(({ labels }) => matchesAll(matchers, labels)).length, "alert")} that Alertmanager has now.`
      : "";
  } catch {
    return "There is no preview for this regular expression.";
  }
}

export function SilenceDialog({
  labels,
  silences,
  onClose,
}: {
  labels: Labels;
  silences: Loaded<Silences>;
  onClose(): void;
}) {
  const [text, setText] = useState(() => {
    const sent = copiesOf(labels, silences.data)[0]?.labels ?? labels;
    return equalTo(labels)
      .filter(({ name }) => name in sent)
      .map(matcherText)
      .join(",\n");
  });
  const create = async (form: FormData) => {
    const matchers = parseMatchers(text)?.map(({ name, operator, value }) => ({
      name,
      value,
      isRegex: operator.endsWith("~"),
      isEqual: operator.startsWith("="),
    }));
    const seconds = parseDuration(String(form.get("duration")));
    if (!matchers) throw new Error("The matchers cannot be read.");
    if (!seconds) throw new Error("Enter a duration such as 30m, 2h or 1d.");
    const body = JSON.stringify({
      matchers,
      endsAt: new Date(Date.now() + 1000 * seconds),
      comment: form.get("comment"),
    });
    await call("api/v1/silences", {}, { method: "POST", body, headers: { "Content-Type": "application/json" } });
    silences.reload();
    onClose();
  };
  return (
    <Dialog title="New silence" onClose={onClose}>
      <Form action="Create silence" onSubmit={create}>
        <label>
          Matchers <textarea rows={5} required value={text} onInput={(event) => setText(event.currentTarget.value)} />
        </label>
        <p role="status">{previewOf(text, silences.data)}</p>
        <label>
          Duration <input name="duration" defaultValue="2h" required />
        </label>
        <label>
          Reason <input name="comment" required maxLength={1000} />
        </label>
      </Form>
    </Dialog>
  );
}

export function SilenceList({
  silences: { data, error, reload },
  onNew,
}: {
  silences: Loaded<Silences>;
  onNew(): void;
}) {
  const mayChange = useRight("rules");
  const [failure, setFailure] = useState<unknown>(null);
  const end = ({ id }: Silence) =>
    call(`api/v1/silences/${encodeURIComponent(id)}`, {}, { method: "DELETE" })
      .then(() => setFailure(null), setFailure)
      .then(reload);
  const time = (title: string, key: "startsAt" | "endsAt"): Column<Silence> => ({
    title,
    by: (one) => one[key],
    cell: (one) => timeText(Date.parse(one[key]) / 1000).slice(0, 16),
  });
  const columns: Column<Silence>[] = [
    {
      title: "matchers",
      cell: ({ matchers }) => (
        <code>
          {matchers
            .map((one) => matcherText({ ...one, operator: OPERATORS[2 * Number(one.isRegex) + Number(!one.isEqual)] }))
            .join(", ")}
        </code>
      ),
    },
    { title: "reason", cell: (one) => one.comment },
    { title: "by", cell: (one) => one.createdBy },
    time("from", "startsAt"),
    time("until", "endsAt"),
  ];
  if (mayChange)
    columns.push({
      title: "action",
      cell: (one) => (
        <button type="button" onClick={() => end(one)}>
          End
        </button>
      ),
    });
  return (
    <section class="card">
      <div class="links">
        <h2>Silences</h2>
        {data && mayChange && (
          <button type="button" onClick={onNew}>
            New silence
          </button>
        )}
        <span class="quiet">
          {error ? `Not available: ${(error as Error).message}.` : data?.silences.length === 0 && "None."}
        </span>
      </div>
      <Problem error={failure} what="Cannot end the silence." />
      {data?.truncated && <p class="note">Alertmanager has more silences and alerts than this page can load.</p>}
      {data && data.silences.length > 0 && <Table label="Silences" columns={columns} rows={data.silences} max={10} />}
    </section>
  );
}
