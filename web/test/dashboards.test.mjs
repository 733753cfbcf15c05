/* Dashboards in Chromium. tests/api/test_web.py starts the server, whose address is in SERVER. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  addWarnings,
  checkAccess,
  checkAddress,
  checkWidth,
  HOSTILE,
  open,
  PHONE,
  screenshot,
  write,
} from "./browser.mjs";

const { SERVER } = process.env;
const END = 1767225600;
const TIME = "range=10m&end=2026-01-01+00:00:00";

const target = (expr, more) => [{ expr, legendFormat: "{{host}}", ...more }];
const LOAD = 'load{site="$site",host=~"$host"}';
const UP = {
  defaults: { mappings: [{ type: "range", options: { from: 1, result: { text: "Up", color: "green" } } }] },
};
const LINKS = [{ title: HOSTILE, url: "javascript:document.title='stolen'" }];
const PANELS = [
  {
    type: "timeseries",
    title: "Graph",
    targets: target(LOAD),
    options: { legend: { calcs: ["max"] } },
    fieldConfig: { defaults: { unit: "bytes" } },
  },
  {
    type: "stat",
    title: "Stat of $host",
    repeat: "host",
    targets: target(LOAD),
    fieldConfig: { defaults: { thresholds: { steps: [{ color: "yellow" }] } } },
  },
  { type: "gauge", title: "Gauge", targets: target(`sum(${LOAD})`) },
  { type: "bargauge", title: "Bars", targets: target(LOAD) },
  {
    type: "table",
    title: "Table",
    targets: target(LOAD, { format: "table", instant: true }),
    fieldConfig: { defaults: { links: LINKS } },
  },
  { type: "heatmap", title: "Heat", targets: target("waits_bucket") },
  { type: "state-timeline", title: "States", targets: target(LOAD), fieldConfig: UP },
  { type: "logs", title: "Lines", targets: target('{site="$site"}') },
  {
    type: "text",
    title: HOSTILE,
    options: {
      content: `# Notes\n[bad](javascript:alert(1)) [good](https://example.org) ${HOSTILE}<iframe></iframe><a onclick="1">a</a>`,
    },
  },
  { type: "geomap", title: "Map" },
  {
    type: "piechart",
    title: "Pie",
    targets: target(LOAD),
    fieldConfig: { defaults: { links: [{ title: "Host", url: "https://example.org/${__field.labels.host}" }] } },
  },
  {
    type: "barchart",
    title: "Columns",
    targets: target(LOAD, { format: "table", instant: true }),
    options: { xField: "host" },
  },
  { type: "timeseries", title: "Malformed", targets: 7 },
].map((panel, n) => ({ gridPos: { x: (n % 4) * 6, y: Math.floor(n / 4), w: 6, h: 4 }, ...panel }));
const DASHBOARD = {
  uid: "all",
  title: "All " + HOSTILE,
  links: LINKS,
  time: { from: "now-6h" },
  annotations: { list: [{ name: "High", enable: true, expr: "load > 2000" }] },
  templating: {
    list: [
      { name: "site", type: "query", query: "label_values(load, site)" },
      { name: "host", type: "query", query: 'label_values(load{site="$site"}, host)', multi: true, includeAll: true },
      { name: "Filters", type: "adhoc" },
    ],
  },
  panels: [
    ...PANELS,
    { type: "text", title: "Room", gridPos: { x: 0, y: 10, w: 24, h: 40 } },
    { type: "stat", title: "Far", gridPos: { x: 0, y: 50, w: 24, h: 4 }, targets: target("vector(4711)") },
  ],
};

const panel = (page, title) =>
  page.locator(".dash-panel", { has: page.getByRole("heading", { name: title, exact: true }) });

test("an uploaded dashboard shows all types of panels, follows its variables, and runs no script", async (t) => {
  const samples = [
    'load{site="east",host="a.1"} 1024',
    'load{site="east",host="b"} 3072',
    'load{site="west",host="c"} 5',
    'waits_bucket{le="1"} 2',
    'waits_bucket{le="+Inf"} 3',
  ];
  await write(
    SERVER,
    [240, 30].flatMap((ago) => samples.map((sample) => `${sample} ${(END - ago) * 1000}\n`)).join(""),
  );
  const streams = [{ stream: { site: "east" }, values: [[`${END - 9}000000000`, "the disk is full"]] }];
  const pushed = await fetch(SERVER + "/loki/api/v1/push", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ streams }),
  });
  assert.equal(pushed.status, 204);

  /* Chromium reports an event handler already when the sanitizer parses it, in a document of its own that cannot run script. */
  const page = await open(t, SERVER + "/#dashboards", undefined, /inline event handler|script-src-attr/);
  const queries = [];
  page.on("request", (request) => request.url().includes("/query") && queries.push(request.postData()));
  await page.getByRole("link", { name: "Tidemark: writes" }).waitFor();
  await page
    .locator("input[type=file]")
    .setInputFiles({ name: "all.json", mimeType: "application/json", buffer: Buffer.from(JSON.stringify(DASHBOARD)) });
  await page.waitForURL(/uid=all&range=6h/);
  await page.goto(`${SERVER}/#dashboards?uid=all&${TIME}`);
  const texts = {
    Graph: "3 KiB",
    "Stat of a.1": "1024",
    "Stat of b": "3072",
    Gauge: "4096",
    Bars: "3072",
    Table: "a.1",
    States: "Up",
    Lines: "the disk is full",
    Map: "Not supported: panels of the type geomap",
    Pie: "3072 (75 %)",
    Columns: "1024",
    Malformed: "Cannot show this panel",
  };
  for (const [title, text] of Object.entries(texts)) await panel(page, title).getByText(text).first().waitFor();
  await page.getByRole("img", { name: "Heat: heatmap" }).locator("canvas").waitFor();
  await page.getByRole("link", { name: "good" }).waitFor();
  assert.equal(await page.locator("main").locator("iframe, script, [onclick], [href^=javascript]").count(), 0);
  assert.equal(await page.locator('img[src="x"]').count(), 0);
  await page.getByRole("img", { name: "Graph: graph of 2 series with 1 annotation" }).waitFor();
  assert.equal(await page.getByRole("link", { name: "Host: b" }).getAttribute("href"), "https://example.org/b");
  await checkAccess(page, "dashboard");

  await page.getByRole("button", { name: "Filters" }).click();
  await page.getByRole("combobox", { name: "Label" }).selectOption("host");
  await page.getByRole("combobox", { name: "Value" }).fill("b");
  await page.getByRole("button", { name: "Add filter" }).click();
  await panel(page, "Gauge").getByText("3072").waitFor();
  await page.getByRole("button", { name: 'host="b"' }).click();

  await page.getByRole("button", { name: "site east" }).press("Enter");
  await page.getByLabel("Search site").fill("we");
  await page.getByLabel("Search site").press("Enter");
  await panel(page, "Stat of c").getByText("5", { exact: true }).waitFor();
  await checkAddress(page, /var-site=west/);

  assert.ok(!queries.some((query) => query.includes("vector%284711")), "a panel out of view has sent its query");
  await panel(page, "Far").scrollIntoViewIfNeeded();
  await panel(page, "Far").getByText("4711").waitFor();
  await page.setViewportSize(PHONE.viewport);
  await checkWidth(page, "dashboard");
});

