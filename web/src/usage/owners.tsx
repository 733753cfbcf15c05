/* Who has the series: the owners that Tidemark counts by a label of its configuration, or else the values of any label. And the tenants. */
import { useState } from "preact/hooks";
import { browse, OWN_TENANT } from "../api";
import { bytesText, countText, timeText } from "../format";
import { useFresh, useLoaded } from "../loading";
import { Problem, Table, type Column } from "../parts";
import { present } from "../place";
import { changeSettings, settings } from "../settings";
import { compared, DAY, EVERYTHING, selectorOf, totalOf, type Count } from "./advice";
import { loadAttribution, numbersBy, seriesBy, type Attribution, type Comparison, type Owner } from "./api";
import { countColumn, Fact, growthColumns, metricLink, nameColumn, shareColumn, usageHref } from "./columns";

const ROWS = 10;
const MISSING = "__missing__";
const OVERFLOW = "__overflow__";
/** As for the alert on the limit of an owner. */
const NEAR_LIMIT = 0.8;

export const OwnerLink = ({ label, name }: { label: string; name: string }) =>
  name === OVERFLOW ? (
    <i>all others</i>
  ) : (
    <a href={usageHref(selectorOf({ [label]: name === MISSING ? "" : name }))}>
      {name && name !== MISSING ? <b>{name}</b> : <i>no {label}</i>}
    </a>
  );

/** A table with a field for searching it, because there can be thousands of owners. */
function OwnerTable<T extends Count>({ columns, rows }: { columns: Column<T>[]; rows: T[] }) {
  const [search, setSearch] = useState("");
  const found = rows.filter((one) => one.name.toLowerCase().includes(search.toLowerCase()));
  return (
    <>
      {rows.length > ROWS && (
        <div class="tools">
          <input
            type="search"
            aria-label="Search owners"
            placeholder="Search"
            value={search}
            onInput={(event) => setSearch(event.currentTarget.value)}
          />
        </div>
      )}
      <Table label="Owners" columns={columns} rows={found} sort={1} max={ROWS} />
    </>
  );
}

const bytesOf = ({ storedBytes }: Owner) => storedBytes.metrics + storedBytes.logs + storedBytes.traces;
const limitShare = (one: Owner) => (one.seriesLimit > 0 ? one.limitedSeries / one.seriesLimit : NaN);

const limitPercent = (one: Owner) => `${Math.floor(100 * limitShare(one))} %`;

const LimitUse = ({ owner }: { owner: Owner }) => (
  <span class={limitShare(owner) >= NEAR_LIMIT ? "bad" : ""}>
    {limitPercent(owner)} of {countText(owner.seriesLimit)}
  </span>
);

const TOTALS: { title: string; of(owner: Owner): number; text(value: number): string }[] = [
  { title: "new series", of: (one) => one.newSeries, text: countText },
  { title: "samples", of: (one) => one.samples, text: countText },
  { title: "log lines", of: (one) => one.lines, text: countText },
  { title: "spans", of: (one) => one.spans, text: countText },
  { title: "share of blocks", of: bytesOf, text: bytesText },
];

const sinceText = (since: number) => `since ${timeText(since).slice(0, 16)}`;

const REFUSED = [
  ["samplesOfNewSeries", "samples of new series"],
  ["samples", "samples above its share of the rate"],
  ["lines", "log lines above its share of the rate"],
  ["spans", "spans above its share of the rate"],
] as const;

function refusedText(refused: NonNullable<Owner["refused"]>): string {
  const parts = REFUSED.filter(([key]) => refused[key] > 0).map(([key, text]) => `${countText(refused[key])} ${text}`);
  return `${parts.join(", ")}, last at ${timeText(refused.lastTime).slice(0, 16)}`;
}

/** Names the owners that have lost data within the last day, the latest first. */
function Refusals({ label, owners }: { label: string; owners: Owner[] }) {
  const latest = owners
    .flatMap(({ name, refused }) => (refused && refused.lastTime > present() - DAY ? [{ name, refused }] : []))
    .sort((a, b) => b.refused.lastTime - a.refused.lastTime);
  if (latest.length === 0) return null;
  return (
    <p class="note">
      Refused:{" "}
      {latest.slice(0, ROWS).map(({ name, refused }, n) => (
        <>
          {n > 0 && "; "}
          <OwnerLink label={label} name={name} /> ({refusedText(refused)})
        </>
      ))}
      {latest.length > ROWS && ` and ${countText(latest.length - ROWS)} more`}.
    </p>
  );
}

/** Blocks do not know owners, so their size says nothing about how well the data of one compresses. */
const BytesNote = ({ owners }: { owners: Owner[] }) =>
  owners.some((one) => bytesOf(one) > 0) ? (
    <p class="quiet">
      The share of blocks is not measured. Their size is divided by the samples, the bytes of log lines and the spans
      that each owner has written.
    </p>
  ) : null;

