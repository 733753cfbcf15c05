/* Goes through the pages of logs, traces and services in a real browser. test_web.py starts the empty process SIGNALS. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import {
  addWarnings,
  checkAccess,
  checkHarmless,
  checkWidth,
  complete,
  eventually,
  HOSTILE,
  loaded,
  open,
  PHONE,
  row,
  screenshot,
  write,
} from "./browser.mjs";

const { SIGNALS } = process.env;

/* The range ends before the span metrics that the server makes on arrival, so it has only those that are written here. */
const END = Math.floor(Date.now() / 60000) * 60 - 900;
const RANGE = `range=10m&end=${new Date(END * 1000).toISOString().slice(0, 19).replace("T", "+")}`;
const [FAILED, LARGE] = ["f".repeat(32), "a".repeat(32)];
const CAUSE = "pool exhausted";
const LINES = 230; /* More than a page. */

const nanoseconds = (ms) => `${(END - 300) * 1000 + ms}000000`;
const spanId = (n) => n.toString(16).padStart(16, "0");
const span = (traceId, n, parent, name, more) => ({
  traceId,
  spanId: spanId(n),
  parentSpanId: parent ? spanId(parent) : "",
  name,
  kind: 2,
  startTimeUnixNano: nanoseconds(n),
  endTimeUnixNano: nanoseconds(30000 - n),
  ...more,
});
const attributes = (pairs) => Object.entries(pairs).map(([key, stringValue]) => ({ key, value: { stringValue } }));
const resource = (service, spans) => ({
  resource: { attributes: attributes({ "service.name": service }) },
  scopeSpans: [{ spans }],
});

async function post(path, body) {
  const response = await fetch(SIGNALS + path, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
  });
  assert.ok(response.ok, await response.text());
}

const push = (service_name, values) => post("/loki/api/v1/push", { streams: [{ stream: { service_name }, values }] });

/** The service `shop` calls `bank`, where a quarter of the requests fail. */
async function fill() {
  const failed = {
    status: { code: 2, message: HOSTILE },
    attributes: attributes({ [HOSTILE]: HOSTILE }),
    events: [{ timeUnixNano: nanoseconds(3), name: HOSTILE }],
  };
  const steps = Array.from({ length: 10000 }, (_, n) => span(LARGE, n + 1, n && Math.ceil(n / 100), `step ${n + 1}`));
  await post("/v1/traces", {
    resourceSpans: [
      resource("shop", [span(FAILED, 1, 0, "buy", { status: { code: 2 } })]),
      resource("bank", [span(FAILED, 2, 1, "pay", failed)]),
      resource("batch", steps),
    ],
  });
  await push("shop", [[nanoseconds(9), "ERROR cannot pay", { trace_id: FAILED, span_id: spanId(1) }]]);
  await push("bank", [[nanoseconds(8), `ERROR ${CAUSE} ${HOSTILE}`, { trace_id: FAILED, span_id: spanId(2) }]]);
  await push(
    "batch",
    Array.from({ length: LINES }, (_, n) => [
      nanoseconds(n),
      `level=${n % 23 ? "info" : "warn"} n=${n} trace_id=${LARGE}`,
    ]),
  );
  const calls = (service, code) =>
    `traces_spanmetrics_calls_total{service="${service}",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_${code}"}`;
  const rates = [
    ...["shop", "bank"].flatMap((service) => [
      [calls(service, "UNSET"), 3],
      [calls(service, "ERROR"), 1],
    ]),
    ['traces_service_graph_request_total{client="shop",server="bank"}', 4],
    ['traces_service_graph_request_failed_total{client="shop",server="bank"}', 1],
    /* `mail` has no spans. Its two metrics count the same requests, and its two jobs add up. */
    ['http_requests_total{job="mail",code="200"}', 60],
    ['http_request_duration_seconds_count{job="mail",code="200"}', 60],
    ['http_server_requests_seconds_count{job="pods",app="mail",status="503"}', 2],
    ['http_server_requests_seconds_bucket{job="pods",app="mail",le="2"}', 2],
    ['http_server_requests_seconds_bucket{job="pods",app="mail",le="+Inf"}', 2],
  ];
  await write(
    SIGNALS,
    Array.from({ length: 31 }, (_, n) =>
      rates.map(([series, rate]) => `${series} ${rate * 30 * n} ${(END - 900 + 30 * n) * 1000}\n`),
    )
      .flat()
      .join(""),
  );
}

let filled;
async function visit(t, address, options) {
  await (filled ??= fill());
  return open(t, `${SIGNALS}/#${address}&${RANGE}`, options);
}

