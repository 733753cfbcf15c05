/* The limits of tenants, and how near they are. */
import { browse, list, OWN_TENANT, type Series } from "./api";
import { countText, timeText } from "./format";
import { ageClass, useLoaded } from "./loading";
import { Problem, Table, type Column } from "./parts";

const POLL_MS = 20000;

interface Limit {
  limit: string;
  /** 0 and undefined: there is none. */
  max?: number;
  used?: number;
  refused: number;
  lastError?: string;
  lastErrorTime?: number;
  /** Only in the list of all tenants. */
  tenant?: string;
}

const nearness = (one: Limit) => (one.max ? (one.used ?? 0) / one.max : 0);

const COLUMNS: Column<Limit>[] = [
  {
    title: "limit",
    by: (one) => one.limit,
    cell: (one) => (
      <>
        <code>{one.limit}</code>
        {one.lastError && (
          <div class="bad">
            {timeText(one.lastErrorTime!).slice(5)}: {one.lastError}
          </div>
        )}
      </>
    ),
  },
  {
    title: "used",
    number: true,
    by: nearness,
    cell: (one) =>
      one.used === undefined ? (
        "–"
      ) : (
        <>
          {!!one.max && (
            <>
              <meter
                min={0}
                max={one.max}
                high={0.8 * one.max}
                value={one.used}
                aria-label={`Use of ${one.limit}`}
              />{" "}
            </>
          )}
          {countText(Math.round(one.used))}
        </>
      ),
  },
  { title: "allowed", number: true, by: (one) => one.max ?? 0, cell: (one) => (one.max ? countText(one.max) : "–") },
  { title: "refused", number: true, by: (one) => one.refused, cell: (one) => countText(one.refused) },
];

/* Tidemark's own metrics have the limits of all tenants that are active. */
const QUERIES = [
  "max by (tenant, limit) (tide_tenant_limit)",
  'label_replace(sum by (tenant) (tide_ingester_tenant_series), "limit", "max_global_series_per_user", "", "") or sum by (tenant, limit) (tide_tenant_limit_usage)',
  "sum by (tenant, limit) (tide_tenant_refused_total)",
];

/** Puts the results of the queries together: a row for each limit that is measured, or has refused something. */
export function limitsOf([limits, used, refused]: Series[][]): Limit[] {
  const name = ({ metric }: Series) => `${metric.tenant} ${metric.limit}`;
  const valuesOf = (series: Series[]) => new Map(series.map((one) => [name(one), Number(one.value![1])]));
  const [max, now, sum] = [limits!, used!, refused!].map(valuesOf);
  return [...limits!, ...refused!.filter((one) => !max!.has(name(one)))]
    .map((one): Limit => ({
      tenant: one.metric.tenant,
      limit: one.metric.limit!,
      max: max!.get(name(one)),
      used: now!.get(name(one)),
      refused: sum!.get(name(one)) ?? 0,
    }))
    .filter((one) => one.used !== undefined || one.refused > 0);
}

export function Limits() {
  const ofTenant = useLoaded(list<Limit>("status/limits"), [], POLL_MS);
  const own = ofTenant.data?.data.filter((one) => one.max || one.refused) ?? [];
  /* Users who may not read these metrics see only the limits of their tenant. */
  const ofAll = useLoaded(
    async (signal) => limitsOf(await Promise.all(QUERIES.map((query) => browse(query, undefined, signal, OWN_TENANT)))),
    [],
    POLL_MS,
  );
  const all = ofAll.data ?? [];
  return (
    <div class={ageClass(ofTenant, ofAll)}>
      <Problem error={ofTenant.error} what="Cannot get the limits." />
      {own.length > 0 && (
        <section class="card">
          <h2>Tenant limits</h2>
          <Table label="Tenant limits" columns={COLUMNS} rows={own} />
        </section>
      )}
      {all.length > 0 && (
        <section class="card">
          <h2>Limits of all tenants</h2>
          <Table
            label="Limits of all tenants"
            columns={[{ title: "tenant", by: (one) => one.tenant!, cell: (one) => one.tenant }, ...COLUMNS]}
            rows={all}
            sort={2}
            max={10}
          />
        </section>
      )}
    </div>
  );
}
