/* A sensible first query for a metric, by its type. */

export interface Suggestion {
  expr: string;
  /** What the graph shows. */
  says: string;
}

/** Returns the type that metadata names, or what the name says if there is none. Parts of a classic histogram or summary are counters. */
export function typeOf(name: string, known: string | undefined): string {
  if (/_bucket$/.test(name)) return "histogram";
  if (/_(total|count|sum)$/.test(name) && known !== "gauge") return "counter";
  if (known && known !== "unknown") return known;
  return /_info$/.test(name) ? "info" : "gauge";
}

/** Returns the first graph of the series that a selector matches. `by` is a label that divides them into a few lines. */
export function suggest(selector: string, type: string, by = ""): Suggestion {
  const classic = /_bucket(\{|$)/.test(selector);
  const labels = [by, type === "histogram" && classic ? "le" : ""].filter(Boolean).join(", ");
  const sum = labels ? `sum by (${labels}) ` : "sum";
  if (type === "histogram")
    return { expr: `histogram_quantile(0.9, ${sum}(rate(${selector}[5m])))`, says: "The 90th percentile." };
  if (type === "counter") return { expr: `${sum}(rate(${selector}[5m]))`, says: "The per-second rate." };
  return { expr: by ? `avg by (${by}) (${selector})` : selector, says: by ? "The average." : "" };
}