const link = (page, name) => page.getByRole("link", { name, exact: true });
const button = (page, name) => page.getByRole("button", { name, exact: true });
const parameter = (page, name) => new URLSearchParams(page.url().split("?")[1]).get(name);
const checkParameter = (page, name, value) => eventually(() => assert.equal(parameter(page, name), value));

/** Waits until the list has this many lines, and no more. */
const lines = (page, count) => page.locator(`.log-results .log-lines > li:nth-child(${count}):last-child`).waitFor();

async function check(page, where) {
  await checkAccess(page, where);
  await checkWidth(page, where);
  await checkHarmless(page);
}

test("from the services to the line that names the cause, on a phone and in the dark", async (t) => {
  const page = await visit(t, "services?view=list", { ...PHONE, colorScheme: "dark" });
  await page.locator("tbody tr:first-child", { hasText: /bank.*errors begin here.*4\/s.*25 %/ }).waitFor();
  await button(page, "Map").click();
  await link(page, "shop, failing").click();
  await page.getByText("The errors begin in bank").waitFor();
  await page.getByText("cannot pay").waitFor();
  await check(page, "service");

  await link(page, "shop buy").click();
  await page.getByRole("region", { name: "Details" }).getByText(`${CAUSE} ${HOSTILE}`).waitFor();
  await check(page, "trace");
  await checkParameter(page, "range", "10m");

  await link(page, "Logs of this span").click();
  await lines(page, 1);
  await page.locator(".log-time").click();
  await button(page, `Filter for span_id=${spanId(2)}`).waitFor();
  await check(page, "logs");
  await link(page, "trace").click();
  await page.getByRole("treeitem", { selected: true, name: /bank pay/ }).waitFor();
});

test("the first page says which signals have stopped", async (t) => {
  const page = await visit(t, "overview?");
  await page.getByText(/Stopped within the last day: .*log lines, spans/).waitFor();
});

test("an owner near its limit leads to the label by which it grows", async (t) => {
  await write(SIGNALS, Array.from({ length: 9 }, (_, n) => `visits_total{team="red",user_id="${n}"} 1\n`).join(""));
  await eventually(async () => {
    const { data } = await (await fetch(SIGNALS + "/api/v1/status/owners?owner=red")).json();
    assert.deepEqual(
      data.owners.map((one) => [one.limitedSeries, one.seriesLimit]),
      [[9, 10]],
    );
  });
  const page = await visit(t, "usage?", PHONE);
  await page.locator(".note", { hasText: "red (90 %)" }).waitFor();
  await row(page, /red.*90 % of 10/);
  await check(page, "owners");
  await page.locator(".note").getByRole("link", { name: "red" }).click();
  await page.getByText("Its fastest-growing metric is visits_total, by the label user_id.").waitFor();
});

test("a native histogram is enough for the state of a service", async (t) => {
  const dataPoints = ["200", "500"].flatMap((status) =>
    Array.from({ length: 21 }, (_, n) => ({
      timeUnixNano: nanoseconds(30000 * (n - 10)),
      attributes: attributes({ "http.response.status_code": status }),
      count: 60 * (n + 1),
      sum: 90 * (n + 1),
      positive: { bucketCounts: [60 * (n + 1)] },
    })),
  );
  const metrics = [
    {
      name: "http.server.request.duration",
      unit: "s",
      exponentialHistogram: { aggregationTemporality: 2, dataPoints },
    },
  ];
  await post("/v1/metrics", {
    resourceMetrics: [{ resource: resource("native").resource, scopeMetrics: [{ metrics }] }],
  });
  const page = await visit(t, "services?view=list");
  await page.locator("tbody tr", { hasText: /native.*failing.*4\/s.*50 %/ }).waitFor();
});

test("a service without spans has the numbers of its request metrics", async (t) => {
  const page = await visit(t, "services?view=list");
  await page.locator("tbody tr", { hasText: /mail.*degraded.*62\/s.*3\.2\d* %.*1\.9 ?s/ }).waitFor();
  await addWarnings(t, page, /(?<!tempo|loki)\/api\/v1\/query_range/);
  await link(page, "mail").click();
  await page.getByRole("img", { name: "Graph of the rate" }).waitFor();
  await page.getByText("resolution of 1h").first().waitFor();
  assert.equal(await page.getByText("quantile value").count(), 0);
});

