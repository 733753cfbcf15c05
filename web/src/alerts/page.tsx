/* Alerts that are firing or pending, and the groups of rules. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { useLoaded } from "../loading";
import { isProblem, loadAlerts, type Active, type Group, type Rule } from "./active";
import {
  activeText,
  groupAlerts,
  severityOf,
  groupsPath,
  OWN_NAMESPACE,
  type Alert,
  type AlertGroup,
  type Grouping,
} from "./groups";
import { useRestricted, useRight } from "../access";
import { call, type Labels } from "../api";
import { durationText, numberText, plural, seriesText, spanText } from "../format";
import { logsHref, serviceHref, serviceOf } from "../links";
import { AlertHistory } from "./history";
import { Choice, Dialog, Empty, LoadView, Problem, Table, type Column } from "../parts";
import { change, exprHref, useParam, type Place } from "../place";
import { QuickGraph } from "../quick";
import { splitLabels } from "../series";
import { identityOf } from "../identity";
import { probeNotifications } from "./notifications";
import { isSilenced, SilenceDialog, SilenceList, useSilences, type Silences } from "./silences";
import "./page.css";

const POLL_MS = 5000;
/** So many groups are open at first, and each shows so many alerts. */
const OPEN_GROUPS = 3,
  ROWS = 5;
const LAST_HOUR = { range: 3600, end: null };

const GROUPINGS = [
  ["alert", "By alert"],
  ["service", "By service"],
] as const;
const FILTERS = [
  ["all", "All rules"],
  ["active", "Pending or firing"],
  ["failing", "Failing"],
  ["recording", "Recording"],
] as const;

const isActive = (rule: Rule) => rule.state === "pending" || rule.state === "firing";
const isShown = (filter: string) => (rule: Rule) =>
  filter === "active"
    ? isActive(rule)
    : filter === "failing"
      ? rule.health === "err"
      : filter === "recording"
        ? rule.type === "recording"
        : true;
const secondsSince = (time: string) => Math.max(1, Math.round((Date.now() - Date.parse(time)) / 1000));

const STATUS_TEXTS = {
  current: "",
  repeating: "repeats evaluations that missed data",
  catching_up: "catches up",
  waiting: "waits",
  failing: "has rules that fail",
};

function statusText({ status = "current", behindSeconds = 0 }: Group): string {
  return [STATUS_TEXTS[status], behindSeconds > 0 && `${spanText(behindSeconds)} behind`].filter(Boolean).join(", ");
}

function evaluatedText({ lastEvaluation, evaluationTime }: Rule | Group): string {
  return Date.parse(lastEvaluation) > 0
    ? `evaluated ${spanText(secondsSince(lastEvaluation))} ago in ${spanText(evaluationTime)}`
    : "not evaluated yet";
}

const State = ({ state, count }: { state: string; count?: number }) => (
  <span class={`state-${state}`}>
    {count} {state}
  </span>
);

