/* Every page with 1,000 services: 900 with spans, and 100 with request metrics. SERVER is a querier. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWidth, eventually, loaded, open, row, screenshot } from "../browser.mjs";
import { line, requests, resource, send, span, times, valueOf } from "./otlp.mjs";

const { DISTRIBUTOR, SERVER } = process.env;
const service = (n) => resource(`service-${n}`, n % 2 ? "eu" : "us");
const post = async (path, json) =>
  assert.ok((await fetch(SERVER + path, { method: "POST", body: JSON.stringify(json) })).ok);

const ROUNDS = times(-120, -10, 10);
for (const time of ROUNDS) {
  await send(
    DISTRIBUTOR,
    "traces",
    times(0, 900, 1).flatMap((n) => {
      const parent = span("call", time, 0.03, { kind: 3 });
      return [
        [service(n >> 2), [parent]],
        [service(n), [span("GET /", time, 0.02, { parent, failed: n % 30 === 29 })]],
      ];
    }),
  );
}
await send(
  DISTRIBUTOR,
  "logs",
  times(0, 1000, 1).map((n) => [service(n), ROUNDS.map((time) => line(time, "INFO", `served ${n} items`))]),
);
await send(
  DISTRIBUTOR,
  "metrics",
  times(900, 1000, 1).map((n) => [service(n), [requests({ 200: 5 }, n === 999 ? -1200 : 240)]]),
);
const expr = 'sum by (service) (traces_spanmetrics_calls_total{status_code="STATUS_CODE_ERROR"})';
await post("/config/v1/rules/fleet", { name: "errors", interval: "5s", rules: [{ alert: "Errors", expr }] });
await post("/api/v1/dashboards", {
  uid: "fleet",
  title: "Fleet",
  panels: [
    { type: "alertlist", title: "Alerts", options: { alertInstanceLabelFilter: '{service=~"service-.9"}' } },
    ...["timeseries", "piechart", "barchart"].map((type) => ({
      type,
      title: type,
      targets: [
        {
          expr: "sum by (service) (traces_spanmetrics_calls_total)",
          legendFormat: "{{service}}",
          instant: type !== "timeseries",
        },
      ],
    })),
  ],
});
await eventually(async () => assert.equal(await valueOf(SERVER, "count(ALERTS)"), 30));

const PAGES = {
  overview: "30 failing, 1 silent of 1,000 services.",
  services: "1,000 services: 30 failing, 1 silent",
  "services?environment=us": "500 services: 0 failing",
  "services?view=map": "The map has 60 of 900 connections",
  "services?service=service-29": "errors 100 %",
  "dashboards?uid=fleet": "3 active alerts",
  "query?g0.expr=sum by (service) (traces_spanmetrics_calls_total)": "900 series",
  logs: "Services with logs",
  'logs?query={service_name=~"s.*"}': "11,000 lines",
  traces: "9,900 root spans",
  alerts: "30 alerts firing",
  ...Object.fromEntries(
    ["slos", "targets", "explore", "usage", "activity", "storage", "cluster"].map((name) => [name, "Tidemark"]),
  ),
};

for (const [address, text] of Object.entries(PAGES))
  test(address, async (t) => {
    const page = await open(t, `${SERVER}/#${address}`);
    await page.getByText(text).first().waitFor();
    await loaded(page);
    await screenshot(page, "large " + address.replace(/\W/g, " ").slice(0, 16));
    assert.deepEqual(await page.locator(".problem").allTextContents(), []);
    await checkWidth(page, address);
    if (address === "overview") await row(page, /service-999.*silent/);
  });

test("all alerts of a rule are silenced through the querier", async (t) => {
  const page = await open(t, SERVER + "/#alerts");
  await page.getByRole("button", { name: "Silence all" }).click();
  await page.getByLabel("Reason").fill("known");
  await page.getByRole("button", { name: "Create silence" }).click();
  await page.getByText("30 silenced").waitFor();
});
