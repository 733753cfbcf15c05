/* A page offers only what its user may do. test_web.py starts GUARDED, whose users have their name as their token: root may do all, and
 * reader may read the tenants shop and bank. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkAddress, eventually, loaded, open, row } from "./browser.mjs";
import { answer, ask, button, END, link, newTenant, ranged, shows } from "./user.mjs";

const { GUARDED } = process.env;

const as = (user) => ({ extraHTTPHeaders: { Authorization: `Bearer ${user}` } });
const call = async (tenant, path, { headers, ...init } = {}) => {
  const response = await fetch(GUARDED + path, {
    ...init,
    headers: { Authorization: "Bearer root", "X-Scope-OrgID": tenant, ...headers },
  });
  assert.ok(response.ok, await response.text());
};

test("a reader sees who is logged in, chooses among their tenants, and is offered no change", async (t) => {
  await call("shop", "/api/v1/dashboards", { method: "POST", body: '{"uid":"hats","title":"Hats"}' });
  await call("bank", "/api/v1/dashboards", { method: "POST", body: '{"uid":"loans","title":"Loans"}' });
  const page = await open(t, GUARDED + "/#dashboards", as("reader"));
  const checkOffers = async () => {
    await loaded(page);
    assert.deepEqual(
      await button(page, /Upload|New dash|Edit|Delete|Add to dashboard|Create alert|Cancel/).allInnerTexts(),
      [],
    );
  };
  await page.getByRole("banner").getByText("reader").waitFor();
  await link(page, "Hats").waitFor();
  await checkOffers();
  await link(page, "Hats").click();
  await button(page, "Download").waitFor();
  await checkOffers();
  await link(page, "Query").click();
  await ask(page, "vector(1)");
  await button(page, "CSV").waitFor();
  await checkOffers();
  assert.equal(await link(page, "Cluster").count(), 0);

  const running = {
    id: "1",
    tenant: "shop",
    user: "root",
    endpoint: "/api/v1/query",
    query: "slow",
    state: "running",
    elapsedSeconds: 1,
    series: 0,
    samples: 0,
    memoryBytes: 0,
  };
  await answer(page, "status/active_queries", [running]);
  await link(page, "Activity").click();
  await row(page, "slow");
  await checkOffers();

  await link(page, "Dashboards").click();
  await button(page, "Settings (shop)").click();
  await shows(page, /with the tenants shop, bank/);
  await page.getByRole("combobox", { name: "Tenant" }).selectOption("bank");
  await page.keyboard.press("Escape");
  await link(page, "Loans").waitFor();

  /* The browser remembers the tenant of another user. */
  await page.evaluate(() => localStorage.setItem("tidemark.settings", '{"tenant":"foreign"}'));
  await page.reload();
  await link(page, "Hats").waitFor();
});

test("an administrator sees the queries of all tenants with their origin, and the built-in alerts", async (t) => {
  const headers = { Authorization: "Bearer reader", "X-Dashboard-Uid": "checkout", "X-Panel-Id": "12" };
  await call("bank", "/api/v1/query_range?query=vector(4711)&start=1700000000&end=1700003600&step=60", { headers });
  const page = await open(t, GUARDED + "/#activity", { ...as("root"), timezoneId: "UTC" });
  await row(
    page,
    /vector\(4711\).*reader from 127.0.0.1 in bank.*dashboard checkout panel 12.*1h to 2023-11-14 23:13:20/,
  );

  const running = {
    id: "7",
    tenant: "bank",
    user: "reader",
    endpoint: "/api/v1/query",
    query: "slow",
    state: "running",
    elapsedSeconds: 1,
    series: 0,
    samples: 0,
    memoryBytes: 0,
  };
  await page.route(/active_queries\?all_tenants=true/, (route) =>
    route.fulfill({ json: { status: "success", data: [running] } }),
  );
  const [request] = await Promise.all([page.waitForRequest(/active_queries\/7/), button(page, "Cancel slow").click()]);
  assert.equal(request.headers()["x-scope-orgid"], "bank");

  const alert = { labels: { alertname: "TidemarkDiskFull" }, annotations: { summary: "No room" }, state: "firing" };
  await page.route(/v1\/alerts$/, (route) =>
    route.request().headers()["x-scope-orgid"] === "_tidemark"
      ? route.fulfill({ json: { status: "success", data: { alerts: [alert] } } })
      : route.fallback(),
  );
  await link(page, "Overview").click();
  await row(page, "No room");
  await link(page, "TidemarkDiskFull").click();
  await button(page, "Settings (_tidemark)").waitFor();
});

test("a query in LogQL keeps its language, as a rule and among the top queries", async (t) => {
  const tenant = newTenant();
  const query = 'absent_over_time({job="x"}[5m])';
  const page = await tenant.visit(t, ranged("logs", { query }), { quiet: true });
  await button(page, "Create alert").click();
  await page.getByLabel("Name").pressSequentially("Silent");
  await button(page, "Create rule").click();
  page.on("dialog", (dialog) => dialog.accept());
  await button(page, "Delete").click();
  await eventually(async () => assert.equal((await tenant.call("/loki/api/v1/rules/web/Silent")).status, 404));

  const top = {
    tenant: tenant.name,
    endpoint: "/loki/api/v1/query_range",
    query,
    count: 1,
    totalSeconds: 1,
    maxSeconds: 1,
    samples: 0,
    last: END,
  };
  await answer(page, "status/top_queries", [top]);
  await link(page, "Activity").click();
  await link(page, query).click();
  await checkAddress(page, /#logs\?query=absent/);
});
