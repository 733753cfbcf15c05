/* Metrics with their type, labels and values, and a first graph. Clicks on values build a selector. */
import { useMemo, useState } from "preact/hooks";
import { get, type Labels } from "./api";
import { countText, plural, seriesText } from "./format";
import { useFresh, useLoaded } from "./loading";
import { Empty, LoadView, Problem } from "./parts";
import { exprHref, go, present, type Place } from "./place";
import { QuickGraph } from "./quick";
import { about, type Metadata } from "./start";
import { suggest, typeOf } from "./suggest";

const NAMES_SHOWN = 200;
const VALUES_SHOWN = 12;
const SERIES_MAX = 10000; /* More than that are not read to count values. */
const RANGE = 3600;

/** Returns the address of a metric. Each chosen label is a parameter of its own. */
export function exploreHref(name: string, chosen: Labels = {}): string {
  const params = new URLSearchParams({ metric: name });
  for (const [label, value] of Object.entries(chosen)) params.set("label." + label, value);
  return `#explore?${params}`;
}

interface Label {
  name: string;
  values: [value: string, series: number][];
}

type Counted = [value: string, count: number];
const byCount = (a: Counted, b: Counted) => b[1] - a[1] || a[0].localeCompare(b[0], "en", { numeric: true });
const byNumber = (a: Counted, b: Counted) =>
  Number(a[0].replace("Inf", "Infinity")) - Number(b[0].replace("Inf", "Infinity")) || byCount(a, b);

/** Counts the values of each label. Those that tell the most series apart come last. */
export function labelsOf(series: Labels[]): Label[] {
  const labels = new Map<string, Map<string, number>>();
  for (const one of series)
    for (const [name, value] of Object.entries(one)) {
      if (name === "__name__") continue;
      const values = labels.get(name) ?? labels.set(name, new Map()).get(name)!;
      values.set(value, (values.get(value) ?? 0) + 1);
    }
  return [...labels]
    .map(([name, values]) => ({
      name,
      values: [...values].sort(name === "le" || name === "quantile" ? byNumber : byCount),
    }))
    .sort((a, b) => a.values.length - b.values.length || a.name.localeCompare(b.name));
}

/** Returns the metrics whose names have the longest beginning in common with a name. */
export function relatedTo(name: string, names: string[]): string[] {
  for (let stem = name; stem; stem = stem.replace(/[_:.]?[^_:.]*$/, "")) {
    const found = names.filter((other) => other !== name && other.startsWith(stem));
    if (found.length >= 3) return found.slice(0, 12);
  }
  return [];
}

export function ExplorePage({ place }: { place: Place }) {
  const loaded = useLoaded(async (signal) => {
    const [names, metadata] = await Promise.all([
      get<string[]>("label/__name__/values", {}, signal),
      get<Metadata>("metadata", { limit_per_metric: 1 }, signal),
    ]);
    return { names: names.data, metadata: metadata.data };
  }, []);
  const { data } = loaded;
  const [search, setSearch] = useState("");
  const metric = place.params.get("metric");
  const words = search.toLowerCase().split(/\s+/).filter(Boolean);
  const found = useMemo(
    () =>
      data?.names.filter((name) => {
        const text = `${name} ${about(data.metadata, name)?.help ?? ""}`.toLowerCase();
        return words.every((word) => text.includes(word));
      }),
    [data, search],
  );
  if (!data || !found) return <LoadView of={loaded} what="Cannot get the metrics." />;
  if (data.names.length === 0)
    return (
      <Empty title="There are no metrics yet.">
        <p>
          <a href="#query">The query page</a> tells how to send some.
        </p>
      </Empty>
    );
  return (
    <div class={metric ? "explore chosen" : "explore"}>
      <section class="names" aria-label="Metrics">
        <input
          type="search"
          aria-label="Search metrics"
          placeholder={`Search ${plural(data.names.length, "metric")} by name or description`}
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
        {found.length === 0 && <p class="quiet">No metric has these words in its name or description.</p>}
        <ul>
          {found.slice(0, NAMES_SHOWN).map((name) => {
            const known = about(data.metadata, name);
            return (
              <li key={name}>
                <a href={exploreHref(name)} aria-current={name === metric ? "true" : undefined}>
                  <code>{name}</code> <span class="type">{typeOf(name, known?.type)}</span>
                  {known?.help && <span class="help">{known.help}</span>}
                </a>
              </li>
            );
          })}
        </ul>
        {found.length > NAMES_SHOWN && (
          <p class="quiet">{countText(found.length - NAMES_SHOWN)} more. Search to find them.</p>
        )}
      </section>
      {metric ? (
        <Metric key={metric} name={metric} names={data.names} metadata={data.metadata} params={place.params} />
      ) : (
        <Empty title="Choose a metric">
          <p>Here you will see its labels, their values, and a first graph.</p>
        </Empty>
      )}
    </div>
  );
}

