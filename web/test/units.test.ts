/* Tests the functions that do not use the document. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { csvOf } from "../src/export";
import { durationText, numberText, parseDuration, seriesText, spanText } from "../src/format";
import { rejectionText } from "../src/rejection";
import { chooseStep, gridOf, heatOf, lineColours, linesOf, splitLabels, stacked } from "../src/series";
import { suggest, typeOf } from "../src/suggest";
import { together } from "../src/together";
import { unitOf } from "../src/unit-guess";

test("durations are those of PromQL", () => {
  for (const [text, seconds] of [
    ["5m", 300],
    ["1h30m", 5400],
    ["90", 90],
    ["250ms", 0.25],
    ["", null],
    ["0", null],
    ["5x", null],
    ["m5", null],
  ] as const)
    assert.equal(parseDuration(text), seconds, text);
  for (const text of ["5m", "1h30m", "2d", "250ms", "1y1w"]) assert.equal(durationText(parseDuration(text)!), text);
  assert.equal(spanText(0.0123), "12.3 ms");
  assert.equal(spanText(93784), "1d 2h");
});

test("numbers are short and have the unit of their metric", () => {
  assert.equal(numberText(1536, "bytes"), "1.5 KiB");
  assert.equal(numberText(0.25, "seconds"), "250 ms");
  assert.equal(numberText(1234567), "1.235M");
  assert.equal(numberText(-Infinity), "-Inf");
  assert.equal(unitOf("process_resident_memory_bytes"), "bytes");
  assert.equal(unitOf("rate(cpu_seconds_total[5m])"), "");
  assert.equal(unitOf("histogram_quantile(0.9, sum by (le) (rate(x_seconds_bucket[5m])))"), "seconds");
  assert.equal(unitOf("a_bytes / b_bytes"), "");
  assert.equal(unitOf("sum by (le) (rate(x_seconds_bucket[5m]))", true), "seconds");
  assert.equal(unitOf('up{file="a_bytes"}'), "");
  assert.equal(numberText(999999), "1M");
  for (const [unit, queries] of Object.entries({
    bytes: [
      "topk(3, a_bytes offset 1h) > 5",
      "5 < a_bytes",
      "a_bytes - on (x) b_bytes",
      "max_over_time((a_bytes)[1h:])",
      "a_bytes or vector(0)",
    ],
    "bytes/s": ["sum(rate(a_bytes_total[5m])) by (job)"],
    "": [
      "a_bytes > bool 1",
      "count(a_bytes)",
      "a_bytes or up",
      "a_bytes + b_seconds",
      "a_seconds_count",
      "histogram_count(a_seconds)",
      "process_start_time_seconds",
      "a_bytes +",
    ],
  }))
    for (const query of queries) assert.equal(unitOf(query), unit, query);
});

test("a series is written as a selector, whatever its names are", () => {
  assert.equal(seriesText({ __name__: "up" }), "up");
  assert.equal(seriesText({ __name__: "up", b: 'x"', a: "1" }), 'up{a="1", b="x\\""}');
  assert.equal(seriesText({ __name__: "a.b", "c.d": "1" }), '{"a.b", "c.d"="1"}');
  assert.equal(seriesText({}), "{}");
});

test("the highest of many lines differ in hue, and few lines keep their colours", () => {
  /* By their positions, these three would have nearly the same hue. */
  const highest = [5, 26, 60];
  const peaks = Array.from({ length: 66 }, (_, n) => (highest.includes(n) ? 100 + n : n % 2 ? 1 : NaN));
  const colours = lineColours(peaks, true);
  const hues = highest.map((n) => Number(/(\d+)\)$/.exec(colours[n])![1])).sort((a, b) => a - b);
  assert.ok(Math.min(hues[1] - hues[0], hues[2] - hues[1], 360 + hues[0] - hues[2]) > 80, String(hues));
  assert.deepEqual(lineColours([1, 2, 3], true), lineColours([3, 1, 2], true));
});

test("lines keep to the grid, and have gaps where samples are missing", () => {
  const times = gridOf(100, 130, 10);
  assert.deepEqual(times, [100, 110, 120, 130]);
  const [line] = linesOf(
    [
      {
        metric: {},
        values: [
          [100, "1"],
          [120, "NaN"],
          [130, "3"],
        ],
      },
    ],
    times,
    false,
  );
  assert.deepEqual(line!.values, [1, null, null, 3]);
  assert.deepEqual([line!.last, line!.mean, line!.max], [3, 2, 3]);
  assert.deepEqual(
    stacked([
      [1, null],
      [2, 5],
    ]),
    [
      [1, 0],
      [3, 5],
    ],
  );
  assert.equal(chooseStep(3600, 400), 10);
});

