/* The parts of an expression as a tree, each with what it returns and costs. This is a bundle of its own, because it needs the parser. */
import { parser } from "@prometheus-io/lezer-promql";
import { post, type Result, type Series } from "./api";
import { bytesText, countText, plural, spanText } from "./format";
import { useFresh } from "./loading";
import type { Moment } from "./panel";
import { Problem } from "./parts";

type SyntaxNode = ReturnType<typeof parser.parse>["topNode"];

export interface Part {
  text: string;
  /** The text with an ellipsis for each child. */
  own: string;
  /** The part is a range vector, which cannot be the whole of a range query. */
  isRange: boolean;
  children: Part[];
}

const VALUES = [
  "AggregateExpr",
  "BinaryExpr",
  "FunctionCall",
  "MatrixSelector",
  "OffsetExpr",
  "StepInvariantExpr",
  "SubqueryExpr",
  "UnaryExpr",
  "VectorSelector",
];
const RANGES = ["MatrixSelector", "SubqueryExpr"];
const MODIFIERS = ["OffsetExpr", "StepInvariantExpr"]; /* "offset" and "@", which belong to the part before them. */

function children(node: SyntaxNode): SyntaxNode[] {
  const found: SyntaxNode[] = [];
  for (let child = node.firstChild; child; child = child.nextSibling)
    found.push(...(VALUES.includes(child.name) ? [child] : children(child)));
  return found;
}

function partOf(node: SyntaxNode, expr: string): Part {
  let inner = node;
  while (MODIFIERS.includes(inner.name) && children(inner)[0]) inner = children(inner)[0]!;
  const below = inner.name === "MatrixSelector" ? [] : children(inner);
  let own = "";
  let at = node.from;
  for (const child of below) {
    own += expr.slice(at, child.from) + "…";
    at = child.to;
  }
  own += expr.slice(at, node.to);
  return {
    text: expr.slice(node.from, node.to),
    own: own.replace(/\s+/g, " "),
    isRange: RANGES.includes(inner.name),
    children: below.map((child) => partOf(child, expr)),
  };
}

/** Divides an expression into its parts. A constant has none. */
export function partsOf(expr: string): Part[] {
  return children(parser.parse(expr).topNode).map((node) => partOf(node, expr));
}

/** A node of the server's syntax tree, with the fields that can have nodes below. */
export interface Node {
  type: string;
  args?: Node[];
  param?: Node | null;
  lhs?: Node;
  rhs?: Node;
  expr?: Node;
  /** Only in the answer of /api/v1/explain. */
  plan?: { evaluatedBy: "ingesters" | "querier"; reason?: string };
  /** Only in statistics, and only if the node was evaluated. */
  stats?: { series: number; samplesRead: number; evalTime: number };
}
/** A node of the plan. Its inputs follow it in the list, with a depth that is greater by one. */
interface Operator {
  depth: number;
  operator: string;
  detail?: string;
  passes?: string[];
}
interface Explained {
  steps: number;
  seriesMax: number;
  samplesMax: number;
  bytesMax: number;
  tree: Node;
  operators: Operator[];
}
interface Ran {
  stats: { tree: Node };
}

/** Returns the nodes below a node that are parts, in the order of the text. */
function nodesBelow(node: Node): Node[] {
  const below = [node.param, ...(node.args ?? []), node.lhs, node.rhs, node.expr].filter((one): one is Node => !!one);
  return below.flatMap((one) => (one.type === "parenExpr" ? nodesBelow(one) : /Literal$/.test(one.type) ? [] : [one]));
}

/** Returns the nodes of the parts below a part, or none if the server's tree has another shape. */
function nodesOf(part: Part, node: Node | undefined): Node[] {
  const below = node ? nodesBelow(node) : [];
  return below.length === part.children.length ? below : [];
}

/** Evaluates a part as a query of its own. */
async function seriesOf(part: Part, time: number, signal: AbortSignal): Promise<Series[]> {
  const query = part.isRange ? `count_over_time(${part.text})` : part.text;
  const { data } = await post<Result>("query", { query, time }, signal);
  return data.resultType === "vector" ? data.result : [];
}

