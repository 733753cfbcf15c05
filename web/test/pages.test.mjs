/* Uses the pages in a real browser as a person would. test_web.py starts the servers and sets their addresses: ALONE is an empty process,
 * CLUSTER a cluster with a DISTRIBUTOR, RULER has an alert that always fires, and SCRAPER one target that is down and one that is dropped. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import {
  addWarnings,
  checkAccess,
  checkAddress,
  checkHarmless,
  checkWidth,
  complete,
  eventually,
  HOSTILE,
  open,
  PHONE,
  row,
  screenshot,
  write,
} from "./browser.mjs";

const { ALONE, CLUSTER, DISTRIBUTOR, RULER, SCRAPER } = process.env;

/** Waits until the editor has replaced the plain field, which has no completion. */
async function loadedEditor(page) {
  await page.locator(".cm-content").first().waitFor();
  return page.getByLabel("Query 1 in PromQL");
}

async function firstMinutes(t, base) {
  const page = await open(t, base + "/");
  await page.getByText("The store is empty").waitFor();
  if (base === ALONE) await checkAccess(page, "empty store");

  /* The user copies the command into a terminal, and the page finds the new metric. */
  execFileSync("sh", ["-c", await page.getByLabel("Command for a terminal", { exact: true }).innerText()], {
    stdio: "ignore",
  });
  await page.getByText("In the last 5 minutes: samples.").waitFor();
  await page.getByRole("link", { name: "Draw a first graph" }).click();
  await page.getByRole("link", { name: "my_first_metric" }).click();
  await row(page, "42");
  await checkAddress(page, /g0\.end_input=\d{4}-\d\d-\d\d\+/);
  if (base === ALONE) await checkAccess(page, "graph");

  /* Completion finds the metric and its label. Enter accepts what is chosen, and else runs the query. */
  const editor = await loadedEditor(page);
  await editor.press("Control+a");
  await editor.pressSequentially("sum by (fr");
  await page.getByRole("option", { name: "from" }).waitFor();
  await editor.press("Escape");
  await editor.press("Control+a");
  await editor.pressSequentially("my_fir");
  await complete(page, "my_first_metric");
  await editor.pressSequentially(" * 2");
  await editor.press("Escape");
  await editor.press("Enter");
  await row(page, "84");
  await page.getByRole("button", { name: "Table" }).click();
  await page.getByRole("columnheader", { name: "from" }).waitFor();
}

test("a new user sees a graph of their own samples", (t) => firstMinutes(t, ALONE));
test("and in a cluster, too", (t) => firstMinutes(t, CLUSTER));

test("the links of all pages are there before the application is", async (t) => {
  const page = await open(t, "about:blank");
  await page.route("**/assets/main-*.js", () => {}); /* It never comes. */
  await page.goto(ALONE + "/", { waitUntil: "commit" });
  await page.getByRole("navigation").getByRole("link", { name: "Cluster" }).waitFor();
});

test("the editor knows the bitwise operators and names with dots", async (t) => {
  /* The mark of the last operand shows that the linter has run. */
  const query = "http.requests bitand 6 bitor 1 bitxor rate(up)";
  const page = await open(t, `${ALONE}/#query?g0.expr=${encodeURIComponent(query)}`);
  const marks = page.locator(".cm-lintRange-error");
  await marks.first().waitFor();
  assert.equal((await marks.allInnerTexts()).join(""), "up");
});

test("a slow browser marks no mistake in a good query, and completes it", async (t) => {
  const page = await open(t, "about:blank");
  /* Each look at the clock takes some milliseconds, so the editor parses the text in pieces. */
  await page.addInitScript(() => {
    const { now } = Date;
    let late = 0;
    Date.now = () => now() + (late += 5);
  });
  await page.goto(
    `${ALONE}/#query?g0.expr=${encodeURIComponent("sum by (le) (rate(http_request_duration_seconds_bucket[5m]))")}`,
  );
  await page.locator(".cm-line span", { hasText: /^5m$/ }).waitFor(); /* The last piece has its colours. */
  await page.locator(".cm-lintRange-error").first().waitFor({ state: "detached" });

  await page.evaluate(() => {
    /* Now a key leaves no time to parse even one piece. */
    const { now } = Date;
    let late = 0;
    Date.now = () => now() + (late += 20);
  });
  const editor = await loadedEditor(page);
  await editor.press("Control+a");
  await editor.pressSequentially("sum by (fr");
  await page.getByRole("option", { name: "from" }).waitFor();
});