test("a query is added to a new dashboard, which is then deleted", async (t) => {
  const page = await open(t, SERVER + "/#query?g0.expr=vector(42)&g0.tab=table");
  await page.getByRole("button", { name: "Add to dashboard" }).click();
  await page.getByLabel("Title of the panel").fill("Answer");
  await page.getByLabel("Title of the dashboard").fill("Mine");
  await page.getByRole("button", { name: "Add", exact: true }).click();
  await panel(page, "Answer").getByText("42", { exact: true }).waitFor();
  page.on("dialog", (dialog) => dialog.accept());
  await page.getByRole("button", { name: "Delete" }).click();
  await page.getByRole("heading", { name: "Your dashboards" }).waitFor();
  assert.equal(await page.getByRole("link", { name: "Mine" }).count(), 0);
});

test("a panel is edited in place, and a save neither loses nor overwrites anything", async (t) => {
  const url = SERVER + "/api/v1/dashboards";
  const upload = async (json) => assert.ok((await fetch(url, { method: "POST", body: JSON.stringify(json) })).ok);
  const stored = async () => (await (await fetch(url + "/edit")).json()).data.dashboard;
  const before = {
    type: "timeseries",
    title: "Old",
    future: [1],
    gridPos: { x: 0, y: 0, w: 8, h: 6 },
    targets: target("vector(1)", { future: 2 }),
  };
  const dashboard = { uid: "edit", title: "Edited", future: 3, panels: [before] };
  await upload(dashboard);
  const page = await open(t, `${SERVER}/#dashboards?uid=edit&${TIME}`);
  const click = (name) => page.getByRole("button", { name, exact: true }).click();
  await click("Edit");
  await click("Edit Old");
  await click("Add threshold");
  await page.getByRole("combobox", { name: "Type" }).selectOption("stat");
  for (const [label, text] of Object.entries({
    "Title ?$": "New",
    Unit: "bytes",
    "Query 1": "vector(2048)",
    "Threshold 1": "7.5",
    Height: "4",
  }))
    await page.getByLabel(new RegExp("^" + label)).fill(text);
  await screenshot(page, "panel form");
  await click("Apply");
  await panel(page, "New").getByText("2 KiB").waitFor();
  const { x, y } = await panel(page, "New").boundingBox();
  await page.mouse.move(x + 100, y + 15);
  await page.mouse.down();
  await page.mouse.move(x + 105, y + 15); /* The drag begins here. */
  await page.mouse.move(x + 100 + 625, y + 15, { steps: 4 });
  await page.mouse.up();
  await screenshot(page, "editing");
  await click("Save");
  await page.locator(".dash-grid").getByText("2 KiB").waitFor();
  const thresholds = {
    mode: "absolute",
    steps: [
      { color: "green", value: null },
      { color: "red", value: 7.5 },
    ],
  };
  assert.deepEqual(await stored(), {
    ...dashboard,
    panels: [
      {
        ...before,
        type: "stat",
        title: "New",
        gridPos: { x: 12, y: 0, w: 8, h: 4 },
        targets: target("vector(2048)", { future: 2 }),
        fieldConfig: { defaults: { unit: "bytes", thresholds }, overrides: [] },
      },
    ],
  });

  await click("Edit");
  await upload(dashboard);
  await click("Save");
  await page.getByText("Somebody else has changed this dashboard").waitFor();
  assert.deepEqual(await stored(), dashboard);
  await click("Go on editing");
  await click("Discard");
  await panel(page, "Old").waitFor();
});

