/* What the list of services, the map and the page of a service show alike. */
import { numberText, percentText, plural, seriesText, spanText } from "../format";
import { serviceHref, tracesHref } from "../links";
import { Table, type Column } from "../parts";
import type { Period } from "../range";
import { windowOf } from "./api";
import { downCount, errorShare, healthOf, type Database, type Service, type Traffic } from "./fleet";
import { scopeText, type Identity } from "../identity";
import "./page.css";

const STATES = {
  down: "firing",
  failing: "firing",
  silent: "firing",
  slow: "pending",
  degraded: "pending",
  healthy: "inactive",
  unknown: "unknown",
};
const rounded = (value: number) => Number(value.toPrecision(3));

export const rateText = (traffic?: Pick<Traffic, "rate">): string =>
  traffic ? `${numberText(rounded(traffic.rate))}/s` : "–";
export const latencyText = (seconds?: number): string =>
  seconds === undefined ? "–" : numberText(rounded(seconds), "seconds");

export const Errors = ({ traffic }: { traffic?: Traffic }) => (
  <span class={`errors-${healthOf(traffic)}`}>{traffic?.rate ? percentText(errorShare(traffic)) : "–"}</span>
);

export const Budget = ({ remaining }: { remaining: number }) => (
  <span class={remaining < 0 ? "errors-failing" : ""}>{Math.round(100 * remaining).toLocaleString("en")} %</span>
);

export const ServiceLink = ({ service }: { service: Identity }) => (
  <a href={serviceHref(service)}>
    <b>{service.name}</b>
    {scopeText(service) && <span class="quiet"> {scopeText(service)}</span>}
  </a>
);

export const State = ({
  service: { health, isOrigin, slowdown, usualRate = 0, targets, lacksAnswer },
}: {
  service: Pick<Service, "health"> & Partial<Service>;
}) => (
  <>
    <span class={`state-${STATES[health]}`}>{health === "unknown" && !lacksAnswer ? "no requests" : health}</span>
    {health === "silent" && <span class="quiet"> mean of the range: {rateText({ rate: usualRate })}</span>}
    {downCount({ targets }) > 0 && (
      <span class="quiet">
        {" "}
        {downCount({ targets })} of {plural(targets!.length, "target")} down
      </span>
    )}
    {slowdown && <span class="quiet"> {Math.round(slowdown)}× slower than usual</span>}
    {isOrigin && (
      <>
        {" "}
        <span class="service-origin" title="Its errors do not come from the services that it calls">
          errors begin here
        </span>
      </>
    )}
  </>
);

export const Window = ({ period }: { period: Period }) => (
  <span class="quiet">in the last {spanText(windowOf(period))} of the range</span>
);

/** The columns for rate, errors and duration. */
export const redColumns = <T extends Pick<Service, "traffic" | "latency">>(): Column<T>[] => [
  { title: "rate", number: true, by: (one) => one.traffic?.rate ?? NaN, cell: (one) => rateText(one.traffic) },
  {
    title: "errors",
    number: true,
    by: (one) => errorShare(one.traffic),
    cell: (one) => <Errors traffic={one.traffic} />,
  },
  { title: "p95 latency", number: true, by: (one) => one.latency ?? NaN, cell: (one) => latencyText(one.latency) },
];

export function JobTable({ label, jobs }: { label: string; jobs: Service[] }) {
  const namesOf = ({ targets, pushedJob }: Service) =>
    [...new Set([...targets.map(({ job }) => job), pushedJob])].filter(Boolean).join(", ");
  const selectorOf = ({ targets: [first], pushedJob = "" }: Service) =>
    seriesText(first ? { job: first.job, instance: first.instance } : { job: pushedJob });
  const columns: Column<Service>[] = [
    { title: "name", by: (one) => one.name, cell: (one) => <ServiceLink service={one} /> },
    { title: "job", by: namesOf, cell: namesOf },
    { title: "targets", number: true, by: (one) => one.targets.length, cell: (one) => one.targets.length },
    {
      title: "down",
      number: true,
      by: downCount,
      cell: (one) => <span class={downCount(one) > 0 ? "errors-failing" : ""}>{downCount(one)}</span>,
    },
    {
      title: "metrics",
      number: true,
      cell: (one) => <a href={`#usage?${new URLSearchParams({ match: selectorOf(one) })}`}>Show metrics</a>,
    },
  ];
  return <Table label={label} columns={columns} rows={jobs} max={10} />;
}

/** The attributes that can name a database, as in docs/how-to/span-metrics.md. */
const PEER_KEYS = [
  "peer.service",
  "service.peer.name",
  "server.address",
  "db.namespace",
  "db.name",
  "net.peer.name",
  "db.system.name",
  "db.system",
];

function callsHref({ client, server }: Database): string {
  const peer = PEER_KEYS.map((key) => `span.${key} = ${JSON.stringify(server)}`).join(" || ");
  return tracesHref(`{ resource.service.name = ${JSON.stringify(client)} && kind = client && (${peer}) }`);
}

export function DatabaseTable({ databases }: { databases: Database[] }) {
  const columns: Column<Database>[] = [
    {
      title: "database",
      cell: (one) => (
        <a href={callsHref(one)} title="Open these calls">
          <b>{one.server}</b>
        </a>
      ),
    },
    { title: "called by", cell: (one) => <a href={serviceHref(one.client)}>{one.client}</a> },
    { title: "state", cell: (one) => <State service={one} /> },
    ...redColumns<Database>(),
  ];
  return <Table label="Databases" columns={columns} rows={databases} max={10} />;
}