test("a tenant sees only its own samples", async (t) => {
  await write(ALONE, "of_nobody 1\n");
  const page = await open(t, ALONE + "/#query");
  await page.getByRole("link", { name: "of_nobody" }).waitFor();
  await page.getByRole("button", { name: "Settings" }).click();
  await page.getByLabel("Tenant").fill("team-a");
  await page.getByRole("button", { name: "Close" }).click();
  await page.getByText("The store is empty").waitFor();
  execFileSync("sh", ["-c", await page.getByLabel("Command for a terminal", { exact: true }).innerText()], {
    stdio: "ignore",
  });
  await page.getByRole("link", { name: "my_first_metric" }).waitFor();
});

test("the link of an alert shows its graph, and stays at its moment", async (t) => {
  await write(ALONE, 'alerting{job="a"} 7\n');
  const page = await open(t, ALONE + "/graph?g0.expr=alerting+%3E+5&g0.tab=1");
  await row(page, "7");
  await page.getByRole("img", { name: /^Graph of 1 series/ }).waitFor();
  for (const [kind, text] of [
    ["CSV", /^time,__name__,job,value.*\n\d[\d.]*,alerting,a,7,,$/m],
    ["JSON", /"job": "a"/],
  ]) {
    const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: kind }).click()]);
    assert.match(await readFile(await file.path(), "utf8"), text);
  }
  const link = page.url();
  const other = await open(t, link, { timezoneId: "Asia/Tokyo" });
  await row(other, "7");
  assert.equal(other.url(), link);
  assert.equal(await other.getByRole("button", { name: "Now" }).getAttribute("aria-pressed"), "false");
});

test("an error of the server is marked in the query", async (t) => {
  const page = await open(t, ALONE + "/#query?g0.expr=sum(up");
  await page.getByText("unclosed left parenthesis").waitFor();
  await page.locator(".cm-lintRange-error", { hasText: "p" }).waitFor();
});

test("a process that answers no queries says so", async (t) => {
  const page = await open(t, DISTRIBUTOR + "/");
  await page.getByText("This process does not answer queries").waitFor();
  await page.getByRole("link", { name: "The cluster page" }).click();
  await page.getByText("All replicas are running").waitFor();
});

test("whatever is typed quickly stays as it is", async (t) => {
  const page = await open(t, ALONE + "/#query");
  const editor = page.getByLabel("Query 1 in PromQL");
  const text = "sum by (job, instance) (rate(some_requests_total[5m] offset 1d))";
  await editor.press("Control+a");
  await page.keyboard.insertText(text.slice(0, 30));
  await page.keyboard.type("x".repeat(40));
  for (let n = 0; n < 40; n++) await page.keyboard.press("Backspace");
  await page.keyboard.insertText(text.slice(30));
  assert.equal(await (await loadedEditor(page)).innerText(), text);
});

test("the editor takes over what was typed before it was loaded, and where", async (t) => {
  const page = await open(t, "about:blank");
  let deliver;
  const asked = new Promise((resolve) => (deliver = resolve));
  await page.route("**/editor-*.js", (route) => deliver(() => route.continue()));
  await page.goto(ALONE + "/#query");
  const load = await asked;
  await page.keyboard.type("sum(up)");
  await page.keyboard.press("ArrowLeft");
  await load();
  const editor = await loadedEditor(page);
  await page.keyboard.type("time");
  assert.equal(await editor.innerText(), "sum(uptime)");
});

test("the parts of a query are listed with what they took", async (t) => {
  let page;
  for (const [base, writer, places] of [
    [ALONE, ALONE, 0],
    [CLUSTER, DISTRIBUTOR, 4],
  ]) {
    await write(writer, 'parts{part="a"} 1\nparts{part="b"} 2\n');
    const address = base + "/#query?g0.expr=sum(parts)+%2F+count(parts)&g0.tab=explain";
    if (page) await page.goto(address);
    else page = await open(t, address);
    await page.getByText(/^The graph reads at most 4 samples \(64 B\) of 4 series, for [\d,]+ steps?\.$/).waitFor();
    await page.locator(".tree .cost").nth(4).waitFor();
    assert.deepEqual(await page.locator(".tree code").allInnerTexts(), [
      "… / …",
      "sum(…)",
      "parts",
      "count(…)",
      "parts",
    ]);
    const costs = await page.locator(".tree .cost").allInnerTexts();
    assert.deepEqual(
      costs.map((text) => text.replace(/ in [\d.e-]+ ms$/, "")),
      ["1 series", "1 series", "2 series from 2 samples", "1 series", "2 series from 2 samples"],
    );
    await page.getByText("part: 2").first().waitFor();
    assert.equal(await page.getByText("on the ingesters").count(), places);
    assert.match(await page.locator(".operators pre").textContent(), /^split .*\n +join \/\n.* aggregate sum\n/s);
  }
});