test("labels that all series share are told apart from the others", () => {
  assert.deepEqual(
    splitLabels([
      { job: "a", code: "1" },
      { job: "a", code: "2" },
    ]),
    { shared: { job: "a" }, names: ["code"] },
  );
  assert.deepEqual(splitLabels([{ job: "a" }]), { shared: {}, names: ["job"] });
});

test("classic and native histograms become the same cells", () => {
  const classic = heatOf([
    { metric: { le: "1" }, values: [[60, "2"]] },
    { metric: { le: "2" }, values: [[60, "5"]] },
    { metric: { le: "+Inf" }, values: [[60, "5"]] },
  ]);
  const native = heatOf([
    {
      metric: {},
      histograms: [
        [
          60,
          {
            count: "5",
            sum: "7",
            buckets: [
              [0, "0", "1", "2"],
              [0, "1", "2", "3"],
            ],
          },
        ],
      ],
    },
  ]);
  assert.deepEqual(classic, native);
  assert.deepEqual(native!.cells, [
    { time: 60, low: 0, high: 1, count: 2 },
    { time: 60, low: 1, high: 2, count: 3 },
  ]);
  assert.equal(heatOf([{ metric: {}, values: [[60, "2"]] }]), null);
});

test("an export quotes what a spreadsheet would misread", () => {
  assert.equal(
    csvOf({ resultType: "vector", result: [{ metric: { a: 'x,"y"' }, value: [1, "2"] }] }),
    'time,a,value,count,sum\n1,"x,""y""",2,,\n',
  );
  /* A spreadsheet would take the label for a formula. */
  assert.equal(
    csvOf({ resultType: "vector", result: [{ metric: { a: "=1+1", b: "-5" }, value: [1, "-2"] }] }),
    "time,a,b,value,count,sum\n1,'=1+1,-5,-2,,\n",
  );
  assert.equal(
    csvOf({ resultType: "vector", result: [{ metric: { "=6*7": "a", label_time: "b", time: "c" }, value: [1, "2"] }] }),
    "time,'=6*7,label_time,label_label_time,value,count,sum\n1,a,b,c,2,,\n",
  );
  assert.equal(csvOf({ resultType: "string", result: [1, "=6*7"] }), "time,value\n1,'=6*7\n");
});

test("a zero bucket without width has a row in a heatmap", () => {
  const rows = (...buckets: [number, string, string, string][]) =>
    heatOf([{ metric: {}, histograms: [[1, { count: "3", sum: "0", buckets }]] }])!.cells.map((cell) => [
      cell.low,
      cell.high,
    ]);
  assert.deepEqual(rows([3, "-0", "0", "3"]), [[0, 1]]);
  assert.deepEqual(rows([1, "-1", "0", "1"], [3, "-0", "0", "1"], [0, "0", "1", "1"]), [
    [0, 1],
    [1, 2],
    [2, 3],
  ]);
});

test("a rejection has its reason, and a warning is no rejection", () => {
  const lastError = `400 1 of 1 samples refused; first in series 0 x{a="${"a".repeat(200)}"}: series limit exceeded`;
  const rejected = { address: "a", lastError, lastErrorTime: 10 };
  const warned = { address: "b", lastError: "204 a string is left out", lastErrorTime: 20 };
  assert.equal(rejectionText([warned, rejected], 10), `A write from a was rejected: ${lastError}`);
  assert.equal(
    rejectionText([warned, rejected], 11),
    `A write from b was accepted with a warning: ${warned.lastError}`,
  );
  assert.equal(rejectionText([warned, rejected, { address: "c" }], 21), undefined);
});

test("the first graph of a metric suits its type", () => {
  assert.equal(suggest("x_total", typeOf("x_total", undefined)).expr, "sum(rate(x_total[5m]))");
  assert.equal(
    suggest("x_bucket", "histogram", "job").expr,
    "histogram_quantile(0.9, sum by (job, le) (rate(x_bucket[5m])))",
  );
  assert.equal(suggest("x", "histogram").expr, "histogram_quantile(0.9, sum(rate(x[5m])))");
  assert.equal(
    suggest('x_bucket{job="a"}', typeOf("x_bucket", "histogram")).expr,
    'histogram_quantile(0.9, sum by (le) (rate(x_bucket{job="a"}[5m])))',
  );
  assert.equal(typeOf("x_count", "histogram"), "counter");
});

test("what several processes know of the same thing is added up", () => {
  const items = [
    { name: "a", last: 2, count: 1, slowest: 5 },
    { name: "b", last: 1, count: 1, slowest: 1 },
    { name: "a", last: 1, count: 2, slowest: 9, error: "x" },
  ];
  assert.deepEqual(
    together(items, (one) => one.name, ["count"], ["slowest"]),
    [
      { name: "a", last: 2, count: 3, slowest: 9, error: "x" },
      { name: "b", last: 1, count: 1, slowest: 1 },
    ],
  );
});
