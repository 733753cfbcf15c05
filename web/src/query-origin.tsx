/* A query of the Activity page: its link, and who has asked it. */
import { spanText, timeText } from "./format";
import { logsHref, tracesHref } from "./links";
import { exprHref } from "./place";

/** Each of the optional values is missing if the request did not have it. */
export interface AskedQuery {
  tenant: string;
  endpoint: string;
  query: string;
  user?: string;
  address?: string;
  grafanaUser?: string;
  dashboardUid?: string;
  panelId?: string;
  rangeStart?: string;
  rangeEnd?: string;
  step?: string;
}

/** The endpoint says which language a query has. Jaeger's searches have none. */
function hrefOf({ endpoint, query }: AskedQuery): string | undefined {
  if (/^\/(loki|api\/prom)\//.test(endpoint)) return logsHref(query);
  if (/\/api\/(v2\/)?(search|metrics\/query)/.test(endpoint)) return tracesHref(query);
  return endpoint.includes("/jaeger/") ? undefined : exprHref(query);
}

/** `isOwn`: it is of the tenant that the pages read. A link would run any other on the wrong data. */
export function QueryText({ asked, isOwn }: { asked: AskedQuery; isOwn: boolean }) {
  return (
    <a class="expr" href={isOwn ? hrefOf(asked) : undefined} title={asked.query}>
      <code>{asked.query}</code>
    </a>
  );
}

/** Clients send RFC 3339, seconds, or to Loki's API nanoseconds. Returns NaN for anything else. */
const secondsOf = (text = "") =>
  /^\d{16,}$/.test(text) ? Number(text) / 1e9 : /^[\d.]+$/.test(text) ? Number(text) : Date.parse(text) / 1000;

function rangeText({ rangeStart, rangeEnd }: AskedQuery): string {
  const [start, end] = [secondsOf(rangeStart), secondsOf(rangeEnd)];
  if (Number.isNaN(new Date(end * 1000).getTime())) return [rangeStart, rangeEnd].filter(Boolean).join(" to ");
  return `${start < end ? `${spanText(end - start)} to` : "at"} ${timeText(end)}`;
}

export function QueryOrigin({ asked, withTenant }: { asked: AskedQuery; withTenant: boolean }) {
  const { tenant, user, address, grafanaUser, dashboardUid, panelId, step } = asked;
  const lines = [
    [user, address && `from ${address}`, withTenant && `in ${tenant}`],
    [dashboardUid && `dashboard ${dashboardUid}`, panelId && `panel ${panelId}`, grafanaUser && `for ${grafanaUser}`],
    [rangeText(asked), step && `step ${step}`],
  ].map((parts) => parts.filter(Boolean).join(" "));
  return (
    <div class="long-name origin">
      {lines.map(
        (line, n) =>
          line && (
            <div key={n} class={n > 0 ? "quiet" : ""}>
              {line}
            </div>
          ),
      )}
    </div>
  );
}
