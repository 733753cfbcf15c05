/* The first page: what is wrong now. A part that cannot be loaded says so, and never counts as good. */
import type { ComponentChildren } from "preact";
import { isAdminOfAll, useAccess, useRestricted } from "./access";
import { isProblem, loadAlerts, type Alerts } from "./alerts/active";
import { activeText, groupAlerts, severityOf, type Alert, type AlertGroup } from "./alerts/groups";
import { probeNotifications, type Verdict } from "./alerts/notifications";
import { isSilenced, useSilences } from "./alerts/silences";
import { get, OWN_TENANT } from "./api";
import { plural } from "./format";
import { loadIngestion } from "./ingestion";
import { ageClass, useLoaded } from "./loading";
import { Problem, Table, type Column } from "./parts";
import { keepRange, latestPeriod, pageHref } from "./range";
import { loadFleet, type LoadedFleet } from "./services/api";
import { isUnwell, type Service } from "./services/fleet";
import { identityOf, keyOf } from "./identity";
import { DatabaseTable, JobTable, redColumns, ServiceLink, State } from "./services/parts";
import { changeSettings, settings } from "./settings";
import { Welcome } from "./start";

const POLL_MS = 10000;
const QUERIES_POLL_MS = 30000;
const ROWS = 10;

const Card = ({ title, note, children }: { title: string; note?: string; children: ComponentChildren }) => (
  <section class="card service-overview">
    <h2>
      {title} <span class="quiet">{note}</span>
    </h2>
    {children}
  </section>
);

const Check = ({ title, href, verdict }: { title: string; href: string; verdict?: Verdict }) => (
  <li class={`verdict ${verdict?.[0] ?? ""}`}>
    <a href={href}>
      <b>{title}</b>
    </a>{" "}
    {verdict?.[1] ?? "…"}
  </li>
);

function FiringAlerts({ alerts }: { alerts: Alert[] }) {
  const { data, error } = useSilences();
  const columns: Column<AlertGroup<Alert>>[] = [
    {
      title: "alert",
      cell: ({ name }) => (
        <a href={pageHref("alerts", { search: name })}>
          <b>{name}</b>
        </a>
      ),
    },
    {
      title: "state",
      cell: ({ alerts }) => {
        const silenced = error ? 0 : alerts.filter(({ labels }) => isSilenced(labels, data)).length;
        return (
          <>
            <span class="state-firing">{alerts.length} firing</span>{" "}
            {silenced > 0 && <span class="state-silenced">{silenced} silenced</span>}
          </>
        );
      },
    },
    { title: "severity", cell: ({ alerts }) => severityOf(alerts[0]) },
    {
      title: "about",
      cell: ({ alerts }) => {
        const services = [
          ...new Map(alerts.map(({ labels }) => identityOf(labels)).map((one) => [keyOf(one), one])).values(),
        ].filter((one) => one.name);
        if (services.length === 0) return alerts[0].annotations.summary;
        return (
          <>
            {services.slice(0, 3).map((one, n) => (
              <>
                {n > 0 && ", "}
                <ServiceLink service={one} />
              </>
            ))}
            {services.length > 3 && ` and ${services.length - 3} more`}
          </>
        );
      },
    },
    {
      title: "active for",
      number: true,
      cell: ({ alerts }) => activeText(alerts[0]),
    },
  ];
  return <Table label="Firing alerts" columns={columns} rows={groupAlerts(alerts, "alert")} max={ROWS} />;
}

const sentences = (...texts: (string | false | undefined)[]) => texts.filter(Boolean).join(" ");
const alertingRules = ({ groups }: Alerts) =>
  groups?.flatMap(({ rules }) => rules).filter(({ type }) => type === "alerting");