/** Lists the labels with the number of their values, those with the most first. */
function labelsText(series: Series[]): string {
  const values = new Map<string, Set<string>>();
  for (const { metric } of series)
    for (const [name, value] of Object.entries(metric))
      if (name !== "__name__") (values.get(name) ?? values.set(name, new Set()).get(name)!).add(value);
  return [...values]
    .sort(([, a], [, b]) => b.size - a.size)
    .slice(0, 8)
    .map(([name, { size }]) => `${name}: ${countText(size)}`)
    .join(", ");
}

/** Returns the costs of a part as text. A range selector has none, because the function above it reads the samples. */
function Cost({ stats }: { stats: NonNullable<Node["stats"]> }) {
  return (
    <span class="cost">
      <b>{plural(stats.series, "series", "series")}</b>
      {stats.samplesRead > 0 && ` from ${plural(stats.samplesRead, "sample")}`} in {spanText(stats.evalTime)}
    </span>
  );
}

function Branch({ part, time, planned, ran }: { part: Part; time: number; planned?: Node; ran?: Node }) {
  const { data, error } = useFresh((signal) => seriesOf(part, time, signal), [part.text, time]);
  const below = { planned: nodesOf(part, planned), ran: nodesOf(part, ran) };
  return (
    <li>
      <code>{part.own}</code>
      {planned?.plan?.evaluatedBy === "ingesters" && <span class="type">on the ingesters</span>}
      {ran?.stats && <Cost stats={ran.stats} />}
      {data && <i>{labelsText(data)}</i>}
      {planned?.plan?.reason && <div class="quiet">In the querier: {planned.plan.reason}</div>}
      <Problem error={error} />
      {part.children.length > 0 && (
        <ul>
          {part.children.map((child, n) => (
            <Branch key={n} part={child} time={time} planned={below.planned[n]} ran={below.ran[n]} />
          ))}
        </ul>
      )}
    </li>
  );
}

/** Returns a line of the plan, with the passes that have made or changed the operator. */
function lineOf({ depth, operator, detail, passes }: Operator): string {
  return "  ".repeat(depth) + [operator, detail, passes && `[${passes.join(", ")}]`].filter(Boolean).join(" ");
}

const topOf = (node: Node): Node | undefined => (node.type === "parenExpr" ? nodesBelow(node)[0] : node);

export default function Tree({ expr, moment }: { expr: string; moment: Moment }) {
  const parts = partsOf(expr);
  const { end, range, step } = moment;
  const times = { query: expr, start: end - range, end, step };
  const { data: plan } = useFresh(
    async (signal) => (await post<Explained>("explain", times, signal)).data,
    [expr, moment],
  );
  const { data: ran, error } = useFresh(
    async (signal) => (await post<Ran>("query_range", { ...times, stats: "all", limit: 1 }, signal)).data.stats.tree,
    [expr, moment],
  );
  if (parts.length === 0) return <p>This expression is a constant: it reads no series.</p>;
  return (
    <>
      {plan && (
        <p>
          The graph reads at most {plural(plan.samplesMax, "sample")} ({bytesText(plan.bytesMax)}) of{" "}
          {plural(plan.seriesMax, "series", "series")}, for {plural(plan.steps, "step")}.
        </p>
      )}
      <Problem error={error} />
      <p class="quiet">
        The cost of each subexpression, for the time range of the graph. Times are those of all threads and ingesters
        together, excluding the subexpressions below. Labels are those at the end of the range, with their numbers of
        values. Identical subexpressions are evaluated only once.
      </p>
      <ul class="tree">
        {parts.map((part, n) => (
          <Branch key={n} part={part} time={end} planned={plan && topOf(plan.tree)} ran={ran && topOf(ran)} />
        ))}
      </ul>
      {plan && (
        <details class="operators">
          <summary>Plan</summary>
          <pre>{plan.operators.map(lineOf).join("\n")}</pre>
        </details>
      )}
    </>
  );
}