export function Owners({ attribution: { label, since, owners } }: { attribution: Attribution }) {
  const rows = owners.map((one) => ({ ...one, now: one.activeSeries, before: one.activeSeriesDayAgo }));
  const near = owners.filter((one) => limitShare(one) >= NEAR_LIMIT).sort((a, b) => limitShare(b) - limitShare(a));
  const limit: Column<Owner> = {
    title: "limit",
    number: true,
    by: limitShare,
    cell: (one) => (one.seriesLimit > 0 ? <LimitUse owner={one} /> : "–"),
  };
  const totals = TOTALS.filter(({ of }) => owners.some((one) => of(one) > 0)).map(
    ({ title, of, text }): Column<Owner> => ({ title, number: true, by: of, cell: (one) => text(of(one)) }),
  );
  const columns: Column<Owner & Count>[] = [
    nameColumn(label, (name) => <OwnerLink label={label} name={name} />),
    countColumn("series in memory"),
    shareColumn(totalOf(rows).now),
    ...growthColumns(since > present() - DAY ? "growth" : "since yesterday"),
    ...(owners.some((one) => one.seriesLimit > 0) ? [limit] : []),
    ...totals,
  ];
  return (
    <section class="card">
      <h2>
        Owners <span class="quiet">counted {sinceText(since)}</span>
      </h2>
      {near.length > 0 && (
        <p class="note">
          Near or at their limit of series:{" "}
          {near.slice(0, ROWS).map((one, n) => (
            <>
              {n > 0 && ", "}
              <OwnerLink label={label} name={one.name} /> ({limitPercent(one)})
            </>
          ))}
          {near.length > ROWS && ` and ${countText(near.length - ROWS)} more`}.
        </p>
      )}
      <Refusals label={label} owners={owners} />
      <OwnerTable columns={columns} rows={rows} />
      <BytesNote owners={owners} />
    </section>
  );
}

interface ByLabelProps {
  label: string;
  labels: string[];
  when: Comparison;
  onChange(label: string): void;
}

/** Without the setting, queries can still count the series by any label. */
export function SeriesByLabel({ label, labels, when, onChange }: ByLabelProps) {
  const { data, error } = useFresh((signal) => seriesBy(label, EVERYTHING, when, signal), [label]);
  const columns = [
    nameColumn(label, (name) => <OwnerLink label={label} name={name} />),
    countColumn("active series"),
    shareColumn(totalOf(data ?? []).now),
    ...growthColumns(when.earlier?.text),
  ];
  return (
    <section class="card">
      <div class="links">
        <h2>Owners</h2>
        <label>
          by the label{" "}
          <select value={label} onChange={(event) => onChange(event.currentTarget.value)}>
            {[...new Set([label, ...labels])].sort().map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <span class="quiet">
          For their samples, log lines, spans, bytes and limits, see <code>docs/how-to/cost-attribution.md</code>.
        </span>
      </div>
      <Problem error={error} what="Cannot count the series." />
      {data && <OwnerTable columns={columns} rows={data} />}
    </section>
  );
}

/** Shows what Tidemark has counted for the value of a label, if this is the label that names owners. */
export function OwnerFacts({ label, name }: { label: string; name: string }) {
  const { data } = useLoaded((signal) => loadAttribution(name || MISSING, signal), []);
  const owner = data?.label === label ? data.owners[0] : undefined;
  if (!owner) return null;
  const fastest = owner.fastestGrowing;
  return (
    <>
      <dl class="facts">
        {owner.seriesLimit > 0 && (
          <Fact name="limit of series">
            <LimitUse owner={owner} />
          </Fact>
        )}
        {TOTALS.filter(({ of }) => of(owner) > 0).map(({ title, of, text }) => (
          <Fact key={title} name={title}>
            {text(of(owner))}
          </Fact>
        ))}
      </dl>
      <Refusals label={label} owners={[owner]} />
      <BytesNote owners={[owner]} />
      <p>
        Counted {sinceText(data!.since)}.
        {fastest && (
          <>
            {" "}
            Its fastest-growing metric is {metricLink(fastest.metric)}
            {fastest.label && (
              <>
                , by the label <code>{fastest.label}</code>
              </>
            )}
            .
          </>
        )}
      </p>
    </>
  );
}

/** The series of each tenant, for those who may read the store's own metrics. */
export function Tenants() {
  const { tenant } = settings();
  const rows =
    useLoaded(async (signal) => {
      const [now, before] = await Promise.all(
        [present(), present() - DAY].map(async (time) =>
          numbersBy("tenant", await browse("sum by (tenant) (tide_ingester_tenant_series)", time, signal, OWN_TENANT)),
        ),
      );
      return compared(now, before.size > 0 ? before : undefined);
    }, []).data ?? [];
  if (rows.length === 0) return null;
  const show = (name: string) =>
    name === (tenant || "anonymous") ? (
      <b>{name}</b>
    ) : (
      <button
        type="button"
        class="plain link"
        title="Show the data of this tenant"
        onClick={() => changeSettings({ tenant: name })}
      >
        {name}
      </button>
    );
  const columns = [
    nameColumn("tenant", show),
    countColumn("series"),
    shareColumn(totalOf(rows).now),
    ...growthColumns(rows[0].before === undefined ? undefined : "since yesterday"),
  ];
  return (
    <section class="card">
      <h2>Tenants</h2>
      <Table label="Tenants" columns={columns} rows={rows} sort={1} max={ROWS} />
    </section>
  );
}