function alertsVerdict(alerts: Alerts, isRestricted: boolean): Verdict {
  const firing = alerts.active.filter(isProblem).length;
  const failing = alerts.groups?.flatMap(({ rules }) => rules).filter((rule) => rule.health === "err").length ?? 0;
  /* A sender writes nothing about rules that are quiet, so it may as well have none. */
  if (!alertingRules(alerts)?.length && alerts.active.length === 0 && !alerts.problem && failing === 0)
    return [
      "partial",
      alerts.groups && !isRestricted
        ? "Tidemark has no alerting rules, and no sender reports an alert."
        : "No alert is reported.",
    ];
  return [
    firing > 0 ? "bad" : failing > 0 || alerts.problem ? "warn" : "good",
    sentences(
      `${plural(firing, "alert")} firing.`,
      failing > 0 && `${plural(failing, "rule")} cannot be evaluated.`,
      alerts.problem,
    ),
  ];
}

/** Is good only if the state of everything that is scraped or sends data is known. */
function servicesVerdict({ services, jobs, problems }: LoadedFleet): Verdict {
  const unwell = services.filter(isUnwell).map(({ health }) => health);
  const counts = [...new Set(unwell)].map((health) => `${unwell.filter((one) => one === health).length} ${health}`);
  const healthy = services.filter(({ health }) => health === "healthy").length;
  const unknown = new Set([...services, ...jobs].filter(({ health }) => health === "unknown")).size;
  const down = jobs.filter((job) => isUnwell(job) && !services.includes(job)).length;
  const rest = sentences(
    down > 0 && `${plural(down, "other job has", "other jobs have")} targets down.`,
    unknown > 0 && `${plural(unknown, "job or service has", "jobs or services have")} no known requests.`,
  );
  if (unwell.length > 0)
    return [
      /down|failing|silent/.test(unwell[0]) ? "bad" : "warn",
      sentences(`${counts.join(", ")} of ${plural(services.length, "service")}.`, rest),
    ];
  if (problems.length > 0) return ["warn", sentences("Their state is not known for certain.", rest)];
  if (healthy === 0) return ["warn", sentences("No service has spans or request metrics.", rest)];
  return [
    down > 0 ? "warn" : unknown > 0 ? "partial" : "good",
    sentences(`${plural(healthy, "service is", "services are")} healthy.`, rest),
  ];
}

/** Tidemark needs no Alertmanager while the senders evaluate all alerting rules. */
function deliveryVerdict(delivery?: Verdict, alerts?: Alerts): Verdict | undefined {
  const areSent = alerts && alertingRules(alerts)?.length === 0;
  return delivery && areSent && delivery[0] !== "bad"
    ? ["partial", "Tidemark has no alerting rules. Senders notify by themselves."]
    : delivery;
}

const loadBuiltInAlerts = async (signal: AbortSignal) =>
  (await get<{ alerts: Alert[] }>("alerts", {}, signal, OWN_TENANT)).data.alerts.filter(isProblem);

const withBuiltIn = (verdict: Verdict, builtIn: Alert[]): Verdict =>
  builtIn.length > 0
    ? ["bad", `${plural(builtIn.length, "alert")} about Tidemark itself firing. In this tenant: ${verdict[1]}`]
    : verdict;

const BUILT_IN_COLUMNS: Column<Alert>[] = [
  {
    title: "alert",
    cell: ({ labels }) => (
      <a
        href={pageHref("alerts", { search: labels.alertname })}
        title={`Open it in the tenant ${OWN_TENANT}`}
        onClick={() => changeSettings({ tenant: OWN_TENANT })}
      >
        <b>{labels.alertname}</b>
      </a>
    ),
  },
  { title: "severity", cell: severityOf },
  { title: "about", cell: ({ annotations }) => annotations.summary },
  { title: "active for", number: true, cell: activeText },
];

const SERVICE_COLUMNS: Column<Service>[] = [
  { title: "service", cell: (one) => <ServiceLink service={one} /> },
  { title: "state", cell: (one) => <State service={one} /> },
  ...redColumns<Service>(),
];

