/* No page claims what it does not know, while its requests fail, hang and come back. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, loaded, row } from "./browser.mjs";
import {
  answer,
  API,
  ask,
  button,
  END,
  link,
  newTenant,
  ranged,
  requestCounter,
  saved,
  shows,
  span,
  utcText,
} from "./user.mjs";

const NODE = {
  zone: "",
  state: "active",
  alive: true,
  replicas: 1,
  leaders: 1,
  writes: "accepted",
  reportedMsAgo: 100,
};
const CLUSTER = {
  stable: true,
  reason: "",
  alarms: [],
  shards: [],
  processes: [],
  nodes: [{ ...NODE, id: 1, address: "one:1" }],
};
const SLO = {
  id: "a",
  service: "shop",
  name: "availability",
  labels: {},
  objective: 0.99,
  days: 30,
  alerts: [],
  budgetRemaining: 1,
  currentBurnRate: 0,
  periodCovered: 1,
};

/** Returns what a page shows in green, and its claims that there is nothing. */
const claimsOf = (page) =>
  page.evaluate(() => {
    const probe = document.body.appendChild(document.createElement("p"));
    probe.className = "verdict good";
    const green = getComputedStyle(probe).color;
    probe.remove();
    const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
    const claims = [];
    while (texts.nextNode()) {
      const { data, parentElement } = texts.currentNode;
      const isClaim =
        getComputedStyle(parentElement).color === green ||
        /^(No |None|There are no|The store is empty|0 (?!ms))|no requests/.test(data);
      if (isClaim && data.trim() && parentElement.checkVisibility({ visibilityProperty: true })) claims.push(data);
    }
    return claims;
  });

test("each page claims nothing while its requests hang or fail, and comes back by itself", async (t) => {
  const tenant = newTenant();
  const now = Math.floor(Date.now() / 1000);
  await tenant.write([
    ...requestCounter('job="shop",code="200"', 10, now),
    ...requestCounter('job="shop",code="200"', 10, END, "old_total"),
  ]);
  await tenant.push({ service_name: "shop" }, [[END - 1, "sold a hat"]]);
  await tenant.sendSpans({ "service.name": "shop" }, [span({ name: "sell" })]);
  const panels = [{ type: "stat", title: "Hats", targets: [{ expr: "vector(77)" }] }];
  await tenant.post("/api/v1/dashboards", { uid: "hats", title: "Hat sales", panels });
  /* Each page with a text that it shows only with an answer, and whether it asks again by itself. */
  const pages = [
    ["overview", /In the last 5 minutes: samples/, true],
    ["services", /1 service: 0 failing/],
    ["dashboards", "Hat sales"],
    ["dashboards?uid=hats", "77"],
    ["query?g0.expr=vector(78)&g0.tab=table", "78"],
    [ranged("logs", { query: '{service_name="shop"}' }), "sold a hat"],
    [ranged("traces"), "1 trace"],
    ["alerts", "There are no rules.", true],
    ["slos", /1 of 1 SLO on track/, true],
    ["explore", "old_total"],
    ["targets", "This tenant has no scrape jobs", true],
    ["usage", "Metrics with the most series"],
    ["activity", "Running queries", true],
    ["storage", /There are no blocks yet/, true],
    ["cluster", "All replicas are running and up to date.", true],
  ];
  let mode = "answer";
  const held = [];
  const prepare = async (page) => {
    await answer(page, "status/cluster", CLUSTER);
    await answer(page, "slos", { slos: [SLO] });
    await page.route(API, (route) =>
      mode === "hang" ? held.push(route) : mode === "fail" ? route.abort() : route.fallback(),
    );
  };
  const page = await tenant.visit(t, "query", { withClock: true, prepare, quiet: true });
  const failure = page.getByText("Tidemark is not responding").first();
  const failAll = async () => {
    mode = "fail";
    await Promise.all(held.splice(0).map((route) => route.abort().catch(() => {})));
    await failure.waitFor();
  };
  /** Runs the timers of the page. Its date returns to the present, so that the data stays recent however often this is needed. */
  const skipTime = async () => {
    await page.clock.fastForward(61000);
    await page.clock.setSystemTime(Date.now());
  };
  /** Lets time pass until a check holds. */
  const inTime = (check) => eventually(async () => (await skipTime(), check()));
  const checkNoClaims = (what) => eventually(async () => assert.deepEqual(await claimsOf(page), [], what));

  for (const [address, text, polls] of pages) {
    await loaded(page);
    mode = "hang";
    await page.evaluate((hash) => (location.hash = hash), address);
    await eventually(() => assert.ok(held.length > 0));
    await checkNoClaims(`${address} while it loads`);
    await failAll();
    await checkNoClaims(`${address} after a failure`);
    mode = "answer";
    await skipTime();
    await shows(page, text);
    await loaded(page);
    if (!polls) continue;

    mode = "hang";
    await inTime(async () => assert.ok((await page.getByText("has not answered for 10 s").count()) > 0, address));
    await inTime(async () => assert.deepEqual(await claimsOf(page), [], `${address} while it hangs`));
    await failAll();
    await checkNoClaims(`${address} with old data`);
    mode = "answer";
    await inTime(async () => assert.equal(await failure.count(), 0, address));
    await shows(page, text);
  }
});

