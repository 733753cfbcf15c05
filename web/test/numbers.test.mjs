/* Numbers have the right unit and enough digits, and the counts, lists, files and commands of a page agree. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkAddress, eventually, loaded, row } from "./browser.mjs";
import {
  answer,
  ask,
  button,
  checkLines,
  END,
  link,
  newTenant,
  ranged,
  requestCounter,
  saved,
  shows,
  span,
  type,
} from "./user.mjs";

const SHOP = { service_name: "shop" };
const ALL = { query: '{service_name="shop"}' };
const times = (count, make) => Array.from({ length: count }, (_, n) => make(n));
const checkValues = (page, expected) =>
  eventually(async () => assert.deepEqual(await page.locator("tbody td.number").allInnerTexts(), expected));

test("a table has a unit only where the query keeps it, and the digits that tell its values apart", async (t) => {
  const tenant = newTenant();
  const now = Math.floor(Date.now() / 1000) - 5;
  const samples = [
    'x_seconds_bucket{le="1"} 100000',
    'x_bytes_bucket{le="1"} 5000',
    "x_bytes 2048",
    "up 1",
    'n{a="1"} 10001',
    'n{a="2"} 10004',
    'n{a="3"} 999999',
    'y_bytes{a="1"} 1000001',
    'y_bytes{a="2"} 1000002',
  ];
  await tenant.write(samples.map((sample) => `${sample} ${now * 1000}`));
  const page = await tenant.visit(t, "query?g0.expr=x_bytes&g0.tab=table");
  await checkValues(page, ["2 KiB"]);
  for (const [query, ...values] of [
    ["x_seconds_bucket", "100000"],
    ["x_bytes_bucket", "5000"],
    ["timestamp(x_bytes)", String(now)],
    ["up and x_bytes", "1"],
    ["n", "999999", "10004", "10001"],
    ["y_bytes", "976.564 KiB", "976.563 KiB"],
  ]) {
    await ask(page, query);
    await checkValues(page, values);
  }
});

test("the chosen lines of a graph are in its link, and not in the next query", async (t) => {
  const tenant = newTenant();
  await tenant.write(
    ['a{n="one"} 1', 'a{n="two"} 2', 'b{n="three"} 3'].map((sample) => `${sample} ${Date.now() - 60000}`),
  );
  const page = await tenant.visit(t, "query?g0.expr=a");
  const checkShown = (names) =>
    eventually(async () => assert.deepEqual(await page.locator('.series[aria-pressed="true"]').allInnerTexts(), names));
  await button(page, "one").click();
  await page.reload();
  await checkShown(["one"]);
  await ask(page, 'b or a{n="two"}');
  await checkShown(["b  three", "a  two"]);
});

test("names and strings stay text in a CSV file, and its columns differ", async (t) => {
  const tenant = newTenant();
  const page = await tenant.visit(t, "query?g0.expr=1&g0.tab=table");
  await ask(page, 'count_values("=6*7", count_values("time", vector(1))) or count_values("value", vector(1))');
  await shows(page, /^2 series/);
  assert.match(await saved(page, "CSV"), /^time,'=6\*7,label_value,value,count,sum\n/);
  await ask(page, '"=6*7"');
  await shows(page, /^string/);
  assert.match(await saved(page, "CSV"), /,'=6\*7\n$/);
});

test("the graphs of a service end where span metrics are complete, and it has only its own traces", async (t) => {
  const tenant = newTenant();
  const now = Math.floor(Date.now() / 1000);
  const calls = (more) =>
    requestCounter(
      `service="shop",span_kind="SPAN_KIND_SERVER",${more}`,
      10,
      now - 20,
      "traces_spanmetrics_calls_total",
    );
  await tenant.write([
    ...calls('status_code="STATUS_CODE_UNSET"'),
    ...calls('status_code="STATUS_CODE_ERROR",deployment_environment_name="staging"'),
  ]);
  await tenant.sendSpans({ "service.name": "shop" }, [span({ trace: 1, name: "own" })]);
  await tenant.sendSpans({ "service.name": "shop", "deployment.environment.name": "staging" }, [
    span({ trace: 2, name: "staged", failed: true }),
  ]);
  const ends = [];
  const prepare = (tab) =>
    tab.on(
      "request",
      (request) =>
        request.url().endsWith("/api/v1/query_range") &&
        !request.url().includes("loki") &&
        ends.push(Date.now() / 1000 - Number(request.postDataJSON().end)),
    );
  const page = await tenant.visit(t, "services?service=shop&range=30m", { prepare });
  await row(page, /shop own/);
  await page.getByLabel("Graph of the rate").waitFor();
  assert.equal(await page.getByText("staged").count(), 0);
  assert.ok(ends.length > 0 && ends.every((age) => age >= 15), `the graphs end ${ends} s ago`);
});

test("the context of a line marks that line among those of its stream", async (t) => {
  const tenant = newTenant();
  await tenant.push(
    SHOP,
    times(120, (n) => [END - 100 + Math.floor(n / 40), `line ${n + 1}.`]),
  );
  await tenant.push({ ...SHOP, pod: "other" }, [[END - 99, "of another stream"]]);
  const page = await tenant.visit(t, ranged("logs", { query: '{service_name="shop"} |= "line 75."' }));
  await page.locator(".log-text").click();
  await link(page, "Show context").click();
  const dialog = page.getByRole("dialog");
  await checkLines(
    dialog,
    times(90, (n) => `line ${n + 16}.`),
  );
  assert.deepEqual(await dialog.locator("[aria-current] .log-text").allInnerTexts(), ["line 75."]);
});

test("the fields of Live count the lines that have arrived", async (t) => {
  const tenant = newTenant();
  const push = (count, age) =>
    tenant.push(
      SHOP,
      times(count, (n) => [Date.now() / 1000 - age, `kind=sale n=${age}${n}`]),
    );
  await push(2, 60);
  const page = await tenant.visit(t, "logs?" + new URLSearchParams(ALL));
  await button(page, "Live").click();
  await shows(page, "Following new lines");
  await push(10, -2);
  await shows(page, /n=-29/);
  await page.locator(".log-fields summary", { hasText: /^kind/ }).click();
  await page.getByLabel("Top values of kind").getByText("12", { exact: true }).waitFor();
});

test("a pattern leads to the lines that it has counted", async (t) => {
  const tenant = newTenant();
  await tenant.push(
    SHOP,
    times(12, (n) => [END - 100 + n, n < 9 ? `done msg="item${n}" in ${n}ms` : `done msg="cache miss" in ${n}ms`]),
  );
  const page = await tenant.visit(t, ranged("logs", { ...ALL, view: "patterns" }));
  await link(page, "Exclude").first().click();
  await shows(page, "3 lines");
  await page.goBack();
  await link(page, 'done msg="<_>" in <_>').click();
  await shows(page, "9 lines");
});

test("the count and the list agree at the edges of a range", async (t) => {
  const tenant = newTenant();
  await tenant.push(SHOP, [
    [END - 602, "before"],
    [END - 601, "at the start"],
    [END - 600.5, "within"],
    [END - 1, "late"],
    [END, "at the end"],
  ]);
  const page = await tenant.visit(t, ranged("logs", { ...ALL, range: "601s" }));
  await checkLines(page, ["at the end", "late", "within"]);
  await shows(page, "3 lines");
});

test("a download has all of 7,000 lines with one timestamp", async (t) => {
  const tenant = newTenant();
  const lines = ["earlier", ...times(7000, (n) => `line ${n}`), "later"];
  await tenant.push(
    SHOP,
    lines.map((line, n) => [END - 100 + (n === 0 ? -1 : n > 7000 ? 1 : 0), line]),
  );
  const page = await tenant.visit(t, ranged("logs", { ...ALL, view: "patterns" }));
  const file = await saved(page, "Download text");
  assert.deepEqual(
    file
      .trimEnd()
      .split("\n")
      .map((line) => line.replace(/^\S+ /, "")),
    lines.reverse(),
  );
});

test("a search that has found exactly its limit does not claim to be cut", async (t) => {
  const tenant = newTenant();
  await tenant.sendSpans(
    { "service.name": "shop" },
    times(20, (n) => span({ trace: n + 1 })),
  );
  const page = await tenant.visit(t, ranged("traces", { limit: 20 }));
  await shows(page, "20 traces");
  await tenant.sendSpans({ "service.name": "shop" }, [span({ trace: 21 })]);
  await button(page, "Run").click();
  await shows(page, "The newest 20 traces");
});

test("Reduce offers only what touches the series that the page has counted", async (t) => {
  const tenant = newTenant();
  await tenant.write(
    [...times(25, (n) => `x{team="${n < 20 ? "a" : "b"}",n="${n}"} 1`), "job:x:sum 25"].map(
      (sample) => `${sample} ${Date.now() - 5000}`,
    ),
  );
  const rules = { groups: [{ rules: [{ name: "job:x:sum" }] }] };
  const page = await tenant.visit(t, "usage", { prepare: (tab) => answer(tab, "rules", rules) });
  const filter = async (text) => {
    await type(page.getByLabel("Series", { exact: true }), text);
    await page.keyboard.press("Enter");
    await checkAddress(page, new RegExp(`match=${text.slice(0, 1)}`));
    await loaded(page);
  };
  await button(page, "Reduce job:x:sum").first().click();
  await shows(page, /A recording rule writes/);
  assert.equal(await page.getByText(/This saves|write_relabel_configs/).count(), 0);
  await button(page, "Close").click();

  await filter('x unless x{team="a"}');
  await shows(page, /Enter one selector/);
  assert.equal(await button(page, /^Reduce/).count(), 0);
  await filter('x{team="b"}');
  await button(page, "Reduce x").first().click();
  await shows(page, /This deletes all samples of 5 series/);
  await page.getByLabel("The file has already").first().selectOption("write_relabel_configs");
  assert.match(
    await page.getByLabel("Rule that drops the series", { exact: true }).textContent(),
    /^ {8}- source_labels/,
  );
});