test("lines are completed, counted, scrolled, filtered, saved, and shown in their context", async (t) => {
  const page = await visit(t, "logs?wrap=0");
  await page.locator("section", { hasText: "the most errors" }).getByText("bank 1 line").waitFor();
  await page.getByRole("button", { name: "LogQL" }).click();
  await page.locator(".cm-content").click();
  await page.keyboard.insertText('{service_name="bat');
  await complete(page, "batch");
  await page.keyboard.insertText('"}');
  await page.keyboard.press("Enter");
  await page.getByText(`${LINES} lines`, { exact: true }).waitFor();
  await page.locator(".log-results .more").scrollIntoViewIfNeeded();
  await lines(page, LINES);

  await page.locator(".log-fields summary", { hasText: /^level/ }).click();
  await page.locator(".log-fields li", { hasText: "info220" }).getByTitle("Exclude").click();
  await lines(page, 10);
  await checkParameter(page, "query", '{service_name="batch"} | logfmt | level!="info"');
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Download text").click()]);
  assert.match(await readFile(await file.path(), "utf8"), /^(\S+Z level=warn n=\d+ \S+\n){10}$/);

  await page.locator("li", { hasText: "n=115 " }).locator(".log-time").press("Enter");
  await link(page, "Show context").click();
  await page
    .locator('dialog li:has-text("n=114 ") + [aria-current]:has-text("n=115 ") + li:has-text("n=116 ")')
    .waitFor();
  await page.keyboard.press("Escape");
  await page.waitForURL((url) => !url.hash.includes("context="));

  await page.goto(`${SIGNALS}/#logs?query={service_name="live"}&live=1&range=1h`);
  await page.getByText("Following new lines").waitFor();
  await push("live", [[`${Date.now()}000000`, "just now"]]);
  await page.getByText("just now").waitFor();
});

test("patterns count their lines, and lead to them", async (t) => {
  await push(
    "door",
    Array.from({ length: 40 }, (_, n) => [
      nanoseconds(1000 * n),
      n % 4 ? `user ${n} came in` : `"badge" ${n} was refused at gate ${n}`,
    ]),
  );
  const page = await visit(t, 'logs?query={service_name="door"}');
  await button(page, "Patterns").click();
  await row(page, /^3075 %user <_> came in/);
  await screenshot(page, "patterns");
  await page.getByRole("link", { name: "was refused" }).click();
  await lines(page, 10);
});

test("a search leads to the lines of its traces, and a trace of 10,000 spans has few elements", async (t) => {
  const page = await visit(t, "traces?limit=20");
  await row(page, "shop buy");
  await page.getByRole("combobox", { name: "Service" }).selectOption("batch");
  await page.getByText("1 trace", { exact: true }).waitFor();
  await page.getByText("10,000 matching spans").waitFor();
  await checkParameter(page, "query", '{ resource.service.name = "batch" }');
  await link(page, "Logs of these traces").click();
  await page.getByText(`${LINES} lines`, { exact: true }).waitFor(); /* These have the id only in their text. */

  await page.goto(`${SIGNALS}/#traces?id=${LARGE}`);
  const tree = page.locator(".waterfall");
  const selected = (name) => tree.locator('[aria-selected="true"]').getByText(name, { exact: true }).waitFor();
  await tree.press("End");
  await selected("step 101");
  await tree.press("ArrowUp");
  await selected("step 10000");
  await page.waitForURL((url) => url.hash.includes(`span=${spanId(10000)}`));
  await loaded(page);
  assert.ok((await tree.locator(".span-row").count()) < 100);
});

test("an exemplar opens its trace", async (t) => {
  const page = await visit(t, "traces?id=" + "1".repeat(32));
  await page.getByText("This trace is not stored.").waitFor();
  const exemplars = [{ timeUnixNano: nanoseconds(0), asDouble: 1, traceId: FAILED, spanId: spanId(1) }];
  const dataPoints = [{ timeUnixNano: nanoseconds(0), asDouble: 1, exemplars }];
  const metric = { name: "paid_total", sum: { isMonotonic: true, aggregationTemporality: 2, dataPoints } };
  await post("/v1/metrics", { resourceMetrics: [{ scopeMetrics: [{ metrics: [metric] }] }] });
  await page.goto(
    `${SIGNALS}/#query?g0.expr=paid_total&g0.show_exemplars=1&g0.range_input=10m&g0.end_input=${parameter(page, "end")}`,
  );
  await page.getByText("1 exemplar").click();
  await page.locator(".exemplars a").click();
  await page.getByRole("treeitem", { selected: true, name: /shop buy/ }).waitFor();
});
