/* Tests the time range in addresses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { between, changedHref, keepRange, pageHref, rangeIn, restOf } from "../src/range";

const paramsOf = (href: string) => new URLSearchParams(href.split("?")[1]);

test("a link has the range of the last page", () => {
  for (const range of [
    { range: 90, end: 1700000000 },
    { range: 7200, end: null },
  ]) {
    keepRange(range);
    assert.deepEqual(rangeIn(paramsOf(pageHref("logs", { query: "{a=`&?#`}" }))), range);
  }
  assert.equal(rangeIn(paramsOf("#logs?query=x")), null);
  assert.deepEqual(between(10.7, 20.2), { range: 11, end: 21 });
});

test("a change keeps the other parameters", () => {
  const place = { page: "p", params: paramsOf("?a=1&b=2&c=3&c=4") };
  assert.equal(changedHref(place, { a: null, c: ["5", "6"], d: 0 }), "#p?b=2&c=5&c=6&d=0");
  assert.equal(changedHref(place, { a: "", b: undefined, c: [] }), "#p");
});

test("the rest of a period is always shorter", () => {
  const period = { start: 100, end: 110 };
  assert.deepEqual(restOf(period, 104.5, true), { rest: { range: 6, end: 110 }, skips: false });
  assert.deepEqual(restOf(period, 104.5, false), { rest: { range: 5, end: 105 }, skips: false });
  assert.deepEqual(restOf(period, 100.5, true), { rest: { range: 9, end: 110 }, skips: true });
  assert.deepEqual(restOf(period, 109.5, false), { rest: { range: 9, end: 109 }, skips: true });
  assert.equal(restOf({ start: 100, end: 101 }, 100.5, true), null);
});