export function AlertsPage({ place }: { place: Place }) {
  const loaded = useLoaded(loadAlerts, [], POLL_MS);
  const delivery = useLoaded(probeNotifications, [], POLL_MS).data;
  const silences = useSilences();
  const isRestricted = useRestricted();
  const [silencing, setSilencing] = useState<Labels>();
  const [history, setHistory] = useState<Labels>();
  const [search, setSearch] = useParam(place, "search");
  const by = place.params.get("by") === "service" ? "service" : "alert";
  const filter = place.params.get("rules") ?? "all";
  const { data } = loaded;
  if (!data) return <LoadView of={loaded} what="Cannot get the rules." />;
  const { active, problem } = data;
  const groups = data.groups ?? [];
  const isEmpty = data.groups?.length === 0 && active.length === 0 && !problem && !isRestricted;

  const rules = groups.flatMap((group) => group.rules);
  const sent = active.filter((alert) => !alert.rule).length;
  const firing = active.filter((alert) => alert.state === "firing").length;
  const failing = rules.filter((rule) => rule.health === "err").length;
  const has = (...texts: string[]) => texts.join(" ").toLowerCase().includes(search.toLowerCase());
  const found = groupAlerts(
    active.filter((alert) => has(...Object.values(alert.labels), ...Object.values(alert.annotations))),
    by,
  );
  const shown = groups
    .map((group) => ({
      group,
      rules: group.rules.filter(isShown(filter)).filter((rule) => has(group.name, rule.name, rule.query)),
    }))
    .filter((one) => one.rules.length > 0);
  const areFew = shown.reduce((sum, one) => sum + one.rules.length, 0) <= 20;
  return (
    <LoadView of={loaded} what="Cannot get the rules.">
      <Problem error={problem} />
      {isEmpty ? (
        <NoRules />
      ) : (
        <p
          class={
            active.some(isProblem)
              ? "verdict bad"
              : active.length > firing || failing > 0 || problem
                ? "verdict warn"
                : "verdict good"
          }
          role="status"
        >
          {active.length === 0
            ? "No alert is pending or firing."
            : `${plural(firing, "alert")} firing, ${active.length - firing} pending.`}
          {failing > 0 && ` ${plural(failing, "rule")} cannot be evaluated.`}
          {sent > 0 &&
            data.groups &&
            !isRestricted &&
            ` Senders have evaluated ${sent === active.length ? "them" : `${sent} of them`}, and notify by themselves.`}
        </p>
      )}
      {rules.length > 0 && delivery && ["warn", "bad"].includes(delivery[0]) && (
        <p class={`verdict ${delivery[0]}`}>{delivery[1]}</p>
      )}
      {silencing && <SilenceDialog labels={silencing} silences={silences} onClose={() => setSilencing(undefined)} />}
      {history && (
        <Dialog title={`History of ${history.alertname}`} onClose={() => setHistory(undefined)}>
          <AlertHistory labels={history} />
        </Dialog>
      )}
      <div class="tools" hidden={isEmpty}>
        <input
          type="search"
          aria-label="Search alerts and rules"
          placeholder="Search"
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
        {active.length > 0 && (
          <Choice<Grouping>
            label="Groups"
            value={by}
            options={GROUPINGS}
            onChange={(value) => change(place, { by: value })}
          />
        )}
      </div>
      {active.length > 0 && (
        <section class="card">
          <h2>Alerts</h2>
          {found.length === 0 && <p>No alert matches.</p>}
          {found.map((group, n) => (
            <Alerts
              key={group.key}
              group={group}
              by={by}
              silences={silences.error ? undefined : silences.data}
              onSilence={setSilencing}
              onHistory={setHistory}
              open={n < OPEN_GROUPS && group.state === found[0]!.state}
            />
          ))}
        </section>
      )}
      {!isRestricted && (rules.length > 0 || (isEmpty ? Boolean(silences.data?.silences.length) : silences.data)) && (
        <SilenceList silences={silences} onNew={() => setSilencing({})} />
      )}
      {groups.length > 0 && (
        <section class="card">
          <h2>Rules</h2>
          <div class="tools">
            <Choice<string>
              label="Rules"
              value={filter}
              options={FILTERS}
              onChange={(value) => change(place, { rules: value })}
            />
          </div>
          {shown.length === 0 && <p>No rule matches.</p>}
          {shown.map(({ group, rules: some }) => (
            <Rules key={group.file + "\n" + group.name} group={group} rules={some} open={areFew} />
          ))}
        </section>
      )}
    </LoadView>
  );
}

const NoRules = () => (
  <Empty title="There are no rules.">
    <p>
      No sender reports an alert in the series <code>ALERTS</code>, either.
    </p>
    <p>
      Name rule files of Prometheus under <code>ruler.rule_files</code> in the configuration, and reload it. Or run{" "}
      <a href="#query">a query</a>, and choose “Create alert”.
    </p>
  </Empty>
);

