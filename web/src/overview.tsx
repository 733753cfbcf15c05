/* The first page: what is wrong now. A part that cannot be loaded says so, and never counts as good. */
import type { ComponentChildren } from "preact";
import { groupAlerts, severityOf, type Alert, type AlertGroup } from "./alerts/groups";
import { loadNotifications, probeNotifications, type Verdict } from "./alerts/notifications";
import type { Rule } from "./alerts/page";
import { isSilenced, useSilences } from "./alerts/silences";
import { get } from "./api";
import { plural, spanText } from "./format";
import { loadIngestion } from "./ingestion";
import { Problem, Table, useLoaded, type Column } from "./parts";
import { keepRange, latestPeriod, pageHref } from "./range";
import { loadFleet } from "./services/api";
import { isUnwell, type Service } from "./services/fleet";
import { identityOf, keyOf } from "./identity";
import { DatabaseTable, redColumns, ServiceLink, State } from "./services/parts";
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
      cell: ({ alerts }) => spanText(Math.max(1, Math.round((Date.now() - Date.parse(alerts[0].activeAt)) / 1000))),
    },
  ];
  return <Table label="Firing alerts" columns={columns} rows={groupAlerts(alerts, "alert")} max={ROWS} />;
}

function alertsVerdict(rules: Rule[], firing: number): Verdict {
  const failing = rules.filter((rule) => rule.health === "err").length;
  if (!rules.some((rule) => rule.type === "alerting")) return ["warn", "There are no alerting rules."];
  return [
    firing > 0 ? "bad" : failing > 0 ? "warn" : "good",
    `${plural(firing, "alert")} firing.${failing > 0 ? ` ${plural(failing, "rule")} cannot be evaluated.` : ""}`,
  ];
}

function servicesVerdict(services: Service[], isComplete: boolean): Verdict {
  const unwell = services.filter(isUnwell).map(({ health }) => health);
  const counts = [...new Set(unwell)].map((health) => `${unwell.filter((one) => one === health).length} ${health}`);
  if (unwell.length > 0)
    return [
      /failing|silent/.test(unwell[0]) ? "bad" : "warn",
      `${counts.join(", ")} of ${plural(services.length, "service")}.`,
    ];
  if (!isComplete) return ["warn", "Their state is not known."];
  const healthy = services.filter(({ health }) => health === "healthy").length;
  return healthy > 0
    ? ["good", `${plural(healthy, "service")} with requests, all healthy.`]
    : ["warn", "No service has spans or request metrics."];
}

const SERVICE_COLUMNS: Column<Service>[] = [
  { title: "service", cell: (one) => <ServiceLink service={one} /> },
  { title: "state", cell: (one) => <State service={one} /> },
  ...redColumns<Service>(),
];

export function OverviewPage() {
  keepRange({ range: 3600, end: null }); /* So that its links lead to the same numbers. */
  const rules = useLoaded(
    async (signal) =>
      (await get<{ groups: { rules: Rule[] }[] }>("rules", {}, signal)).data.groups.flatMap((group) => group.rules),
    [],
    POLL_MS,
  );
  const firing = rules.data?.flatMap((rule) => rule.alerts ?? []).filter(({ state }) => state === "firing") ?? [];
  const loadDelivery = firing.length > 0 ? loadNotifications : probeNotifications;
  const delivery = useLoaded(loadDelivery, [loadDelivery], POLL_MS).data;
  const ingestion = useLoaded(loadIngestion, [], QUERIES_POLL_MS);
  const isEmpty = ingestion.data?.isEmpty ?? false;
  const fleet = useLoaded((signal) => loadFleet(latestPeriod(), signal), [isEmpty], QUERIES_POLL_MS).data;
  if (ingestion.error && rules.error) return <Problem error={rules.error} />;

  if (isEmpty && firing.length === 0)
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
  const databases = fleet?.databases.filter(isUnwell) ?? [];
  return (
    <>
      <ul class="checks">
        <Check
          title="Firing alerts"
          href="#alerts"
          verdict={unknown(rules.error) ?? (rules.data && alertsVerdict(rules.data, firing.length))}
        />
        <Check
          title="Service health"
          href={pageHref("services")}
          verdict={fleet && servicesVerdict(fleet.services, fleet.problems.length === 0)}
        />
        <Check title="Incoming data" href="#activity" verdict={unknown(ingestion.error) ?? ingestion.data?.verdict} />
        <Check title="Notifications" href="#alerts" verdict={delivery} />
      </ul>
      {fleet?.problems.map((text) => (
        <Problem key={text} error={text} />
      ))}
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
      {fleet?.services.length === 0 && ingestion.data && (
        <p>
          <a href="#query">Draw a first graph</a> of your metrics.
        </p>
      )}
    </>
  );
}
