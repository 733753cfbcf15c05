/* The editor for LogQL. */
import { parser } from "@grafana/lezer-logql";
import { tags } from "@lezer/highlight";
import { editorFor } from "../codemirror";
import { languageOf } from "../completion";
import { latestPeriod } from "../range";
import { labelValues, loki } from "../loki/api";
import { contextOf, type Context } from "./logql";

const STAGES = "json logfmt pattern regexp unpack line_format label_format drop keep decolorize unwrap".split(" ");
const FUNCTIONS = [
  ..."rate rate_counter bytes_rate sum avg min max count stddev stdvar topk bottomk sort sort_desc label_replace".split(
    " ",
  ),
  ..."count bytes absent sum avg min max stddev stdvar first last quantile"
    .split(" ")
    .map((name) => name + "_over_time"),
];
const STYLES = {
  "Json Logfmt Unpack Pattern Regexp Unwrap LabelFormat LineFormat Decolorize Drop Keep By Without And Or Unless Offset":
    tags.keyword,
  "RangeOp! VectorOp! ConvOp! LabelReplace Vector Ip": tags.keyword,
  Identifier: tags.labelName,
  String: tags.string,
  "Number Duration Bytes": tags.number,
  LineComment: tags.comment,
};

async function wordsFor(context: Context): Promise<string[]> {
  const params = { query: context.selector, ...latestPeriod() };
  switch (context.kind) {
    case "function":
      return FUNCTIONS;
    case "label":
      return loki<string[]>("labels", params);
    case "stage": {
      const { fields = [] } = await loki<{ fields?: { label: string }[] }>("detected_fields", params).catch(() => ({
        fields: [],
      }));
      return [...STAGES, ...fields.map((field) => field.label)];
    }
    case "value": {
      const values = context.inSelector
        ? await labelValues(context.name, params)
        : ((await loki<{ values?: string[] }>(`detected_field/${context.name}/values`, params)).values ?? []);
      return values.map((value) => JSON.stringify(value).slice(1, -1));
    }
  }
}

export default editorFor(() =>
  languageOf(parser, STYLES, (before) => {
    const context = contextOf(before);
    return context && { typed: context.typed, words: () => wordsFor(context) };
  }),
);
