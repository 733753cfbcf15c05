/* Loads what the Usage page shows. None of its queries counts as a use of a metric. */
import { ApiError, browse, get, post, unlessForbidden, type Series } from "../api";
import { parseDuration } from "../format";
import { matcherText } from "../matchers";
import { present } from "../place";
import { loadConventions } from "../request-metrics";
import {
  compared,
  DAY,
  narrowed,
  partSelector,
  useOfMetrics,
  type Count,
  type Part,
  type Use,
  type Uses,
} from "./advice";

/** Limit the length of the queries that count the values of labels, and their number. */
const LABELS_PER_QUERY = 50;
const LABELS_MAX = 1000;
const LOOKBACK = 300;
/** Prometheus' default, for series that have only one sample so far. */
const USUAL_INTERVAL = 60;
/** Series are compared with those of the first of these times at which there were any. So a young store shows growth, too. */
const EARLIER = [
  { seconds: DAY, text: "since yesterday" },
  { seconds: 3600, text: "in the last hour" },
  { seconds: 600, text: "in 10 minutes" },
];

/** Two times whose series are compared. */
export interface Comparison {
  time: number;
  /** Missing if there were no series at any earlier time. */
  earlier?: (typeof EARLIER)[0];
}

const quote = (text: string) => JSON.stringify(text);

export const numbersBy = (label: string, series: Series[]): Map<string, number> =>
  new Map(series.map((one) => [one.metric[label] ?? "", Number(one.value![1])]));

/** Evaluates a query at both times, and returns its numbers by the values of a label. */
async function compare(query: string, label: string, { time, earlier }: Comparison, signal: AbortSignal) {
  const at = async (when: number) => numbersBy(label, await browse(query, when, signal));
  const [now, before] = await Promise.all([at(time), earlier && at(time - earlier.seconds)]);
  return compared(now, before);
}

export const seriesBy = (label: string, match: string, when: Comparison, signal: AbortSignal): Promise<Count[]> =>
  compare(`count by (${quote(label)}) (${match})`, label, when, signal);

/** Counts the series of a selector by metric, and finds the time to compare them with. */
export async function loadMetrics(match: string, time: number, signal: AbortSignal) {
  const at = async (when: number) =>
    numbersBy("__name__", await browse(`count by (__name__) (${match})`, when, signal));
  const now = await at(time);
  for (const earlier of EARLIER) {
    const before = await at(time - earlier.seconds);
    if (before.size > 0) return { when: { time, earlier } as Comparison, metrics: compared(now, before) };
  }
  return { when: { time } as Comparison, metrics: compared(now) };
}

export const labelNames = async (match: string, time: number, signal: AbortSignal): Promise<string[]> =>
  (await post<string[]>("labels", { "match[]": match, start: time - LOOKBACK, end: time }, signal)).data.filter(
    (name) => name !== "__name__",
  );

/** Evaluates the counts of several labels in one query. That selects a series once for each of its labels, so it can exceed a limit which
 * each count alone keeps. */
async function compareAll(counts: string[], when: Comparison, signal: AbortSignal): Promise<Count[]> {
  try {
    return await compare(counts.join(" or "), "label", when, signal);
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 422) || counts.length === 1) throw error;
  }
  const found: Count[] = [];
  for (const count of counts) found.push(...(await compare(count, "label", when, signal)));
  return found;
}

/** Counts the values of each label among the series of a selector. Each count reads only the series that have its label, so rare labels cost
 * little. */
export async function valuesByLabel(match: string, when: Comparison, signal: AbortSignal): Promise<Count[]> {
  const counts = (await labelNames(match, when.time, signal)).slice(0, LABELS_MAX).map((name) => {
    const values = `count by (${quote(name)}) (${narrowed(match, matcherText({ name, operator: "!=", value: "" }))})`;
    return `label_replace(count(${values}), "label", ${quote(name.replaceAll("$", "$$$$"))}, "", "")`;
  });
  const found: Count[] = [];
  for (let first = 0; first < counts.length; first += LABELS_PER_QUERY)
    found.push(...(await compareAll(counts.slice(first, first + LABELS_PER_QUERY), when, signal)));
  return found.sort((a, b) => b.now - a.now);
}

