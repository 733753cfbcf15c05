/* The unit of a PromQL query's values. It comes from the names of the metrics, and is kept only by operations that keep it. */
import { parser } from "@prometheus-io/lezer-promql";
import type { Unit } from "./format";

type SyntaxNode = ReturnType<typeof parser.parse>["topNode"];
type Named = Extract<Unit, string>;

interface Units {
  value: Named;
  /** That of the bounds of histograms, which stays the same whatever is done with their counts. */
  bounds: Named;
  /** A plain number takes the unit of what it is added to or compared with. */
  isNumber?: boolean;
}

const NONE: Units = { value: "", bounds: "" };
const KEEPING = new Set(
  [
    "sum min max avg topk bottomk quantile stddev limitk limit_ratio abs ceil floor round clamp clamp_min clamp_max",
    "sort sort_desc sort_by_label sort_by_label_desc label_replace label_join info scalar vector increase delta idelta predict_linear",
    ..."sum min max avg first last quantile stddev mad".split(" ").map((name) => `${name}_over_time`),
  ].flatMap((names) => names.split(" ")),
);
const PER_SECOND = new Set(["rate", "irate", "deriv"]);
const OF_BOUNDS = new Set(["histogram_quantile", "histogram_avg", "histogram_stddev"]);
/** Their series are the second argument. */
const WITH_PARAMETER = new Set([
  "topk",
  "bottomk",
  "quantile",
  "limitk",
  "limit_ratio",
  "quantile_over_time",
  "histogram_quantile",
]);

function ofMetric(name: string): Units {
  /* These are Unix times, and not durations. */
  if (/(timestamp|(start|boot|node)_time)_seconds$/.test(name)) return NONE;
  const [, unit = "", suffix = ""] = /_(bytes|seconds)(?:_(total|sum|bucket))?$/.exec(name) ?? [];
  return {
    value: suffix === "bucket" ? "" : (unit as Named),
    bounds: suffix === "" || suffix === "bucket" ? (unit as Named) : "",
  };
}

function ofBinary(operator: string, left: Units, right: Units, isBool: boolean): Units {
  const common = (part: "value" | "bounds") => (left[part] === right[part] ? left[part] : "");
  if (isBool) return NONE;
  if (/^(and|unless)$/.test(operator)) return left;
  if (/^[=!<>]/.test(operator)) return left.isNumber ? right : left;
  if (!/^([+-]|or)$/.test(operator)) return { ...NONE, isNumber: left.isNumber && right.isNumber };
  return left.isNumber ? right : right.isNumber ? left : { value: common("value"), bounds: common("bounds") };
}

function ofCall(name: string, inner: Units): Units {
  if (KEEPING.has(name)) return inner;
  if (PER_SECOND.has(name)) return { value: inner.value === "bytes" ? "bytes/s" : "", bounds: inner.bounds };
  return OF_BOUNDS.has(name) ? { value: inner.bounds, bounds: "" } : NONE;
}

function unitsOf(node: SyntaxNode | undefined, expr: string): Units {
  if (!node) return NONE;
  const text = (part: SyntaxNode | null) => (part ? expr.slice(part.from, part.to) : "");
  const operands = (node.getChild("FunctionCallBody") ?? node).getChildren("Expr");
  switch (node.name) {
    case "VectorSelector":
      return ofMetric(text(node.getChild("Identifier")));
    case "NumberDurationLiteral":
      return { ...NONE, isNumber: true };
    case "BinaryExpr": {
      const [left, right] = operands.map((operand) => unitsOf(operand, expr));
      return ofBinary(
        text(operands[0].nextSibling).toLowerCase(),
        left,
        right ?? NONE,
        node.getChild("BoolModifier") !== null,
      );
    }
    case "AggregateExpr":
    case "FunctionCall": {
      const name = text(node.firstChild).toLowerCase();
      return ofCall(name, unitsOf(operands[WITH_PARAMETER.has(name) ? 1 : 0], expr));
    }
    default: /* Parentheses, signs, ranges and offsets. */
      return unitsOf(operands[0], expr);
  }
}

/** Returns "" in doubt. With `buckets` it is the unit of the bounds of histograms. */
export const unitOf = (expr: string, buckets = false): Named =>
  unitsOf(parser.parse(expr).topNode, expr)[buckets ? "bounds" : "value"];