/** A heading that opens and closes what follows it. `open` counts until the user clicks. */
function Fold({
  open,
  heading,
  aside,
  children,
}: {
  open: boolean;
  heading: ComponentChildren;
  aside?: ComponentChildren;
  children: ComponentChildren;
}) {
  const [chosen, choose] = useState<boolean>();
  const isOpen = chosen ?? open;
  return (
    <div class="fold">
      <div class="fold-head">
        <h3>
          <button type="button" class="plain" aria-expanded={isOpen} onClick={() => choose(!isOpen)}>
            {heading}
          </button>
        </h3>
        {aside}
      </div>
      {isOpen && <div class="fold-body">{children}</div>}
    </div>
  );
}

const Outside = ({ href, children }: { href: string | null; children: ComponentChildren }) =>
  href ? (
    <a href={href} target="_blank" rel="noopener noreferrer">
      {children}
    </a>
  ) : null;

const Action = (props: { onClick(): void; children: string }) => <button type="button" class="plain link" {...props} />;

const ServiceLink = ({ labels }: { labels: Labels }) => (
  <a href={serviceHref(identityOf(labels), LAST_HOUR)} title="Open this service">
    <b>{serviceOf(labels)}</b>
  </a>
);

/** Says what an alert is about. `shared` are the labels that all alerts of its group have. */
function About({ alert: { labels, annotations }, shared, by }: { alert: Alert; shared: Labels; by: Grouping }) {
  const service = serviceOf(labels);
  const own = Object.entries(labels).filter(
    ([name, value]) => !(name in shared) && value !== service && !/^(alertname|sloth_(id|service|window))$/.test(name),
  );
  const texts = Object.entries(annotations)
    .filter(([name]) => name !== "title" || !annotations.summary)
    .sort(([a], [b]) => Number(b === "summary") - Number(a === "summary"));
  return (
    <>
      {by === "service" ? <b>{labels.alertname}</b> : service && <ServiceLink labels={labels} />}
      {own.map(([name, value]) => (
        <>
          {" "}
          <span class="alert-label">
            {name.replace(/^sloth_/, "")}={value}
          </span>
        </>
      ))}
      {texts.map(([name, text]) => (
        <>
          {" "}
          <span class={name === "summary" ? "alert-text" : "alert-text quiet"}>
            {/^https?:\/\//.test(text) ? <Outside href={text}>{name}</Outside> : text}
          </span>
        </>
      ))}
    </>
  );
}

/** The graph of an alert shows the time before it began, too. Without the rule, it can only show when the alert was active. */
function graphHref({ rule, labels, activeAt }: Active): string {
  const range = 3600 * Math.min(7 * 24, Math.ceil(secondsSince(activeAt) / 2400) || 1);
  if (!rule) return exprHref(seriesText({ ...labels, __name__: "ALERTS" }), {}, range);
  return rule.language === "logql" ? logsHref(rule.query, { range, end: null }) : exprHref(rule.query, {}, range);
}

function Alerts({
  group: { name, state, alerts },
  by,
  silences,
  onSilence,
  onHistory,
  open,
}: {
  group: AlertGroup<Active>;
  by: Grouping;
  silences?: Silences;
  onSilence(labels: Labels): void;
  onHistory(labels: Labels): void;
  open: boolean;
}) {
  const maySilence = useRight("rules") && silences;
  const { shared } = splitLabels(alerts.map((alert) => alert.labels));
  const first = alerts[0]!;
  const silenced = useMemo(
    () => alerts.filter(({ labels }) => isSilenced(labels, silences)).length,
    [alerts.length, silences],
  );
  const others = [
    ...new Set(alerts.flatMap(({ labels }) => (by === "alert" ? serviceOf(labels) : labels.alertname) ?? [])),
  ];
  const columns: Column<Active>[] = [
    { title: by === "alert" ? "about" : "alert", cell: (one) => <About alert={one} shared={shared} by={by} /> },
    {
      title: "value",
      number: true,
      by: (one) => Number(one.value),
      cell: (one) => <span title={one.value}>{one.value ? numberText(Number(one.value)) : "–"}</span>,
    },
    {
      title: "active for",
      number: true,
      by: (one) => -Date.parse(one.activeAt),
      cell: (one) => <span title={one.activeAt}>{activeText(one)}</span>,
    },
    {
      title: "open",
      number: true,
      cell: (one) => (
        <span class="alert-links">
          <a href={graphHref(one)}>Graph</a>
          <Action onClick={() => onHistory(one.labels)}>History</Action>
          {isSilenced(one.labels, silences) ? (
            <State state="silenced" />
          ) : (
            maySilence && one.rule && <Action onClick={() => onSilence(one.labels)}>Silence</Action>
          )}
        </span>
      ),
    },
  ];
  const heading = (
    <>
      <State state={state} count={alerts.length} /> <b>{name}</b>{" "}
      {silenced > 0 && <State state="silenced" count={silenced} />}
      {severityOf(first) && <span class="alert-label">{severityOf(first)}</span>}
      <span class="quiet">
        {others.slice(0, 4).join(", ")}
        {others.length > 4 && ` and ${others.length - 4} more`}
      </span>
    </>
  );
  const aside =
    by === "service"
      ? serviceOf(first.labels) && <a href={serviceHref(name, LAST_HOUR)}>Open service</a>
      : alerts.length > 1 &&
        alerts.every((one) => one.rule) &&
        maySilence && <Action onClick={() => onSilence(shared)}>Silence all</Action>;
  return (
    <Fold open={open} heading={heading} aside={aside}>
      <Table label={`${name}, ${state}`} columns={columns} rows={alerts} max={ROWS} />
    </Fold>
  );
}

function Rules({ group, rules, open }: { group: Group; rules: Rule[]; open: boolean }) {
  const mayDelete = useRight("rules");
  const [outcome, setOutcome] = useState("");
  const remove = () =>
    confirm(`Delete “${group.name}” for everybody?`) &&
    call(`${groupsPath(group.language === "logql")}/${encodeURIComponent(group.name)}`, {}, { method: "DELETE" }).then(
      () => setOutcome("Deleted."),
      (error) => setOutcome(error.message),
    );
  const counts = ["firing", "pending", "failing"].map((state) => ({
    state,
    count: rules.filter((rule) => stateOf(rule) === state).length,
  }));
  const heading = (
    <>
      <b>{group.name}</b> {counts.map((one) => one.count > 0 && <State {...one} />)}
      <span class="quiet">{plural(rules.length, "rule")}</span>
    </>
  );
  return (
    <Fold
      open={open}
      heading={heading}
      aside={
        group.file === OWN_NAMESPACE &&
        mayDelete && (
          <>
            <span role="status">{outcome}</span>
            <Action onClick={remove}>Delete</Action>
          </>
        )
      }
    >
      <p class="quiet">
        {group.file}, every {durationText(group.interval)}, {evaluatedText(group)}
        {statusText(group) && <strong role="status">: {statusText(group)}</strong>}
      </p>
      {rules.map((rule, n) => (
        <RuleRow key={n} rule={rule} />
      ))}
    </Fold>
  );
}

const stateOf = (rule: Rule) => (rule.health === "err" ? "failing" : (rule.state ?? "recording"));

function RuleRow({ rule }: { rule: Rule }) {
  const [open, setOpen] = useState(false);
  const adds = Object.keys(rule.labels ?? {}).length > 0 && `adds ${seriesText(rule.labels!)}`;
  return (
    <details class="rule" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span class="time" title="Time of the last evaluation">
          {spanText(rule.evaluationTime)}
        </span>
        <State state={stateOf(rule)} /> <b>{rule.name}</b> <code>{rule.query}</code>
        {rule.health === "err" && <Problem error={rule.lastError ?? "The rule cannot be evaluated."} />}
      </summary>
      {open && (
        <div>
          <p class="quiet">
            {[rule.duration && `fires after ${spanText(rule.duration)}`, adds, evaluatedText(rule)]
              .filter(Boolean)
              .join(", ")}
          </p>
          {rule.type === "alerting" && <AlertHistory labels={{ alertname: rule.name }} />}
          {rule.language === "logql" ? (
            <a href={logsHref(rule.query)}>Open this query</a>
          ) : (
            <QuickGraph expr={rule.query} />
          )}
        </div>
      )}
    </details>
  );
}
