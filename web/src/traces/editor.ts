/* The editor for TraceQL. */
import { parser } from "@grafana/lezer-traceql";
import { tags } from "@lezer/highlight";
import { editorFor } from "../codemirror";
import { languageOf } from "../completion";
import { latestPeriod } from "../range";
import { attributeNames, attributeValues } from "./api";
import { KINDS } from "./trace";
import { contextOf, type Context } from "./traceql";

const INTRINSICS = "name duration status statusMessage kind rootName rootServiceName traceDuration event:name".split(
  " ",
);
const STAGES = "count avg min max sum by select rate count_over_time quantile_over_time histogram_over_time".split(" ");
const KEYWORDS = new Map([
  ["status", ["error", "ok", "unset"]],
  ["kind", KINDS],
]);
const STYLES = {
  "AttributeField! IntrinsicField!": tags.labelName,
  "Aggregate GroupOperation SelectOperation MetricsOperationBasicType MetricsOverTimeType": tags.keyword,
  String: tags.string,
  "Static Integer Float Duration": tags.number,
  "LineComment BlockComment": tags.comment,
};

async function wordsFor(context: Context): Promise<string[]> {
  if (context.kind !== "value")
    return context.kind === "stage"
      ? STAGES
      : [...INTRINSICS, ...(await attributeNames(latestPeriod()).catch(() => []))];
  return (
    KEYWORDS.get(context.name.replace(/^span:/, "")) ??
    (await attributeValues(context.name, "", latestPeriod())).map(({ type, value }) =>
      context.quoted ? JSON.stringify(value).slice(1, -1) : type === "string" ? JSON.stringify(value) : value,
    )
  );
}

export default editorFor(() =>
  languageOf(parser, STYLES, (before) => {
    const context = contextOf(before);
    return context && { typed: context.typed, words: () => wordsFor(context) };
  }),
);