export interface MetricUses {
  /** Queries have been recorded since this time. */
  since: number;
  of(name: string): Use;
}

/** Returns null if the user may not see the queries of others. */
export async function loadUses(signal: AbortSignal): Promise<MetricUses | null> {
  const [answer, conventions] = await Promise.all([
    unlessForbidden(get<Uses>("status/unused_metrics", {}, signal)),
    loadConventions(signal),
  ]);
  return answer && { since: answer.data.since, of: useOfMetrics(answer.data, conventions, present()) };
}

export interface Owner {
  name: string;
  activeSeries: number;
  activeSeriesDayAgo: number;
  limitedSeries: number;
  /** 0: there is none. */
  seriesLimit: number;
  newSeries: number;
  samples: number;
  lines: number;
  spans: number;
  storedBytes: Record<"metrics" | "logs" | "traces", number>;
  /** Only if something was refused. The first three were above its share of a rate limit. */
  refused?: Record<"samples" | "lines" | "spans" | "samplesOfNewSeries" | "lastTime", number>;
  /** Only if a single owner was asked for. */
  fastestGrowing?: { metric: string; label: string };
}

export interface Attribution {
  label: string;
  /** The counters of the owners began at this time. */
  since: number;
  owners: Owner[];
}

/** Returns the usage of all owners or of one. Null if no label names owners, or if the user may not see them. */
export async function loadAttribution(owner: string | undefined, signal: AbortSignal): Promise<Attribution | null> {
  try {
    const { data } = await get<Attribution>("status/owners", { owner }, signal);
    return data.label ? data : null;
  } catch (error) {
    /* The route also rejects a request for several tenants. */
    if (error instanceof ApiError && [400, 403, 404].includes(error.status)) return null;
    throw error;
  }
}

export interface Cost {
  series: number;
  samplesPerDay: number;
  /** By the mean size of the tenant's samples in blocks. Missing before the first block, or if the user may not see it. */
  bytesPerDay?: number;
  /** Infinity if samples are kept forever, and missing if that is not known. */
  retentionDays?: number;
}

/** Estimates what some metrics cost. All are taken to be scraped as often as the first. */
export async function loadCost(part: Part, signal: AbortSignal): Promise<Cost> {
  const time = present();
  const number = async (query: string) => Number((await browse(query, time, signal))[0]?.value?.[1] ?? 0);
  const optional = <T>(path: string) =>
    get<T>(path, {}, signal).then(
      ({ data }) => data,
      () => null,
    );
  const first = partSelector({ ...part, names: part.names.slice(0, 1) });
  const over = (name: string) => `${name}_over_time(${first}[${2 * LOOKBACK}s])`;
  const [series, interval, blocks, info] = await Promise.all([
    number(`count(${partSelector(part)})`),
    /* The samples in a fixed time would be too few for series that have just begun, as those of an explosion have. */
    number(`quantile(0.5, (${over("ts_of_last")} - ${over("ts_of_first")}) / (${over("count")} - 1) > 0)`),
    optional<{ bytes: number; samples: number } | null>("status/blocks"),
    optional<{ storageRetention: string }>("status/runtimeinfo"),
  ]);
  const samplesPerDay = (series * DAY) / (interval || USUAL_INTERVAL);
  return {
    series,
    samplesPerDay,
    bytesPerDay: blocks?.samples ? (samplesPerDay * blocks.bytes) / blocks.samples : undefined,
    retentionDays: info ? (parseDuration(info.storageRetention.split(" ")[0]) ?? Infinity) / DAY : undefined,
  };
}