test("a query that has failed or is running has no status and no exports of the one before", async (t) => {
  const page = await newTenant().visit(t, "query?g0.expr=vector(5)&g0.tab=table");
  await row(page, "5");
  await ask(page, "sum(orders_total");
  await page.getByRole("alert").waitFor();
  assert.equal(await button(page, "CSV").count(), 0);
  assert.equal(await page.getByText("1 series").count(), 0);

  await ask(page, "vector(6)");
  await row(page, "6");
  assert.match(await saved(page, "CSV"), /,6,/);
  await page.route(/v1\/query$/, () => {});
  await button(page, "Earlier").click();
  await shows(page, "Running …");
  assert.ok(await button(page, "CSV").isDisabled());
});

test("an ingester that has stopped has the real time of its last report, and accepts no writes", async (t) => {
  const cluster = {
    ...CLUSTER,
    stable: false,
    reason: "1 lagging replicas, 1 shards without a leader, 2 draining nodes",
    nodes: [{ ...NODE, id: 2, address: "two:1", alive: false, reportedMsAgo: 80000 }],
    processes: [{ roles: "ingester", address: "two:1", lastSeenMsAgo: 10000 }],
  };
  const page = await newTenant().visit(t, "cluster", { prepare: (tab) => answer(tab, "status/cluster", cluster) });
  await row(page, "unreachable");
  assert.equal(await page.getByText("accepted").count(), 0);
  for (const text of ["last seen 1m 20s ago", "1 lagging replica.", "1 shard without a leader.", "2 draining nodes."])
    await shows(page, text);
});

test("the blocks of unreachable shards are unknown", async (t) => {
  const blocks = { blocks: 0, bytes: 0, samples: 0, deletions: 0, unreachableShards: 2, tenantCount: 0, tenants: [] };
  const page = await newTenant().visit(t, "storage", { prepare: (tab) => answer(tab, "admin/blocks", blocks) });
  await shows(page, /2 shards are unreachable/);
  assert.equal(await page.getByText("There are no blocks yet").count(), 0);
});

test("services are unknown while queries of metrics fail", async (t) => {
  const tenant = newTenant();
  await tenant.push({ service_name: "shop" }, [[END - 1, "sold a hat"]]);
  const refuse = (route) => route.fulfill({ status: 422, json: { status: "error", error: "too many series" } });
  const page = await tenant.visit(t, ranged("services"), { prepare: (tab) => tab.route(/\/api\/v1\/query/, refuse) });
  await row(page, "shop");
  assert.deepEqual(await claimsOf(page), []);
  await shows(page, "1 service: 1 unknown");
});

const FIRING = { labels: { alertname: "Down" }, annotations: {}, state: "firing", activeAt: utcText(END), value: "1" };

test("the first page says that Alertmanager is down, also while an alert fires", async (t) => {
  const rule = { type: "alerting", name: "Down", query: "up", health: "ok", alerts: [FIRING] };
  const prepare = async (page) => {
    await answer(page, "rules", { groups: [{ name: "a", file: "a", rules: [rule] }] });
    await answer(page, "status/notifications", { rulers: 1, alertmanagers: 1, failing: 0, dropping: 0 });
  };
  const page = await newTenant().visit(t, "overview", { prepare, quiet: true });
  await link(page, "Down").waitFor();
  await loaded(page);
  await page.locator(".verdict.warn", { hasText: "may reach nobody" }).waitFor();
});

test("a silence is listed after the last rule has gone", async (t) => {
  const silence = { id: "1", matchers: [], startsAt: utcText(END), endsAt: utcText(END), comment: "maintenance" };
  const prepare = (page) => answer(page, "silences", { silences: [silence], alerts: [] });
  const page = await newTenant().visit(t, "alerts", { prepare });
  await row(page, "maintenance");
  await button(page, "End").waitFor();
});
