/* What the list of services, the map and the page of a service show alike. */
import { numberText, percentText, spanText } from "../format";
import type { Column } from "../parts";
import type { Period } from "../range";
import { windowOf } from "./api";
import { errorShare, healthOf, type Service, type Traffic } from "./fleet";

const STATES = { failing: "firing", silent: "firing", degraded: "pending", healthy: "inactive", unknown: "unknown" };
const rounded = (value: number) => Number(value.toPrecision(3));

export const rateText = (traffic?: Traffic): string => (traffic ? `${numberText(rounded(traffic.rate))}/s` : "–");
export const latencyText = (seconds?: number): string =>
  seconds === undefined ? "–" : numberText(rounded(seconds), "seconds");

export const Errors = ({ traffic }: { traffic?: Traffic }) => (
  <span class={`errors-${healthOf(traffic)}`}>{traffic?.rate ? percentText(errorShare(traffic)) : "–"}</span>
);

export const Budget = ({ remaining }: { remaining: number }) => (
  <span class={remaining < 0 ? "errors-failing" : ""}>{Math.round(100 * remaining).toLocaleString("en")} %</span>
);

export const State = ({ service: { health, isOrigin } }: { service: Service }) => (
  <>
    <span class={`state-${STATES[health]}`}>{health === "unknown" ? "no requests" : health}</span>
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
