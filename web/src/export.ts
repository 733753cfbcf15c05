/* Results as files. */
import type { Result, Series } from "./api";

const cell = (text: string): string => (/[",\n\r]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);

/* Spreadsheets would evaluate a text that begins like a formula. */
const label = (text: string): string => (/^[=+\-@\t\r]/.test(text) && Number.isNaN(Number(text)) ? `'${text}` : text);

/** Returns a row for each sample, with its time, labels and value. Histograms have their count and sum. A label whose name another
 * column has gets the prefix label_. */
export function csvOf(result: Result): string {
  if (result.resultType === "scalar" || result.resultType === "string")
    return `time,value\n${result.result[0]},${cell(result.resultType === "string" ? label(result.result[1]) : result.result[1])}\n`;
  const series = result.result as Series[];
  const names = [...new Set(series.flatMap((one) => Object.keys(one.metric)))].sort();
  const taken = new Set(["time", "value", "count", "sum"]);
  const titles = names.map((name) => {
    let title = label(name);
    while (taken.has(title) || (title !== name && names.includes(title))) title = "label_" + title;
    taken.add(title);
    return title;
  });
  const rows = [["time", ...titles, "value", "count", "sum"]];
  for (const { metric, value, values, histogram, histograms } of series) {
    const labels = names.map((name) => label(metric[name] ?? ""));
    for (const [time, text] of values ?? (value ? [value] : [])) rows.push([String(time), ...labels, text, "", ""]);
    for (const [time, one] of histograms ?? (histogram ? [histogram] : []))
      rows.push([String(time), ...labels, "", one.count, one.sum]);
  }
  return rows.map((row) => row.map(cell).join(",")).join("\n") + "\n";
}

export function download(name: string, type: string, text: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10000);
}