function Metric({
  name,
  names,
  metadata,
  params,
}: {
  name: string;
  names: string[];
  metadata: Metadata;
  params: URLSearchParams;
}) {
  const chosen: Labels = Object.fromEntries(
    [...params].filter(([key]) => key.startsWith("label.")).map(([key, value]) => [key.slice(6), value]),
  );
  const selector = seriesText({ ...chosen, __name__: name });
  const [by, setBy] = useState<string | null>(null);
  const { data, error } = useFresh(
    async (signal) => {
      const { data: series } = await get<Labels[]>(
        "series",
        { "match[]": selector, start: present() - RANGE, limit: SERIES_MAX, browse: 1 },
        signal,
      );
      return { count: series.length, labels: labelsOf(series) };
    },
    [selector],
  );
  const known = about(metadata, name);
  const type = typeOf(name, known?.type);
  const labels = data?.labels.filter((label) => label.name !== "le" || type !== "histogram") ?? [];
  const split =
    by ?? labels.find((label) => label.values.length > 1 && label.values.length <= VALUES_SHOWN)?.name ?? "";
  const idea = suggest(selector, type, split);
  const toggle = (label: string, value: string) => {
    const { [label]: before, ...others } = chosen;
    go(exploreHref(name, before === value ? others : { ...others, [label]: value }));
  };
  return (
    <div class="metric">
      <section class="card">
        <p class="back">
          <a href="#explore">All metrics</a>
        </p>
        <h2>
          <code>{selector}</code> <span class="type">{type}</span>
        </h2>
        {known?.help && <p>{known.help}</p>}
        <Problem error={error} />
        {data &&
          (data.count === 0 ? (
            <p>
              No series had a sample in the last hour.{" "}
              <a href={exprHref(selector, {}, 7 * 86400)}>Look at the last week</a>
            </p>
          ) : (
            <>
              <p>
                {data.count >= SERIES_MAX
                  ? `More than ${countText(SERIES_MAX)} series`
                  : plural(data.count, "series", "series")}{" "}
                in the last hour. {idea.says}
              </p>
              <QuickGraph expr={idea.expr} range={RANGE} />
            </>
          ))}
      </section>
      {data && data.labels.length > 0 && (
        <section class="card">
          <h2>Labels</h2>
          <p class="quiet">Choose a value to see only its series, or a label to draw a line for each of its values.</p>
          {data.labels.map((label) => (
            <div class="label" key={label.name}>
              <button
                type="button"
                aria-pressed={label.name === split}
                onClick={() => setBy(label.name === split ? "" : label.name)}
              >
                {label.name}
              </button>
              <Values label={label} chosen={chosen[label.name]} onChoose={(value) => toggle(label.name, value)} />
            </div>
          ))}
        </section>
      )}
      <Related names={relatedTo(name, names)} />
    </div>
  );
}

function Values({
  label,
  chosen,
  onChoose,
}: {
  label: Label;
  chosen: string | undefined;
  onChoose(value: string): void;
}) {
  const [shown, setShown] = useState(VALUES_SHOWN);
  return (
    <div>
      {label.values.slice(0, shown).map(([value, series]) => (
        <button
          type="button"
          class="value"
          key={value}
          aria-pressed={chosen === value}
          title={plural(series, "series", "series")}
          onClick={() => onChoose(value)}
        >
          {value} <span class="quiet">{countText(series)}</span>
        </button>
      ))}
      {label.values.length > shown && (
        <button
          type="button"
          class="plain"
          aria-label={`More values of ${label.name}`}
          onClick={() => setShown(shown * 10)}
        >
          {countText(label.values.length - shown)} more …
        </button>
      )}
    </div>
  );
}

function Related({ names }: { names: string[] }) {
  if (names.length === 0) return null;
  return (
    <section class="card">
      <h2>Related metrics</h2>
      <ul class="related">
        {names.map((name) => (
          <li key={name}>
            <a href={exploreHref(name)}>
              <code>{name}</code>
            </a>
          </li>
        ))}
      </ul>
    </section>
  );
}