test("from a metric to its graph, by its labels", async (t) => {
  await write(
    ALONE,
    '# HELP explored_total Things that were explored.\n# TYPE explored_total counter\nexplored_total{host="a",disk="x"} 1\nexplored_total{host="b",disk="x"} 2\n',
  );
  const page = await open(t, ALONE + "/#explore");
  await page.getByLabel("Search metrics").fill("things explored");
  await page.getByRole("link", { name: "explored_total" }).click();
  await page.getByText("2 series in the last hour").waitFor();
  await page.getByRole("link", { name: "sum by (host) (rate(explored_total[5m]))" }).waitFor();
  await page.getByRole("button", { name: "b 1" }).click();
  await page.getByText("1 series in the last hour").waitFor();
  await page.getByRole("link", { name: 'sum(rate(explored_total{host="b"}[5m]))' }).click();
  await checkAddress(page, /#query/);
});

test("the store's largest metrics can be dropped and deleted", async (t) => {
  await write(ALONE, Array.from({ length: 50 }, (_, n) => `too_many{n="${n}"} 1\n`).join(""));
  const page = await open(t, ALONE + "/#usage");
  await page.getByRole("button", { name: "Reduce too_many" }).first().click();
  assert.match(await page.getByLabel("Rule that drops the series", { exact: true }).innerText(), /regex: "too_many"/);
  execFileSync("sh", ["-c", await page.getByLabel("Command that deletes the samples", { exact: true }).innerText()], {
    stdio: "ignore",
  });
  const { data } = await (await fetch(ALONE + "/api/v1/query?query=too_many")).json();
  assert.deepEqual(data.result, []);
});

test("the Usage page shows a part of the series, and metrics that nobody asks for", async (t) => {
  await write(ALONE, 'unasked{piece="a"} 1\nunasked{piece="b"} 1\nasked{piece="a"} 1\n');
  const page = await open(t, ALONE + "/#usage");
  await page.getByRole("region", { name: "Unused metrics" }).locator("tr", { hasText: "unasked" }).waitFor();
  await checkAccess(page, "usage");
  await page.getByLabel("Series", { exact: true }).fill('{piece="a"}');
  await page.getByRole("button", { name: "Show", exact: true }).click();
  await page.getByText("2 series had samples").waitFor();
  await page.getByRole("region", { name: "Labels with the most values" }).getByRole("link", { name: "piece" }).click();
  await page.getByRole("region", { name: "Values", exact: true }).locator("tr", { hasText: "100.0 %" }).waitFor();
  await checkAccess(page, "a part of the series");
  await page.getByLabel("Series", { exact: true }).fill("{");
  await page.getByRole("button", { name: "Show", exact: true }).click();
  await page.getByText("Enter one selector").waitFor();
});

test("an unknown page leads to the first one", async (t) => {
  const page = await open(t, ALONE + "/#constructor");
  await page.getByRole("link", { name: "Incoming data" }).waitFor();
});

test("alerts lead to the graph of their rule", async (t) => {
  const page = await open(t, RULER + "/#alerts");
  await page.getByText("The value is 3").waitFor();
  await page.getByText("1 alert firing").waitFor();
  await checkAccess(page, "alerts");
  await page.getByRole("button", { name: "Recording" }).click();
  await page.getByText("pages:one").click();
  await page.getByRole("img", { name: /^Graph of 1 series/ }).waitFor();
  await page.getByRole("link", { name: "Graph" }).click();
  await page.getByRole("img", { name: /^Graph of 1 series/ }).waitFor();
  await checkAddress(page, /vector%283%29/);
});

test("an alert leads from the first page to its history, and is silenced at Alertmanager", async (t) => {
  const states = async () =>
    (await (await fetch(process.env.ALERTMANAGER + "/api/v2/alerts")).json()).map(({ status }) => status.state);
  await eventually(async () => assert.deepEqual(await states(), ["active"]));
  const page = await open(t, RULER + "/");
  const click = (name) => page.getByRole("button", { name, exact: true }).click();
  await page.getByText("Alerts go to 1 Alertmanager").waitFor();
  await page.getByRole("link", { name: "Always" }).click();
  await addWarnings(t, page, /\/api\/v1\/query_range/);
  await click("History");
  await page.getByText("Fired 1 time in the last 1d").waitFor();
  await page.getByText("resolution of 1h").waitFor();
  await click("Close");
  await click("Silence");
  await page.getByText("Matches 1 alert ").waitFor();
  await page.getByLabel("Reason").fill(HOSTILE);
  await click("Create silence");
  await page.getByText("1 silenced").waitFor();
  await row(page, HOSTILE);
  await screenshot(page, "silenced");
  assert.deepEqual(await states(), ["suppressed"]);
  await click("End");
  await page.getByText("1 silenced").waitFor({ state: "detached" });
  assert.deepEqual(await states(), ["active"]);
});

test("a rule is made from a query, after a preview of when it would have fired", async (t) => {
  const minutes = [..."0999999999900099900"];
  const start = Date.now() - 1800000;
  await write(RULER, minutes.map((value, n) => `queue ${value} ${start + 60000 * n}\n`).join(""));
  const page = await open(t, RULER + "/#query?g0.expr=queue");
  await page.getByRole("button", { name: "Create alert" }).click();
  await page.getByText("Would have fired 1 time").waitFor();
  await page.getByLabel("For at least").fill("2m");
  await page.getByLabel("Threshold").fill("8");
  await page.getByText("Would have fired 2 times").waitFor();
  await page.getByLabel("Name").fill("LongQueue");
  await screenshot(page, "new rule");
  await page.getByRole("button", { name: "Create rule" }).click();
  await page.locator(".rule", { hasText: "LongQueue (queue) > 8" }).waitFor();
  const stored = () => fetch(RULER + "/config/v1/rules/web/LongQueue");
  assert.match(await (await stored()).text(), /2m/);
  page.on("dialog", (dialog) => dialog.accept());
  await page.getByRole("button", { name: "Delete" }).click();
  await eventually(async () => assert.equal((await stored()).status, 404));
});

test("objectives show how much of their budget is left", async (t) => {
  const labels = '{sloth_id="shop-a",sloth_service="shop",sloth_slo="a"}';
  const values = {
    "slo:objective:ratio": 0.999,
    "slo:time_period:days": 30,
    "slo:period_error_budget_remaining:ratio": 0.5,
    "slo:current_burn_rate:ratio": 2,
  };
  await write(
    ALONE,
    Object.entries(values)
      .map(([name, value]) => `${name}${labels} ${value}\n`)
      .join(""),
  );
  const page = await open(t, ALONE + "/#slos");
  await row(page, "99.9 % in 30 days");
  await row(page, "50 %");
  await row(page, "burning too fast");
  await page.getByRole("button", { name: "shop a" }).click();
  await page
    .getByRole("img", { name: /^Graph of 1 series/ })
    .nth(1)
    .waitFor();
});

test("queries and senders are listed while they are there", async (t) => {
  const refused = await fetch(ALONE + "/api/v1/import/prometheus", { method: "POST", body: "no sample\n" });
  assert.equal(refused.status, 400);
  await fetch(ALONE + "/api/v1/query?query=vector(12345)");
  const page = await open(t, ALONE + "/#activity");
  await page.getByRole("region", { name: "Top queries by duration" }).getByRole("button", { name: "last" }).click();
  await row(page, "vector(12345)");
  await row(page, "400 ");
  await page
    .getByRole("region", { name: "Tenant limits" })
    .locator("tr", { hasText: "max_global_series_per_user" })
    .waitFor();
  await checkAccess(page, "activity");
});

test("a long endpoint, user agent or error leaves the other columns in view", async (t) => {
  const long = "long".repeat(40);
  await fetch(`${ALONE}/api/v1/label/${long}/values`);
  await fetch(ALONE + "/api/v1/import/prometheus", { method: "POST", headers: { "User-Agent": long }, body: long });
  const page = await open(t, ALONE + "/#activity");
  for (const name of ["Top queries by duration", "Senders"]) {
    const table = page.getByRole("region", { name });
    await table.getByRole("button", { name: "last" }).click();
    await table.getByText("long".repeat(10)).first().waitFor();
  }
  await checkWidth(page, "activity");
});

test("targets say why they are down or dropped", async (t) => {
  const page = await open(t, SCRAPER + "/#targets");
  await row(page, "Failed to connect");
  await checkAccess(page, "targets");
  await page.getByRole("button", { name: "Dropped (1)" }).click();
  await page.locator("tr", { hasText: "127.0.0.1:2" }).getByRole("button", { name: "Show rules" }).click();
  await row(page, /1\. replace.*port="2"/);
  await row(page, /2\. keep.*"2".*drops the target/);
  await checkAccess(page, "relabeling");
});

test("refused samples of a target that is up are shown, and so are rejected resources", async (t) => {
  const page = await open(t, "about:blank");
  const objects = ["accepted", "rejected"].map((state) => ({
    kind: "PodMonitor",
    namespace: "shop",
    name: state,
    state,
    reason: "no such port",
  }));
  await page.route("**/operator/objects", (route) =>
    route.fulfill({ json: { status: "success", data: { kinds: [], objects } } }),
  );
  const json = await (await fetch(SCRAPER + "/api/v1/targets?state=active")).json();
  Object.assign(json.data.activeTargets[0], { health: "up", lastError: "series limit exceeded" });
  await page.route("**/targets?*", (route) => route.fulfill({ json }));
  await page.goto(SCRAPER + "/#targets");
  await row(page, /up, loses samples.*series limit exceeded/);
  await row(page, /shop\/rejected.*no such port/);
  assert.equal(await page.getByText("shop/accepted").count(), 0);
});

test("a cluster shows who writes to another process", async (t) => {
  await write(DISTRIBUTOR, "through_another_process 1\n");
  const page = await open(t, CLUSTER + "/#activity");
  await page
    .getByRole("region", { name: "Senders" })
    .locator("tr", { hasText: /node|undici/ })
    .waitFor(); /* All others wrote with curl. */
});

test("the largest tenants are listed, and lead to their data", async (t) => {
  const query = RULER + "/api/v1/query?query=" + encodeURIComponent('tide_ingester_tenant_series{tenant="_tidemark"}');
  const isThere = async () =>
    (await (await fetch(query, { headers: { "X-Scope-OrgID": "_tidemark" } })).json()).data.result.length > 0;
  while (!(await isThere())) await new Promise((done) => setTimeout(done, 100));
  const page = await open(t, RULER + "/#usage");
  await page.getByRole("region", { name: "Tenants" }).getByRole("button", { name: "_tidemark" }).click();
  await page.getByRole("button", { name: "Settings (_tidemark)" }).waitFor();
});

test("own metrics have a history", async (t) => {
  const page = await open(t, RULER + "/#storage");
  await page
    .getByRole("img", { name: /^Graph of 1 series/ })
    .nth(1)
    .waitFor();
  await checkAccess(page, "storage");
});

test("labels, names and errors are shown as text", async (t) => {
  await write(ALONE, `hostile{a=${JSON.stringify(HOSTILE)}} 1\n`);
  const page = await open(t, ALONE + "/#query?g0.expr=hostile&g0.tab=graph");
  await row(page, HOSTILE);
  await checkHarmless(page);
  await page.goto(ALONE + "/#query?g0.expr=hostile&g0.tab=table");
  await page.getByRole("region", { name: "Result" }).getByText(HOSTILE).waitFor();
  await checkHarmless(page);
  await page.goto(`${ALONE}/#query?g0.expr=${encodeURIComponent(`hostile{a="${HOSTILE}`)}`);
  await page.getByRole("alert").waitFor();
  await checkHarmless(page);
});

test("each page fits a small screen, and is accessible in the dark", async (t) => {
  await write(CLUSTER, `hostile{a=${JSON.stringify(HOSTILE)}} 1\n`);
  const page = await open(t, CLUSTER + "/#query?g0.expr=hostile", { ...PHONE, colorScheme: "dark" });
  const more = page.getByRole("button", { name: "More", exact: true });
  await more.click();
  for (const name of await page.getByRole("navigation").getByRole("link").allInnerTexts()) {
    if ((await more.getAttribute("aria-expanded")) === "false") await more.click();
    await page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
    await page.locator("main > h1", { hasText: name }).waitFor({ state: "attached" });
    await checkAccess(page, name);
    await checkWidth(page, name);
  }
});
