/* What has grown, what is unused, and the configuration that would save something. Nothing here uses the document. */
import type { Labels } from "../api";
import { escapeRegex, seriesText } from "../format";
import { parseMatchers } from "../matchers";
import { metricsOf, splitSelector, type Convention } from "../request-metrics";

export const DAY = 86400;
/** A metric that has had no query for this long is unused. Monthly reports are the rarest usual queries. */
export const UNUSED_DAYS = 35;

/** A metric, a label, an owner or a tenant, with its number of series or values. */
export interface Count {
  name: string;
  now: number;
  /** Missing if it is not known. */
  before?: number;
}

export const grownBy = ({ now, before }: Count): number => (before === undefined ? NaN : now - before);

/** Returns a count for each name that has one now or had one before, the largest first. */
export const compared = (now: Map<string, number>, before?: Map<string, number>): Count[] =>
  [...new Set([...now.keys(), ...(before?.keys() ?? [])])]
    .map((name) => ({ name, now: now.get(name) ?? 0, before: before && (before.get(name) ?? 0) }))
    .sort((a, b) => b.now - a.now);

export const totalOf = (counts: Count[]): Count => ({
  name: "",
  now: counts.reduce((sum, one) => sum + one.now, 0),
  before: counts.some((one) => one.before === undefined)
    ? undefined
    : counts.reduce((sum, one) => sum + one.before!, 0),
});

/** Returns those that have grown, the fastest first. */
export const growing = (counts: Count[]): Count[] =>
  counts.filter((one) => grownBy(one) > 0).sort((a, b) => grownBy(b) - grownBy(a));

/* ---- Selectors ---- */

export const EVERYTHING = '{__name__!=""}';

/** Tells one selector from any other expression. Only a selector can be narrowed, and become a rule or a deletion of the same series. */
export const isSelector = (text: string): boolean =>
  /^[\w:]*\s*(\{[^{}]*\})?$/.test(text.replace(/"(\\.|[^"\\])*"|'(\\.|[^'\\])*'|`[^`]*`/g, '""').trim());

/** Returns the selector of the series with these labels. An empty value selects those without the label. */
export const selectorOf = (labels: Labels): string =>
  Object.values(labels).some(Boolean) ? seriesText(labels) : narrowed(seriesText(labels), '__name__!=""');

/** Adds a matcher to a selector. */
export function narrowed(selector: string, matcher: string): string {
  const { name, matchers } = splitSelector(selector);
  return `${name}{${[matchers, matcher].filter(Boolean).join(", ")}}`;
}

/** Returns the series of one metric among those of a selector. */
export const ofMetric = (selector: string, name: string): string =>
  splitSelector(selector).name ? selector : narrowed(selector, `__name__=${JSON.stringify(name)}`);

/** Returns the labels that a selector requires, besides the metric. Null if it has other conditions, which a single rule for relabeling
 * cannot express. */
export function scopeOf(selector: string): Labels | null {
  if (!isSelector(selector)) return null;
  const text = splitSelector(selector).matchers;
  /* PromQL has further quotes and escapes, which parseMatchers() would take for a part of the value. */
  if (/['`]/.test(text.replace(/"(?:\\.|[^"\\])*"/g, "")) || /\\[^"nrtu]/.test(text.replaceAll("\\\\", "")))
    return null;
  const matchers = parseMatchers(text)?.filter(({ name }) => name !== "__name__");
  if (!matchers || matchers.some(({ operator }) => operator !== "=")) return null;
  return Object.fromEntries(matchers.map(({ name, value }) => [name, value]));
}

/* ---- Unused metrics ---- */

/** The response of status/unused_metrics. */
export interface Uses {
  since: number;
  metrics: { name: string; series: number; lastQuery?: string }[];
}

/** What the pages read by themselves. That is no query of a user, but without these metrics they would stop working. */
const READ_BY_PAGES = new RegExp(
  "^(up|ALERTS(_FOR_STATE)?|target_info|slo:.*|traces_(spanmetrics|service_graph)_.*|" +
    "process_(cpu_seconds_total|resident_memory_bytes|start_time_seconds)|" +
    "container_(cpu_usage_seconds_total|memory_working_set_bytes)|kube_pod_container_status_restarts_total)$",
);

export interface Use {
  /** The day of the last query, or else what is known instead. */
  text: string;
  isUnused: boolean;
}

/** Returns a function that says how a metric is used. One that is not in the list never counts as unused. */
export function useOfMetrics({ metrics }: Uses, conventions: Convention[], now: number): (name: string) => Use {
  const days = new Map(metrics.map((one) => [one.name, one.lastQuery]));
  const ofRequests = new Set(conventions.flatMap(metricsOf));
  return (name) => {
    if (!days.has(name)) return { text: "unknown", isUnused: false };
    const day = days.get(name);
    if (day && Date.parse(day) / 1000 > now - UNUSED_DAYS * DAY) return { text: day, isUnused: false };
    if (ofRequests.has(name) || READ_BY_PAGES.test(name)) return { text: "only these pages", isUnused: false };
    return { text: day ?? "never", isUnused: true };
  };
}

/** Says why it may be wrong to drop some metrics. `since` is the time from which queries are known. */
export function riskOfDropping(names: string[], useOf: (name: string) => Use, since: number, now: number): string {
  const used = names.filter((name) => !useOf(name).isUnused);
  if (used.length > 0) return `${used[0]} may be in use. Its last query: ${useOf(used[0]).text}.`;
  return since > now - UNUSED_DAYS * DAY
    ? `Queries have been recorded for less than ${UNUSED_DAYS} days, so a dashboard or a report may still need these series.`
    : "";
}

/* ---- Configuration ---- */

/** Some metrics, in the series that have the labels of `scope`. */
export interface Part {
  names: string[];
  scope: Labels;
}

const quote = (text: string) => JSON.stringify(text);

export const partSelector = ({ names, scope }: Part): string =>
  names.length === 1
    ? seriesText({ ...scope, __name__: names[0] })
    : narrowed(seriesText(scope), `__name__=~${quote(names.map(escapeRegex).join("|"))}`);

/** Puts lines of the configuration below a tenant, so that they leave the others alone. */
const forTenant = (tenant: string, lines: string[]) =>
  (tenant
    ? ["limits:", "  tenants:", `    - name: ${quote(tenant)}`, ...lines.map((line) => "      " + line)]
    : lines
  ).join("\n");

/** Returns what to add to the configuration, so that these series are not stored any more. */
export function dropRule({ names, scope }: Part, tenant: string): string {
  const metrics = names.map(escapeRegex).join("|");
  const values = [...Object.values(scope).map(escapeRegex), names.length > 1 ? `(${metrics})` : metrics];
  return forTenant(tenant, [
    "write_relabel_configs:",
    `  - source_labels: [${[...Object.keys(scope).map(quote), "__name__"].join(", ")}]`,
    `    regex: ${quote(values.join(";"))}`,
    "    action: drop",
  ]);
}

export const retentionRule = (part: Part, tenant: string, days: number): string =>
  forTenant(tenant, [
    "retention_selectors:",
    `  - match: '${partSelector(part).replaceAll("'", "''")}'`,
    `    retention: ${days}d`,
  ]);
