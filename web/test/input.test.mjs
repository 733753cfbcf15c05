/* Searches and forms do what was typed into them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkAddress, eventually, loaded, PHONE, row } from "./browser.mjs";
import {
  answer,
  ask,
  button,
  checkLines,
  END,
  link,
  newTenant,
  ranged,
  search,
  seeded,
  shows,
  span,
  type,
} from "./user.mjs";

const PIECES = 24;
const STORED = [
  "GET /carts/{id} took 3ms",
  '{"status":500,"user":"ann","app":"inner"}',
  "cannot connect to localhost:5432",
  "at a.B.run(B.java:42)",
  "ERROR:root:database is gone",
  String.raw`cannot open C:\temp\file.txt`,
  'level=fatal msg="say \\"a|b\\" (twice)?" cost=$5 re=^[a-z]+`x`* vector(1) # Größe 日本',
  "\x1b[1;31mERROR\x1b[0m: no [\x1b[36mdisk\x1b[0m] left",
];
const visible = (line) => line.replaceAll(new RegExp(`${"\x1b"}\\[[\\d;]*m`, "g"), "");

async function openLogs(t) {
  const tenant = newTenant();
  await tenant.push(
    { service_name: "shop", app: "outer" },
    STORED.map((line, n) => [END - 100 - n, line]),
  );
  const page = await tenant.visit(t, ranged("logs"));
  await loaded(page);
  return page;
}

test("a search finds texts with braces and colons, fields and levels, and takes a further word", async (t) => {
  const page = await openLogs(t);
  for (const [text, ...found] of [
    ['"GET /carts/{id}"', 0],
    ['{"status":500', 1],
    ["localhost:5432", 2],
    ["user:*", 1],
    ["B.java:42", 3],
    ["nosuchfield:*"],
    ["ERROR:root:database", 4],
    [String.raw`C:\temp\file.txt`, 5],
    ["app:inner", 1],
    ["level:crit", 6],
    ["level:error disk", 7],
    ["cannot", 2, 5],
  ]) {
    await search(page, text);
    await checkLines(
      page,
      found.map((n) => visible(STORED[n])),
    );
  }
  await page.keyboard.type(" open");
  await page.keyboard.press("Enter");
  await checkLines(page, [STORED[5]]);

  /* The user chooses the language, and a search that has run is translated. */
  await button(page, "LogQL").click();
  await checkAddress(page, /query=.*cannot.*open/);
  await button(page, "Search").click();
  await search(page, '{app="outer"} |= "took"');
  await link(page, "Run this text as LogQL").click();
  await checkLines(page, [STORED[0]]);
});

test("any piece of a line, pasted into the search, finds that line", async (t) => {
  const page = await openLogs(t);
  const random = seeded(2);
  for (let n = 0; n < PIECES; n++) {
    const line = visible(STORED[n % STORED.length]);
    const from = random(line.length - 3);
    const piece = line.slice(from, from + 3 + random(line.length - from)).trim();
    await page.locator(".editor").click();
    await page.keyboard.press("Control+a");
    await page.keyboard.insertText(piece);
    await Promise.all([page.waitForResponse(/query_range/), page.keyboard.press("Enter")]);
    await loaded(page);
    assert.ok((await page.locator(".log-text").allTextContents()).includes(line), piece);
  }
});

test("the form of traces finds a number that is stored as a string, and a name with a space", async (t) => {
  const tenant = newTenant();
  await tenant.sendSpans({ "service.name": "shop" }, [
    span({ trace: 1, name: "both", attributes: { "user.id": "1001", "user name": "Ann" } }),
    span({ trace: 2, attributes: { "user.id": "1001" } }),
    span({ trace: 3 }),
  ]);
  const page = await tenant.visit(t, ranged("traces"));
  for (const [name, value, found] of [
    ["user.id", "1001", "2 traces"],
    ["user name", "Ann", "1 trace"],
  ]) {
    await type(page.getByLabel("Attribute"), name);
    await type(page.getByLabel("Value"), value);
    await page.keyboard.press("Enter");
    await shows(page, found);
  }
  await row(page, "both");
});

test("an alert of a comparison can fire, also when it is made on a phone", async (t) => {
  const page = await newTenant().visit(t, "query", PHONE);
  for (const [query, expr] of [
    ["up == 0", "up == 0"],
    ["a / (b > 0)", "(a / (b > 0)) > 0"],
  ]) {
    await ask(page, query);
    await checkAddress(page, new RegExp(`expr=${query[0]}`));
    for (const name of ["Copy link", "CSV"]) await button(page, name).waitFor();
    await button(page, "Create alert").click();
    assert.equal(await page.locator("dialog form > code").innerText(), expr);
    await button(page, "Close").click();
  }
});

test("targets are found as the page prints them, and one that is down leads to its reason", async (t) => {
  const target = (job, lastError) => ({
    scrapePool: job,
    labels: { job, instance: "a:1" },
    discoveredLabels: {},
    scrapeUrl: `http://${job}/`,
    health: lastError ? "down" : "up",
    lastError,
    lastScrape: "2026-01-01T00:00:00Z",
    lastScrapeDuration: 1,
  });
  const activeTargets = [target("refused", "no connection"), target("fine", "")];
  const tenant = newTenant();
  await tenant.write([`up{job="refused",instance="a:1"} 0 ${Date.now() - 60000}`]);
  const prepare = (tab) => answer(tab, "targets", { activeTargets, droppedTargets: [], droppedTargetCounts: {} });
  const page = await tenant.visit(t, "targets", { prepare });
  for (const [text, url] of [
    ['job="refused"', "refused"],
    ['job="fine"', "fine"],
    ["error", "refused"],
  ]) {
    await type(page.getByLabel("Search"), text);
    await eventually(async () =>
      assert.deepEqual(await page.locator("tbody code").allInnerTexts(), [`http://${url}/`]),
    );
  }
  await link(page, "Overview").click();
  await link(page, "refused").click();
  await shows(page, /no connection/);
});

test("a range may have a fraction, and one that cannot be read stays with a message", async (t) => {
  const page = await newTenant().visit(t, ranged("logs"));
  const field = page.getByLabel(/^Range/);
  await type(field, "1.5h");
  await page.keyboard.press("Enter");
  await checkAddress(page, /range=1h30m/);
  await type(field, "soon");
  await page.keyboard.press("Enter");
  assert.equal(await field.inputValue(), "soon");
  assert.match(await field.evaluate((input) => input.validationMessage), /Enter a duration/);
});
