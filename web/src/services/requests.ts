/* The queries on request metrics, made from the table of conventions. `window` is in seconds.
 *
 * Each metric is first brought into one form: the labels `service`, `namespace` and `environment`, and for rates `request_outcome`. Then
 * `or on (…)` keeps for each service the first convention that it has, so that no request counts twice. */
import { escapeRegex } from "../format";
import { ENVIRONMENT_LABELS, NAMESPACE_LABELS } from "../identity";
import { metricsOf, splitSelector, type Convention } from "../request-metrics";
import type { Queries } from "./promql";

/** A query is empty if the store has none of its metrics. */
export interface RequestQueries extends Queries {
  /** Has a series for each target, by job and instance, and each service whose requests it has reported. */
  reporters(window: number): string;
  /** Has a series for each version of a service, while it runs. */
  versions(service: string, window: number): string;
}

/** The first of these that a series has names its service. */
const NAME_LABELS = ["service", "service_name", "app", "app_kubernetes_io_name", "job"];
export const VERSION_LABELS = ["service_version", "app_kubernetes_io_version", "version"];
const IDENTITY = ["service", "namespace", "environment"];
const OUTCOME = "request_outcome";

const quote = (text: string) => JSON.stringify(text);
const labelText = (name: string) => (/^[a-z_]\w*$/i.test(name) ? name : quote(name));
const labelList = (...names: string[]) => [...new Set(names)].map(labelText).join(", ");
const joined = (expr: string, label: string, from: string[]) =>
  `label_join(${expr}, "${label}", ";", ${from.map(quote).join(", ")})`;

/** Sets a label to a part of the values of others, which have semicolons between them: by default to the first. */
const derived = (expr: string, label: string, from: string[], pattern = ";*([^;]+).*") =>
  `label_replace(${joined(expr, "joined", from)}, "${label}", "$1", "joined", "${pattern}")`;

/** Returns matchers for each label that can name a service. OpenTelemetry's job is "namespace/name". */
const matchersOf = (service: string, labels: string[]) =>
  labels.map((label, n) =>
    [
      ...labels.slice(0, n).map((earlier) => `${labelText(earlier)}=""`),
      label === "job" ? `job=~${quote("(.*/)?" + escapeRegex(service))}` : `${labelText(label)}=${quote(service)}`,
    ].join(", "),
  );

function withTargetInfo(series: string, window: number): string {
  const info = derived(`last_over_time(target_info[${window + 300}s])`, "env", ENVIRONMENT_LABELS);
  return `(${series}) * on (job, instance) group_left (env) topk by (job, instance) (1, ${info} unless on (env) vector(1)) or on (job, instance) (${series})`;
}

/** One metric of a convention, and what to ask of it. */
interface Selection {
  convention: Convention;
  name: string;
  matchers: string;
  window: number;
  /** Without one, all services are selected. */
  service?: string;
}

/** Returns the rates of a metric, added up by the labels of IDENTITY and those in `by`. */
function identified({ convention, name, matchers, window, service }: Selection, by: string[]): string {
  const { nameLabels = NAME_LABELS, namespaceLabels = NAMESPACE_LABELS, hasTargetInfo } = convention;
  const labels = [...nameLabels, ...namespaceLabels, ...ENVIRONMENT_LABELS];
  const rates = (service === undefined ? [""] : matchersOf(service, nameLabels))
    .map((own) => `rate(${name}{${[matchers, own].filter(Boolean).join(", ")}}[${window}s])`)
    .join(" or ");
  let expr = `sum by (${labelList(...labels, ...by)}) (${hasTargetInfo ? withTargetInfo(rates, window) : rates})`;
  /* Series that differ only in which label has a value would otherwise become duplicates. */
  expr = joined(expr, "original", labels);
  expr = derived(expr, "environment", ENVIRONMENT_LABELS);
  if (nameLabels.at(-1) === "job") {
    const onlyJob = ";".repeat(nameLabels.length - 1);
    expr = derived(expr, "job_namespace", nameLabels, `${onlyJob}(.*)/.*`);
    expr = derived(expr, "namespace", [...namespaceLabels, "job_namespace"]);
    expr = derived(expr, "service", nameLabels, `(?:${onlyJob}.*/|;*)([^;]+).*`);
  } else {
    expr = derived(derived(expr, "namespace", namespaceLabels), "service", nameLabels);
  }
  return `sum by (${labelList(...IDENTITY, ...by)}) (${expr})`;
}

/** Sets OUTCOME to "success" or "failure". Requests without a status are left out: they would make a failing service look healthy. */
function withOutcome(rates: string, { failures }: Convention, by: string[]): string {
  let expr = joined(rates, "joined", Object.keys(failures));
  expr = `label_replace(${expr}, "${OUTCOME}", "success", "joined", ".*[^;].*")`;
  for (const [label, regex] of Object.entries(failures))
    expr = `label_replace(${expr}, "${OUTCOME}", "failure", ${quote(label)}, ${quote(regex)})`;
  return `sum by (${labelList(...IDENTITY, OUTCOME, ...by)}) (${expr}) unless on (${OUTCOME}) vector(1)`;
}

