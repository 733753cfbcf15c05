/* Tests the tree of a trace, and the TraceQL of the search form. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  findSpans,
  lengthOf,
  originOfFailure,
  ticksOf,
  tickText,
  traceOf,
  valueText,
  visibleSpans,
  type OtlpSpan,
  type Span,
} from "../src/traces/trace";
import {
  attributeCondition,
  conditionsOf,
  contextOf,
  fieldValue,
  isMetricsQuery,
  otherConditions,
  queryFrom,
  typedCondition,
  withField,
} from "../src/traces/traceql";

type Row = [id: string, parent: string, start: number, end: number, more?: Partial<OtlpSpan>];

const FAILED = { status: { code: 2 } };
const time = (seconds: number) => String(1700000000000000001n + BigInt(seconds) * 1000000000n);
const made = (rows: Row[]) =>
  traceOf([
    {
      scopeSpans: [
        {
          spans: rows.map(([spanId, parentSpanId, start, end, more]) => ({
            spanId,
            parentSpanId,
            startTimeUnixNano: time(start),
            endTimeUnixNano: time(end),
            ...more,
          })),
        },
      ],
    },
  ])!;
const ids = (spans: Span[]) => spans.map((span) => span.id).join(" ");

test("a server with the id of its client is its child", () => {
  const { spans } = made([
    ["b", "a", 0, 5, { kind: 2 }],
    ["a", "", 1, 8, { kind: 2 }],
    ["a", "", 2, 9, { kind: 3 }],
    ["b", "a", 3, 6, { kind: 3 }],
  ]);
  assert.equal(spans.map((span) => `${span.id}${span.otlp.kind}@${span.depth}`).join(" "), "a3@0 a2@1 b3@2 b2@3");
});

test("spans are in the order of the tree, whatever their parents are", () => {
  const trace = made([
    ["c", "a", 5, 6],
    ["d", "b", 7, 8],
    ["b", "a", 2, 9],
    ["a", "", 1, 10],
    ["orphan", "gone", 0, 1],
    ["x", "y", 1, 2],
    ["y", "x", 2, 3],
    ["self", "self", 4, 3],
  ]);
  assert.equal(ids(trace.spans), "a b d c orphan x y self");
  assert.deepEqual(
    trace.spans.map((span) => span.depth),
    [0, 1, 2, 1, 0, 0, 1, 0],
  );
  assert.deepEqual([trace.duration, trace.orphans], [10, 3]);
  assert.equal(ids(visibleSpans(trace, new Set([trace.spans[1], trace.spans[5]]))), "a b c orphan x self");
  assert.equal(traceOf([{}]), null);
});

test("the critical path has what the root has waited for", () => {
  const trace = made([
    ["root", "", 0, 20],
    ["first", "root", 1, 5],
    ["faster", "root", 6, 9],
    ["slower", "root", 7, 15],
    ["late", "slower", 12, 30],
    ["message", "root", 16, 19, { kind: 5 }],
    ["after", "root", 21, 22],
  ]);
  assert.deepEqual(
    Object.fromEntries(trace.spans.filter((span) => span.critical.length > 0).map((span) => [span.id, span.critical])),
    {
      root: [
        [0, 1],
        [5, 7],
        [15, 20],
      ],
      first: [[1, 5]],
      slower: [[7, 12]],
      late: [[12, 15]],
    },
  );
});

test("the critical path covers the root exactly once, in wide and in very deep traces", () => {
  let seed = 1;
  const random = (below: number) => (seed = (seed * 48271) % 2147483647) % below;
  const wide = Array.from({ length: 2000 }, (_, n): Row => [
    `${n + 1}`,
    `${random(Math.min(n, 40) + 1)}`,
    seed % 99000,
    (seed % 99000) + random(9000),
  ]);
  const deep = Array.from({ length: 20000 }, (_, n): Row => [`${n + 1}`, `${n}`, n, 100000 - n]);
  for (const rows of [wide, deep]) {
    const parts = made([["0", "", 0, 100000], ...rows])
      .spans.flatMap((span) => span.critical)
      .sort((a, b) => a[0] - b[0]);
    assert.ok(parts.length > 10 && parts.every(([from], n) => from === (n > 0 ? parts[n - 1][1] : 0)));
    assert.equal(lengthOf(parts), 100000);
  }
});

test("a failure begins at the end of the longest chain of failed spans", () => {
  const rows: Row[] = [
    ["a", "", 0, 9, FAILED],
    ["retried", "a", 1, 2],
    ["deep", "retried", 1, 2],
    ["overcome", "deep", 1, 2, FAILED],
    ["b", "a", 3, 8, FAILED],
    ["cause", "b", 4, 7, FAILED],
    ["fine", "cause", 5, 6],
  ];
  assert.equal(originOfFailure(made(rows))?.id, "cause");
  assert.equal(originOfFailure(made([["a", "", 0, 1]])), undefined);
});

test("spans are found by attributes and events, and values of all types have a text", () => {
  const trace = made([
    ["a", "", 0, 9, { attributes: [{ key: "Code", value: { intValue: "500" } }] }],
    ["b", "a", 1, 2, { events: [{ name: "code" }] }],
  ]);
  assert.deepEqual(
    ["code", "CODE=500", "code b", " "].map((text) => ids(findSpans(trace, text))),
    ["a b", "a", "b", ""],
  );
  const values = [
    { stringValue: "a" },
    { boolValue: false },
    { kvlistValue: { values: [{ key: "k", value: { doubleValue: 0 } }] } },
  ];
  assert.equal(valueText({ arrayValue: { values } }), '["a", false, {k: 0}]');
  assert.deepEqual(ticksOf([30, 100], 4), [40, 60, 80]);
  assert.deepEqual([tickText(0.1 + 0.2, [0, 0.4]), tickText(8.00002, [8, 8.0001])], ["300 ms", "8.00002 s"]);
});

test("the form reads the query that it has written, and keeps what it has no field for", () => {
  const service = 'a "&&" \\ }';
  const query = queryFrom(
    withField(withField(withField([".x = 1"], "service", service), "min", "5"), "status", "error"),
  );
  assert.equal(query, '{ .x = 1 && resource.service.name = "a \\"&&\\" \\\\ }" && duration >= 5ms && status = error }');
  const conditions = conditionsOf(query)!;
  assert.deepEqual(
    (["service", "name", "min"] as const).map((field) => fieldValue(conditions, field)),
    [service, "", "5ms"],
  );
  assert.deepEqual(otherConditions(conditions), [".x = 1"]);
  assert.equal(withField(conditions, "service", "").length, 3);
  assert.deepEqual(["", "{ }", "{ .a || .b }", "{} >> {}", "{} | count() > 1"].map(conditionsOf), [
    [],
    [],
    null,
    null,
    null,
  ]);
  assert.deepEqual(["{} | rate()", '{ .a = "| rate(" }', "{} | count() > 1"].map(isMetricsQuery), [true, false, false]);
});

test("conditions have the type of their value", () => {
  assert.deepEqual(
    [typedCondition("code", "500"), typedCondition("span.code", "500", "string"), typedCondition("a", "")],
    ['(.code = 500 || .code = "500")', 'span.code = "500"', ".a != nil"],
  );
  assert.equal(attributeCondition("span", "a b", { boolValue: false }), 'span."a b" = false');
  assert.equal(attributeCondition("span", "a", { arrayValue: {} }), null);
});

test("completion knows what may follow", () => {
  assert.deepEqual(contextOf('{ .a = "|" && span.ht'), { kind: "attribute", typed: "span.ht" });
  assert.deepEqual(contextOf('{ resource.service.name = "ca'), {
    kind: "value",
    name: "resource.service.name",
    typed: "ca",
    quoted: true,
  });
  assert.deepEqual(contextOf("{ status != e"), { kind: "value", name: "status", typed: "e", quoted: false });
  assert.deepEqual(
    ["{} | ra", "4bf9", '{ .a = "b"'].map((text) => contextOf(text)?.kind),
    ["stage", undefined, undefined],
  );
});
