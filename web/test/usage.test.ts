/* Growth, unused metrics, and the configuration that the Usage page proposes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BUILT_IN } from "../src/request-metrics";
import {
  compared,
  dropRule,
  EVERYTHING,
  growing,
  ofMetric,
  retentionRule,
  riskOfDropping,
  scopeOf,
  selectorOf,
  useOfMetrics,
} from "../src/usage/advice";

test("what is new has grown, and nothing has if the earlier time is not known", () => {
  const now = new Map(Object.entries({ large: 100, added: 30, shrunk: 5 }));
  const before = new Map(Object.entries({ large: 99, shrunk: 50, gone: 9 }));
  assert.deepEqual(
    growing(compared(now, before)).map((one) => one.name),
    ["added", "large"],
  );
  assert.deepEqual(compared(now, before).at(-1), { name: "gone", now: 0, before: 9 });
  assert.deepEqual(growing(compared(now)), []);
});

test("only a selector of equal labels is a scope for a rule", () => {
  assert.deepEqual(
    [EVERYTHING, "up", 'up{a="}", "b.c"="",}', selectorOf({ team: "" }), '{a=~"x"}', '{a!="x"}'].map(scopeOf),
    [{}, {}, { a: "}", "b.c": "" }, { team: "" }, null, null],
  );
  assert.deepEqual(
    ['{a="b"}', 'x{a="b"}'].map((selector) => ofMetric(selector, "x")),
    ['{a="b", __name__="x"}', 'x{a="b"}'],
  );
});

test("a value is read as PromQL reads it, or gives no rule", () => {
  assert.deepEqual(["{a='x'}", "{a=`x`}", String.raw`{a="\x41"}`].map(scopeOf), [null, null, null]);
  for (const team of ["it's", 'a"b', "a\\x.*", "`\n"]) assert.deepEqual(scopeOf(selectorOf({ team })), { team });
});

test("dropping is a risk if a metric is used, or if queries have not been recorded for long", () => {
  const useOf = (name: string) => ({ text: "2026-03-01", isUnused: name === "idle" });
  const now = 40 * 86400;
  assert.match(riskOfDropping(["idle", "busy"], useOf, 0, now), /^busy may be in use.*2026-03-01/);
  assert.match(riskOfDropping(["idle"], useOf, now - 3600, now), /less than 35 days/);
  assert.equal(riskOfDropping(["idle"], useOf, 0, now), "");
});

test("a metric is unused without a recent query, unless the pages need it", () => {
  const metrics = [
    ...["idle", "up", "istio_request_duration_milliseconds_bucket"].map((name) => ({ name, series: 1 })),
    { name: "forgotten", series: 1, lastQuery: "2026-01-01" },
    { name: "monthly", series: 1, lastQuery: "2026-02-01" },
  ];
  const useOf = useOfMetrics({ since: 0, metrics }, BUILT_IN, Date.parse("2026-03-04") / 1000);
  assert.deepEqual(
    [...metrics.map((one) => one.name), "unlisted"].filter((name) => useOf(name).isUnused),
    ["idle", "forgotten"],
  );
});

test("rules keep to their owner and tenant", () => {
  const part = { names: ["a.b", "c"], scope: { team: "it's" } };
  assert.deepEqual(dropRule(part, "t").split("\n"), [
    "limits:",
    "  tenants:",
    '    - name: "t"',
    "      write_relabel_configs:",
    '        - source_labels: ["team", __name__]',
    String.raw`          regex: "it's;(a\\.b|c)"`,
    "          action: drop",
  ]);
  assert.equal(retentionRule(part, "", 7).split("\n")[1], String.raw`  - match: '{team="it''s", __name__=~"a\\.b|c"}'`);
});