export function OverviewPage() {
  keepRange({ range: 3600, end: null }); /* So that its links lead to the same numbers. */
  const isRestricted = useRestricted();
  const alerts = useLoaded(loadAlerts, [], POLL_MS);
  const firing = alerts.data?.active.filter(isProblem) ?? [];
  const delivery = useLoaded(probeNotifications, [], POLL_MS);
  const ingestion = useLoaded(loadIngestion, [], QUERIES_POLL_MS);
  /* The built-in alerts are in a tenant that hardly anybody opens. */
  const seesBuiltIn = isAdminOfAll(useAccess()) && settings().tenant !== OWN_TENANT;
  const builtInLoad = useLoaded(
    async (signal) => (seesBuiltIn ? loadBuiltInAlerts(signal) : []),
    [seesBuiltIn],
    POLL_MS,
  );
  const builtIn = builtInLoad.data ?? [];
  const isEmpty = ingestion.data?.isEmpty ?? false;
  const fleetLoad = useLoaded((signal) => loadFleet(latestPeriod(), signal), [isEmpty], QUERIES_POLL_MS);
  const fleet = fleetLoad.data;

  if (isEmpty && !ingestion.error && !alerts.error && firing.length + builtIn.length === 0)
    return (
      <>
        {ingestion.data!.rejection && <p class="verdict bad">{ingestion.data!.rejection}</p>}
        <Welcome onLook={ingestion.reload} />
      </>
    );
  const unknown = (error: unknown): Verdict | undefined =>
    error ? ["warn", `Not known: ${(error as Error).message}`] : undefined;
  const services = fleet?.services.filter(isUnwell) ?? [];
  /* Many failing services must not push the only silent one out of sight. */
  const shown = services.filter((one, n) => services[n - ROWS / 2]?.health !== one.health);
  const jobs = fleet?.jobs.filter((job) => isUnwell(job) && !services.includes(job)) ?? [];
  const databases = fleet?.databases.filter(isUnwell) ?? [];
  return (
    <>
      <ul class="checks">
        <Check
          title="Firing alerts"
          href="#alerts"
          verdict={
            unknown(alerts.error ?? builtInLoad.error) ??
            (alerts.data && withBuiltIn(alertsVerdict(alerts.data, isRestricted), builtIn))
          }
        />
        <Check
          title={isRestricted ? "Your services" : "Service health"}
          href={pageHref("services")}
          verdict={unknown(fleetLoad.error) ?? (fleet && servicesVerdict(fleet))}
        />
        <Check
          title="Incoming data"
          href={isRestricted ? "#usage" : "#activity"}
          verdict={unknown(ingestion.error) ?? ingestion.data?.verdict}
        />
        {!isRestricted && (
          <Check
            title="Notifications"
            href="#alerts"
            verdict={unknown(delivery.error) ?? deliveryVerdict(delivery.data, alerts.data)}
          />
        )}
      </ul>
      {fleet?.problems.map((text) => (
        <Problem key={text} error={text} />
      ))}
      <div class={ageClass(fleetLoad, alerts, builtInLoad)}>
        {builtIn.length > 0 && (
          <Card title="Alerts about Tidemark itself">
            <Table label="Alerts about Tidemark itself" columns={BUILT_IN_COLUMNS} rows={builtIn} max={ROWS} />
          </Card>
        )}
        {services.length > 0 && (
          <Card title="Services with problems" note="in the last 5 minutes, compared with the last hour">
            <Table label="Services with problems" columns={SERVICE_COLUMNS} rows={shown} />
            {shown.length < services.length && (
              <p class="more">
                <a href={pageHref("services", { only: "problems" })}>Show all {services.length}</a>
              </p>
            )}
          </Card>
        )}
        {jobs.length > 0 && (
          <Card title="Other jobs with targets down">
            <JobTable label="Other jobs with targets down" jobs={jobs} />
          </Card>
        )}
        {databases.length > 0 && (
          <Card title="Databases with problems" note="in the last 5 minutes, in all environments">
            <DatabaseTable databases={databases} />
          </Card>
        )}
        {firing.length > 0 && (
          <Card title="Firing alerts">
            <FiringAlerts alerts={firing} />
          </Card>
        )}
      </div>
      {fleet?.services.length === 0 && ingestion.data && (
        <p>
          <a href="#query">Draw a first graph</a> of your metrics.
        </p>
      )}
    </>
  );
}
