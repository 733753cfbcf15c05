/* What a panel asks the server: its queries with all variables replaced, their times and their steps. */
import { parseDuration } from "../../format";
import type { Period } from "../../range";
import { chooseStep } from "../../series";
import { settings } from "../../settings";
import { filterParam, parseFilter, withFilters } from "./adhoc";
import { relativeTime } from "./datemath";
import { clamp, numberOf, type DataSource, type Panel, type Target } from "./model";
import { extended, interpolate, timeValues, unknownFormats, type Scope } from "./variables";

const POINTS_PER_COLUMN = 60;
/** With fewer points, a step that is rounded to a usual one would make totals visibly wrong. */
const POINTS_FEW = 100;
const QUERIES_MAX = 50;

export interface Query extends Period {
  /** Its `expr` and `legendFormat` have no variables, and it has a `refId`. */
  target: Target & { expr: string };
  language: "promql" | "logql";
  instant: boolean;
  step: number;
}

/** Returns the seconds between two samples of a series. */
export const scrapeInterval = (): number => parseDuration(settings().scrape) ?? 15;

/** Returns the type of a data source, such as "loki". Old dashboards have only its name, and many have a variable whose value is the type. */
export function sourceType(source: DataSource | undefined, scope: Scope): string | undefined {
  const [type, name] = typeof source === "string" ? [undefined, source] : [source?.type, source?.uid];
  if (type && type !== "datasource") return type;
  if (name === "-- Dashboard --") return name; /* The results of another panel. */
  return /loki/i.test(interpolate(name ?? "", scope, "raw")) ? "loki" : undefined;
}

/** Returns the time range of a panel, which may be its own. A time that cannot be read is named in `unsupported`. */
export function periodOf({ timeFrom, timeShift }: Panel, outer: Period, scope: Scope, unsupported: string[]): Period {
  const apply = (what: string, option: string | undefined, time: number, isEnd = false) => {
    const text = interpolate(option ?? "", scope, "raw");
    const found = relativeTime(text, time, isEnd);
    if (text && found === null) unsupported.push(`${what} ${text}`);
    return found;
  };
  const from = apply("relative time", timeFrom, outer.end) ?? outer.start;
  const end = apply("time shift", timeShift, outer.end, true) ?? outer.end;
  return { start: Math.min(end - 1, apply("time shift", timeShift, from) ?? from), end };
}

const languageOf = (type = "prometheus") =>
  type === "loki" ? "logql" : /prometheus|victoriametrics-(metrics-)?datasource/.test(type) ? "promql" : undefined;

const filtersIn = (scope: Scope, language: Query["language"]) =>
  [...scope.values()].flatMap(({ adhoc, values }) =>
    adhoc && languageOf(sourceType(adhoc.datasource, scope)) === language
      ? [...(adhoc.baseFilters ?? []).map(filterParam), ...values].map(parseFilter)
      : [],
  );

/** `columns` is the width of the panel: the step does not depend on the screen, so a link shows everybody the same values. What cannot be
 * asked is named in `unsupported`. */
export function queriesOf(panel: Panel, columns: number, period: Period, scope: Scope, unsupported: string[]): Query[] {
  const seconds = (text?: string) => parseDuration(interpolate(text ?? "", scope, "raw").replace(/^>/, ""));
  const range = period.end - period.start;
  const points = clamp(numberOf(panel.maxDataPoints) || Math.max(POINTS_FEW, columns * POINTS_PER_COLUMN), 1, 1000);
  const targets = /^(text|alertlist|dashlist)$/.test(panel.type) ? [] : (panel.targets ?? []);
  const isGraph = ["timeseries", "heatmap"].includes(panel.type);
  if (targets.length > QUERIES_MAX) unsupported.push(`more than ${QUERIES_MAX} queries`);
  return targets.slice(0, QUERIES_MAX).flatMap((target, n): Query[] => {
    const type =
      sourceType(target.datasource, scope) ??
      sourceType(panel.datasource, scope) ??
      (panel.type === "logs" ? "loki" : "prometheus");
    if (target.hide) return [];
    const language = languageOf(type);
    if (!language) {
      unsupported.push(type === "__expr__" ? "expressions" : `data source ${type}`);
      return [];
    }
    if (!target.expr?.trim()) return [];
    const own = seconds(target.interval) ?? (type === "loki" ? seconds(String(target.step ?? "")) : null);
    const factor = clamp(Math.round(numberOf(type === "loki" ? target.resolution : target.intervalFactor) ?? 1), 1, 10);
    const step =
      factor *
      Math.max(
        points < POINTS_FEW ? Math.ceil(range / points) : chooseStep(range, points),
        Math.ceil(own ?? seconds(panel.interval) ?? scrapeInterval()),
      );
    const instant = target.queryType === "instant" || Boolean(target.instant && !target.range);
    /* Graphs keep to multiples of the step: they do not flicker, and the server uses earlier results. Single values are as recent as possible. */
    const end = isGraph && !instant ? Math.floor(period.end / step) * step : period.end;
    const times = timeValues(period.start, period.end, step, own ?? scrapeInterval());
    const names = extended(scope, instant ? { ...times, __auto: times.__range } : times);
    unsupported.push(...unknownFormats(target.expr, names).map((format) => `variable format ${format}`));
    /* A window at the start of the range counts what came before the range, which would double a total of one point. */
    const isTotal = points < POINTS_FEW && !isGraph && /\[\$\{?__(interval|auto)\}?\]/.test(target.expr);
    const steps = isTotal ? Math.ceil(range / step) - 1 : Math.max(1, Math.floor((end - period.start) / step));
    return [
      {
        target: {
          ...target,
          refId: target.refId ?? String.fromCharCode(65 + n),
          expr: withFilters(
            interpolate(target.expr, names, "query"),
            filtersIn(scope, language),
            type === "loki",
            unsupported,
          ),
          legendFormat: interpolate(target.legendFormat ?? "", names, "text"),
        },
        language,
        instant,
        step,
        end,
        start: instant ? end : end - steps * step,
      },
    ];
  });
}
