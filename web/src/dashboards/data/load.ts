/* Runs the queries of panels and variables. */
import { get, isTransient, post, withWarnings, type Labels, type Result, type Series } from "../../api";
import { seriesText } from "../../format";
import { labelValues, loki, querySeries } from "../../loki/api";
import type { Period } from "../../range";
import type { Exemplar } from "../../results";
import type { VariableModel } from "./model";
import { sourceType, type Query } from "./queries";
import type { Lookups, Scope } from "./variables";

export interface Reply {
  query: Query;
  series: Series[];
  exemplars: Exemplar[];
  warnings: string[];
  /** The other queries of a panel are shown even if one fails. */
  error?: unknown;
}

const seriesOf = (data: Result): Series[] =>
  data.resultType === "scalar" || data.resultType === "string"
    ? [{ metric: {}, value: data.result }]
    : (data.result as Series[]);

export async function run(query: Query, signal: AbortSignal, tenant?: string): Promise<Reply> {
  const {
    target: { expr, exemplar },
    start,
    end,
    step,
    instant,
  } = query;
  const [path, params] = instant
    ? (["query", { query: expr, time: end }] as const)
    : (["query_range", { query: expr, start, end, step }] as const);
  try {
    if (query.language === "logql") {
      const { data, warnings } = await withWarnings((warn) => querySeries(path, params, signal, warn));
      return { query, series: data, exemplars: [], warnings };
    }
    const [{ data, warnings }, found] = await Promise.all([
      post<Result>(path, params, signal, tenant),
      exemplar && !instant
        ? post<{ exemplars: Exemplar[] }[]>("query_exemplars", { query: expr, start, end }, signal, tenant).catch(
            () => null,
          )
        : null,
    ]);
    return { query, series: seriesOf(data), exemplars: found?.data.flatMap((one) => one.exemplars) ?? [], warnings };
  } catch (error) {
    if (isTransient(error)) throw error;
    return { query, series: [], exemplars: [], warnings: [], error };
  }
}

/** `sources` has the variables that name data sources. */
export function lookupsIn({ start, end }: Period, sources: Scope, signal: AbortSignal, tenant?: string): Lookups {
  const isLoki = (model: VariableModel) => sourceType(model.datasource, sources) === "loki";
  const list = async <T>(path: string, selector: string) =>
    (await get<T[]>(path, { "match[]": selector, start, end }, signal, tenant)).data;
  return {
    labelValues: (label, query, model) =>
      isLoki(model)
        ? labelValues(label, { query, start, end }, signal)
        : list(`label/${encodeURIComponent(label)}/values`, query),
    labelNames: (query, model) =>
      isLoki(model) ? loki("labels", { query, start, end }, signal) : list("labels", query),
    series: async (selector) => (await list<Labels>("series", selector)).map(seriesText),
    results: async (query) =>
      seriesOf((await post<Result>("query", { query, time: end }, signal, tenant)).data).map(
        ({ metric, value }) => `${seriesText(metric)} ${value?.[1]} ${end * 1000}`,
      ),
  };
}
