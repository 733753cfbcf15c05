/* The lines, spans and releases of a service in one namespace and environment. */
import type { Series, Warn } from "../api";
import { escapeRegex } from "../format";
import type { Annotation } from "../graph";
import type { Period } from "../range";
import { queryMetrics } from "../traces/api";
import { queryFrom } from "../traces/traceql";
import { ranged, stepsOf } from "./api";
import type { Service } from "./fleet";
import { ENVIRONMENT_LABELS, firstOf, identityOf, overlaps, type Identity } from "../identity";
import { VERSION_LABELS, type RequestQueries } from "./requests";

const quote = (text: string) => JSON.stringify(text);

/** Selects the streams that do not name another namespace or environment. */
export function streamsOf({ name, namespace, environment, isTraced, lacks }: Service): string {
  const unlessOther = (labels: string[], value: string, part: "namespace" | "environment") =>
    lacks?.includes(part)
      ? labels.map((label) => `${label}=""`)
      : value
        ? labels.map((label) => `${label}=~${quote(escapeRegex(value) + "|")}`)
        : [];
  return `{${[`service_name=${quote(name)}`, ...unlessOther([isTraced ? "service_namespace" : "namespace"], namespace, "namespace"), ...unlessOther(ENVIRONMENT_LABELS, environment, "environment")].join(", ")}}`;
}

export function spansOf(
  { name, namespace, environment, lacks }: Identity & Pick<Service, "lacks">,
  ...more: string[]
): string {
  const anywhere = ENVIRONMENT_LABELS.map((label) => `.${label.replaceAll("_", ".")} = ${quote(environment)}`).join(
    " || ",
  );
  return queryFrom(
    [
      `resource.service.name = ${quote(name)}`,
      namespace && `resource.service.namespace = ${quote(namespace)}`,
      environment && `(${anywhere})`,
      lacks?.includes("namespace") ? "resource.service.namespace = nil" : "",
      ...(lacks?.includes("environment")
        ? ENVIRONMENT_LABELS.map((label) => `.${label.replaceAll("_", ".")} = nil`)
        : []),
      ...more,
    ].filter(Boolean),
  );
}

/** Returns when versions began to run beside or after another one. A version that returns is a rollback only if the newer one is gone
 * for good, because a canary with few requests comes and goes. */
export function releasesOf(series: Series[]): Annotation[] {
  const running = new Map<number, Set<string>>();
  for (const { metric, values = [] } of series) {
    const version = firstOf(metric, ["resource.service.version", ...VERSION_LABELS]);
    for (const [time, value] of values)
      if (version && version !== "nil" && Number(value) > 0)
        running.set(time, (running.get(time) ?? new Set<string>()).add(version));
  }
  const steps = [...running].sort(([a], [b]) => a - b);
  const seen = new Set(steps[0]?.[1]);
  const releases: Annotation[] = [];
  let latest = seen.size === 1 ? [...seen][0] : undefined;
  steps.forEach(([time, versions], n) => {
    for (const version of versions) {
      const isRollback =
        latest && version !== latest && versions.size === 1 && !steps.slice(n).some(([, later]) => later.has(latest!));
      if (!seen.has(version) || isRollback) releases.push({ time, text: (latest = version) });
      seen.add(version);
    }
  });
  return releases;
}

/** The version is no label of span metrics, because each release would double their series. */
export async function loadReleases(
  service: Service,
  requests: RequestQueries,
  period: Period,
  signal: AbortSignal,
  warn: Warn,
): Promise<Annotation[]> {
  const steps = stepsOf(period, 120);
  const { step } = steps.params;
  const series = service.isTraced
    ? await queryMetrics(
        `${spansOf(service)} | count_over_time() by (resource.service.version)`,
        period,
        step,
        signal,
        warn,
      )
    : (await ranged(requests.versions(service.name, steps.window), steps, signal, warn)).filter(({ metric }) =>
        overlaps(identityOf(metric), service),
      );
  /* A sample counts the step before it. */
  return releasesOf(series).map(({ time, text }) => ({ time: time - step, text }));
}
