/* The links between metrics, logs, traces and services. Without a range they have the one that the user is looking at. */
import type { Labels } from "./api";
import { pageHref, type TimeRange } from "./range";
import { identityOf, type Identity } from "./identity";

export const logsHref = (query: string, range?: TimeRange): string => pageHref("logs", { query }, range);
export const tracesHref = (query: string): string => pageHref("traces", { query });
export const traceHref = (id: string, span?: string): string => pageHref("traces", { id, span });
/** With only a name, it leads to the namespace and environment in which the service does worst. */
export function serviceHref(service: string | Identity, range?: TimeRange): string {
  const { name, namespace, environment }: Partial<Identity> = typeof service === "string" ? { name: service } : service;
  return pageHref("services", { service: name, namespace, environment }, range);
}

/** Returns the address of the lines of some traces, or of one span. The Logs page finds out which query has them. */
export const traceLogsHref = (trace: string[], range?: TimeRange, span?: string): string =>
  pageHref("logs", { trace, span }, range);

/** Returns the service that an alert, an SLO or a series is about. */
export const serviceOf = (labels: Labels): string | undefined => identityOf(labels).name || undefined;

/** Returns a trace id as 32 lower-case digits, or null if the text is none. */
export const parseTraceId = (text: string): string | null =>
  /^[0-9a-f]{15,32}$/i.test(text) && /[^0]/.test(text) ? text.toLowerCase().padStart(32, "0") : null;

/** Returns the value of trace_id, traceID, trace.id or a label like them. */
export const idIn = (labels: Labels, kind: "trace" | "span"): string | undefined =>
  Object.entries(labels).find(([name]) => name.toLowerCase().replace(/[_.:-]/, "") === kind + "id")?.[1];

/** Returns the address of an exemplar's trace, or null if it has none. A template, which must be a web address, leads to another store. */
export function exemplarHref(template: string, labels: Labels): string | null {
  if (!template) {
    const id = parseTraceId(idIn(labels, "trace") ?? "");
    return id && traceHref(id, idIn(labels, "span"));
  }
  let complete = /^https?:\/\//.test(template);
  const href = template.replace(/\{([^}]+)\}/g, (_, name: string) => {
    const camel = name.replace(/_(.)/g, (_all, letter: string) => letter.toUpperCase());
    const value = labels[name] ?? labels[name.replaceAll("_", "")] ?? labels[camel];
    if (value === undefined) complete = false;
    return encodeURIComponent(value ?? "");
  });
  return complete ? href : null;
}
