/* Tests log entries, their pages, and the changes of LogQL queries. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { exemplarHref } from "../src/links";
import { nextLines } from "../src/loki/api";
import { countFields, entriesOf, fieldsOf, textOf, traceOf, type Entry, type Kind } from "../src/loki/entry";
import { contextOf, countQuery, isLogQuery, searchedBy, stagesOf, withFilter } from "../src/logs/logql";
import { COLOURS, isTraceId, queryOf } from "../src/logs/search";

const ID = "4bf92f3577b34da6a3ce929d0e0e4736";
const entry = (line: string, structuredMetadata = {}) =>
  entriesOf([{ stream: { app: "a" }, values: [["1700000000000000001", line, { structuredMetadata }]] }], "forward")[0];

test("fields have the names that LogQL's parsers give them", () => {
  const fields = (line: string) =>
    [...fieldsOf(entry(line)).values()].map(({ name, kind, value }) => `${kind} ${name} ${value}`).slice(1);
  assert.deepEqual(fields('{"a.b":{"c":1},"2":true,"list":[1],"no":null,"app":"b"}'), ["json _2 true", "json a_b_c 1"]);
  assert.deepEqual(fields('a=1 msg="say \\"b=2\\"" empty= c.d=x'), [
    "logfmt a 1",
    'logfmt msg say "b=2"',
    "logfmt c_d x",
  ]);
  assert.deepEqual(fields("{no JSON a=1"), []);
  assert.deepEqual(
    countFields([entry("n=1"), entry("n=1"), entry("n=2")])[1].values,
    new Map([
      ["1", 2],
      ["2", 1],
    ]),
  );
  assert.equal(textOf([entry("x\n")]), "2023-11-14T22:13:20.000000001Z x\n");
});

test("the numbers of a JSON line keep their text", () => {
  const line = String.raw`{"id":1234567890123456789,"a":{"price": 1.50},"b":-1E+3,"c":"\" 1.0 \\","d":0.0}`;
  assert.deepEqual(
    [...fieldsOf(entry(line)).values()].slice(1).map(({ value }) => value),
    ["1234567890123456789", "1.50", "-1E+3", '" 1.0 \\', "0.0"],
  );
});

test("lines and exemplars name their trace in many ways", () => {
  assert.deepEqual(traceOf(entry("x", { trace_id: ID, span_id: "00f067aa0ba902b7" })), {
    trace: ID,
    span: "00f067aa0ba902b7",
  });
  for (const line of [`TraceID: ${ID} x`, `{"trace_id": "${ID}"}`, `{"log":"{\\"traceId\\":\\"${ID}\\"}"}`])
    assert.equal(traceOf(entry(line))?.trace, ID);
  for (const line of [`request_id=${ID}`, `trace_id=${"0".repeat(32)}`, `trace_id=${ID}ab`])
    assert.equal(traceOf(entry(line)), null);
  assert.match(exemplarHref("", { traceID: ID.slice(16) })!, new RegExp(`^#traces\\?id=0{16}${ID.slice(16)}&range=`));
  assert.equal(exemplarHref("", { trace_id: "javascript:alert(1)" }), null);
  assert.equal(exemplarHref("https://t/{trace_id}", { traceId: "a/b" }), "https://t/a%2Fb");
  assert.equal(exemplarHref("javascript:{trace_id}", { trace_id: ID }), null);
});

test("pages have each line once, also if more lines than a page have one time, and some are equal", async (t) => {
  const times = [1, 2, 2, 2, 2, 2, 2, 2, 3, 4, 4, 5];
  const stored = times.map((time, n) => [String(1700000000000000000n + BigInt(time)), `line ${Math.floor(n / 4)}`]);
  t.mock.method(globalThis, "fetch", async (_: string, { body }: { body: URLSearchParams }) => {
    const bound = (name: string) => BigInt(body.get(name)!.padEnd(19, "0"));
    const found = stored.filter(([time]) => BigInt(time) >= bound("start") && BigInt(time) < bound("end"));
    const values = (body.get("direction") === "forward" ? found : found.reverse()).slice(0, Number(body.get("limit")));
    return new Response(JSON.stringify({ data: { resultType: "streams", result: [{ stream: {}, values }] } }));
  });
  for (const direction of ["forward", "backward"] as const) {
    for (const limit of [1, 2, 3, 12, 20]) {
      const all: Entry[] = [];
      for (let done = false; !done;) {
        const page = await nextLines("{}", { start: 1700000000, end: 1700000001 }, all, { limit, direction });
        all.push(...page.entries);
        done = page.done;
      }
      assert.deepEqual(
        (direction === "forward" ? all : all.reverse()).map((one) => one.line),
        stored.map(([, line]) => line),
      );
    }
  }
});

test("a filter goes where it is cheapest, with the parser that it needs", () => {
  const cases: [string, Kind, "=" | "!=", string][] = [
    ['{a="}"} |= "x"', "stream", "!=", '{a="}", f!="v\\""} |= "x"'],
    ['{f=~".+"}', "stream", "=", '{f="v\\""}'],
    ['{f=~".+"}', "stream", "!=", '{f=~".+", f!="v\\""}'],
    ['{a="b"} |= "| json"', "json", "=", '{a="b"} |= "| json" | json | f="v\\""'],
    ['{a="b"} | logfmt', "logfmt", "=", '{a="b"} | logfmt | f="v\\""'],
    ['{a="b"} # why', "label", "=", '{a="b"} # why\n| f="v\\""'],
    ['{a="b"} | f="v\\""', "label", "=", '{a="b"} | f="v\\""'],
  ];
  for (const [query, kind, op, expected] of cases)
    assert.equal(withFilter(query, { name: "f", kind }, op, 'v"'), expected);
  assert.deepEqual(
    stagesOf('{a="b"} | json | c="|"').map((stage) => stage.without),
    ['{a="b"} | c="|"', '{a="b"} | json'],
  );
  assert.equal(
    countQuery('{a="b"}', { name: "f", kind: "json" }, 5),
    'sum by (f) (count_over_time({a="b"} | json | drop __error__ [5s]))',
  );
});

test("plain text is searched for, and what is searched for is marked", () => {
  assert.equal(queryOf("a.b"), '{service_name=~".+"} |~ "(?i)a\\\\.b"');
  assert.deepEqual(['# c\n{a="b"}', 'rate({a="b"}[1m])', ""].map(isLogQuery), [true, false, false]);
  assert.deepEqual("A.B axb".split(searchedBy(queryOf("a.b"))!), ["", "A.B", " axb"]);
  assert.deepEqual("a( b c".split(searchedBy('{x="c"} |= "a(" or `b` != "c"')!), ["", "a(", " ", "b", " c"]);
  for (const filter of ['|~ "(a+)+$"', '|= ""', '|~ "a|"']) assert.equal(searchedBy(`{x="c"} ${filter}`), null);
});

test("a search has words, phrases and fields, or is a trace id", () => {
  const stages = (typed: string) => stagesOf(queryOf(typed)).map(({ text }) => text);
  const texts = (typed: string) =>
    queryOf(typed)
      .split(" |~ ")
      .slice(1)
      .map((text) => JSON.parse(text).slice("(?i)".length).replaceAll(COLOURS, ""));
  assert.deepEqual(texts('pool  "is gone" http://a std::map 12:30 failed: "x'), [
    "pool",
    "is gone",
    "http://a",
    "std::map",
    "12:30",
    "failed:",
    '"x',
  ]);
  assert.deepEqual(stages("path:/a* b").slice(0, 4), [
    '|~ "(?i)b"',
    "| json",
    "| logfmt",
    "| drop __error__, __error_details__",
  ]);
  assert.equal(stages("a.path:/a* b").at(-2), '| in_text!="" or a_path=~"(?is)/a.*" or a_path_extracted=~"(?is)/a.*"');
  assert.deepEqual([ID, ID.slice(16), "1234567890123456789", "0".repeat(32)].map(isTraceId), [
    true,
    true,
    false,
    false,
  ]);
});

test("completion knows what may follow", () => {
  const cases = {
    "{ap": "label ap ",
    '{a="{,", ': 'label  {a="{,"}',
    '{a="1", b=~"x': 'value x {a="1"}',
    '{a="1"} | js': 'stage js {a="1"}',
    '{a="1"} | json | b="': 'value  {a="1"}',
    "sum(cou": "function cou ",
    "sum by (a, b": "label b ",
    '{a="1"} |= "te': null,
    '{a="1"} | json != "te': null,
    '{a="1"}': null,
    rate: null,
  };
  for (const [text, expected] of Object.entries(cases)) {
    const found = contextOf(text);
    assert.equal(found && `${found.kind} ${found.typed} ${found.selector}`, expected, text);
  }
});