test("a panel says that its result is an estimate, and keeps other warnings for the author", async (t) => {
  const dashboard = {
    uid: "old",
    title: "Old",
    panels: [{ type: "stat", title: "Load", targets: target("vector(7)") }],
  };
  const page = await open(t, SERVER + "/#dashboards");
  await addWarnings(t, page, /\/api\/v1\/query/);
  await page
    .locator("input[type=file]")
    .setInputFiles({ name: "old.json", mimeType: "application/json", buffer: Buffer.from(JSON.stringify(dashboard)) });
  await panel(page, "Load").getByText("resolution of 1h").waitFor();
  assert.equal(await panel(page, "Load").getByText("quantile value").count(), 0);
});

test("a dashboard that the server cannot read says why, and opens once it can", async (t) => {
  const body = JSON.stringify({ uid: "away", title: "Away", panels: [] });
  assert.ok((await fetch(SERVER + "/api/v1/dashboards", { method: "POST", body })).ok);
  const page = await open(t, SERVER + "/#dashboards", { quiet: true });
  await page.route(/\/api\/v1\/dashboards\/away/, (route) =>
    route.fulfill({ status: 503, json: { status: "error", error: "the shard has no leader" } }),
  );
  await page.getByRole("link", { name: "Away" }).click();
  await page.getByText(/the shard has no leader/i).waitFor();
  await page.unrouteAll();
  await page.reload();
  await page.getByText("This dashboard has no panels.").waitFor();
});