/** Returns for each service the first of some results that it has. */
const firstOf = (exprs: string[], ...more: string[]) =>
  exprs.map((expr) => (exprs.length > 1 ? `(${expr})` : expr)).join(` or on (${labelList(...IDENTITY, ...more)}) `);

/** Returns for each service the result of its first convention. Those with a protocol take one place together, in which the first of each
 * protocol counts, for each job. `resultsOf` has a convention's classic and native form, and `merge` makes one result of the jobs and
 * protocols. */
function combined(
  conventions: Convention[],
  resultsOf: (convention: Convention) => string[],
  merge: (expr: string, convention: Convention) => string,
): string {
  const stored = conventions.filter((one) => resultsOf(one).length > 0);
  const ofProtocols = stored.filter((one) => one.protocol);
  const eachProtocol = [...new Set(ofProtocols.map((one) => one.protocol))].map((protocol) => {
    const first = firstOf(ofProtocols.filter((one) => one.protocol === protocol).flatMap(resultsOf), "job");
    return `label_replace(${first}, "protocol", "${protocol}", "", "")`;
  });
  return firstOf(
    stored
      .filter((one) => !one.protocol || one === ofProtocols[0])
      .map((one) => merge(one.protocol ? eachProtocol.join(" or ") : firstOf(resultsOf(one), "job"), one)),
  );
}

/** `stored` has the names of the metrics that exist. Leaving out the others keeps the queries short enough to be read. */
export function requestQueries(conventions: Convention[], stored: ReadonlySet<string>): RequestQueries {
  /** Returns the rates of a metric in each form that is stored. A native histogram has no series for its count and sum. */
  function forms(selection: Selection, by: string[]): string[] {
    const [, histogram, part] = /^(.*)_(count|sum)$/.exec(selection.name) ?? [];
    const classic = stored.has(selection.name) ? [identified(selection, by)] : [];
    if (!stored.has(histogram)) return classic;
    return [...classic, `histogram_${part}(${identified({ ...selection, name: histogram }, by)})`];
  }

  const requestsOf = (convention: Convention, by: string[], window: number, service?: string) =>
    forms({ convention, ...splitSelector(convention.requests), window, service }, by);

  function durationsOf(convention: Convention, suffix: string, by: string[], window: number, service?: string) {
    if (!convention.duration) return [];
    const { name, matchers } = splitSelector(convention.duration);
    return forms({ convention, name: name + suffix, matchers, window, service }, by);
  }

  /** An idle histogram gives NaN, which must not hide the next one. */
  const inSeconds = (expr: string, { inMilliseconds }: Convention) => `${expr}${inMilliseconds ? " / 1000" : ""} >= 0`;
  /** Histograms with different buckets cannot be added, so the slower protocol counts. */
  const slowest = (by: string[]) => (expr: string) => `max by (${labelList(...IDENTITY, ...by)}) (${expr})`;

  return {
    /* By default, Prometheus scrapes and OpenTelemetry exports once a minute. */
    windowMin: 180,
    rate: (window, service, by = []) =>
      combined(
        conventions,
        (one) =>
          requestsOf(one, ["job", ...by, ...Object.keys(one.failures)], window, service).map((rates) =>
            withOutcome(rates, one, ["job", ...by]),
          ),
        (expr, { isProxy }) => `${isProxy ? "max" : "sum"} by (${labelList(...IDENTITY, OUTCOME, ...by)}) (${expr})`,
      ),
    latency: (quantile, window, service, by = []) =>
      combined(
        conventions,
        (one) =>
          [...durationsOf(one, "", by, window, service), ...durationsOf(one, "_bucket", [...by, "le"], window, service)]
            .map((rates) => `histogram_quantile(${quantile}, ${rates})`)
            .map((expr) => inSeconds(expr, one)),
        slowest(by),
      ),
    mean: (window) =>
      combined(
        conventions,
        (one) => {
          const [sum, count] = ["_sum", "_count"].map((suffix) => firstOf(durationsOf(one, suffix, [], window)));
          return sum && count ? [inSeconds(`(${sum}) / (${count})`, one)] : [];
        },
        slowest([]),
      ),
    reporters: (window) =>
      conventions
        .flatMap((one) => requestsOf(one, ["job", "instance"], window))
        .map((rates) => `(${rates} and on (job, instance) up)`)
        .join(" or "),
    versions(service, window) {
      const by = labelList(...NAME_LABELS, ...NAMESPACE_LABELS, ...ENVIRONMENT_LABELS, ...VERSION_LABELS);
      const counters = conventions.map((one) => metricsOf(one)[0]).filter((name) => stored.has(name));
      return matchersOf(service, NAME_LABELS)
        .flatMap((matchers) =>
          [...new Set(["target_info", ...counters])].map(
            (metric) => `group by (${by}) (last_over_time(${metric}{${matchers}}[${window}s]))`,
          ),
        )
        .join(" or ");
    },
  };
}
