/* The graph of an expression on pages other than the query page. */
import { useMemo } from "preact/hooks";
import { post, type Result, type Series } from "./api";
import { useFresh } from "./loading";
import { Problem } from "./parts";
import { exprHref, go, present, queryHref, NEW_PANEL } from "./place";
import { GraphResult } from "./results";
import { chooseStep, gridOf } from "./series";
import { useSettings } from "./settings";

const POINTS = 200;

/** Shows the last `range` seconds. A link leads to the query page, and so does a zoom, unless the samples belong to another tenant than that of
 * the settings. */
export function QuickGraph({ expr, range = 3600, tenant }: { expr: string; range?: number; tenant?: string }) {
  useSettings();
  const { data, error } = useFresh(
    async (signal) => {
      const step = chooseStep(range, POINTS);
      const end = present();
      const { data: result } = await post<Result>(
        "query_range",
        { query: expr, start: end - range, end, step, browse: 1 },
        signal,
        tenant,
      );
      return { series: result.result as Series[], times: gridOf(end - range, end, step) };
    },
    [expr, range, tenant],
  );
  const zoom = (from: number, to: number) =>
    tenant ||
    go(
      queryHref({
        panels: [{ ...NEW_PANEL, expr }],
        range: Math.max(1, Math.round(to - from)),
        end: Math.round(to),
        step: null,
      }),
    );
  const graph = useMemo(
    () =>
      data && (
        <GraphResult
          series={data.series}
          times={data.times}
          style="lines"
          expr={expr}
          isPromQL
          exemplars={[]}
          onZoom={zoom}
        />
      ),
    [data],
  );
  return (
    <div class="quick">
      {tenant ? (
        <code title={`A query of the tenant ${tenant}`}>{expr}</code>
      ) : (
        <a href={exprHref(expr, {}, range)} title="Open this query">
          <code>{expr}</code>
        </a>
      )}
      <Problem error={error} />
      {graph}
    </div>
  );
}
