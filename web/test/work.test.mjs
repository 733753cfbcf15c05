/* No navigation, dialog, second tab, second editor or lost response drops or overwrites input without a question. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkAddress, eventually, loaded, row } from "./browser.mjs";
import { ask, button, editor, link, newTenant, shows, type } from "./user.mjs";

const stat = (id, title, x = 0, y = 0, more = {}) => ({
  id,
  type: "stat",
  title,
  gridPos: { x, y, w: 8, h: 4 },
  targets: [{ refId: "A", expr: `vector(${id})` }],
  ...more,
});
const heading = (id, title, y) => ({ id, type: "row", title, gridPos: { x: 0, y, w: 24, h: 1 } });
const BASE = { uid: "d", title: "Sales", panels: [stat(1, "Hats"), stat(2, "Shoes", 8)] };
const panel = (page, title) =>
  page.locator("article", { has: page.getByRole("heading", { name: title, exact: true }) });

/** Stores a dashboard in a new tenant, and opens it. */
async function openDashboard(t, json = BASE, options = {}) {
  const tenant = newTenant();
  const store = (dashboard) => tenant.post("/api/v1/dashboards", dashboard);
  const stored = async (uid = "d") => (await (await tenant.call(`/api/v1/dashboards/${uid}`)).json()).data?.dashboard;
  await store(json);
  const page = await tenant.visit(t, "dashboards?uid=d", options);
  await button(page, "Edit").waitFor();
  return { tenant, page, store, stored, titles: async () => (await stored()).panels.map(({ title }) => title) };
}

async function rename(page, from, to) {
  await button(page, `Edit ${from}`).click();
  await type(page.getByRole("dialog").getByLabel("Title"), to);
  await button(page, "Apply").click();
  await panel(page, to).waitFor();
}

async function save(page, name = "Save") {
  await button(page, name).click();
  await button(page, "Edit").waitFor();
}

/** Collects the questions of a page, and answers them with no. */
function refuseAll(page) {
  const questions = [];
  page.on("dialog", (dialog) => (questions.push(dialog.message()), dialog.dismiss()));
  return questions;
}

async function drag(page, from, to) {
  await page.mouse.move(from.x, from.y);
  await page.mouse.down();
  await page.mouse.move(from.x + 5, from.y + 5);
  await page.mouse.move(to.x, to.y, { steps: 6 });
  await page.mouse.up();
}

test("a draft outlives links, the back button and the deletion of its dashboard", async (t) => {
  const { tenant, page, titles } = await openDashboard(t);
  await button(page, "Edit").click();
  await rename(page, "Hats", "Caps");
  await link(page, "Query").click();
  await editor(page).waitFor();
  await page.goBack();
  await panel(page, "Caps").waitFor();
  const questions = refuseAll(page);
  await button(page, "Discard").click();
  assert.equal(questions.length, 1);

  await tenant.call("/api/v1/dashboards/d", { method: "DELETE" });
  await link(page, "Dashboards").first().click();
  await link(page, "Sales").click();
  await save(page);
  assert.deepEqual(await titles(), ["Caps", "Shoes"]);
});

test("two editors keep the changes of both, and choose where these overlap", async (t) => {
  const { page, store, stored, titles } = await openDashboard(t);
  const saveAsOther = async (n, title) => {
    const json = await stored();
    json.panels[n].title = title;
    await store(json);
  };
  await saveAsOther(1, "Boots");
  await button(page, "Edit").click();
  await button(page, "Edit Boots").waitFor();
  await rename(page, "Hats", "Caps");
  await store({ ...BASE, panels: [stat(1, "Hats"), stat(2, "Sandals", 8), stat(3, "Socks", 16)] });
  await button(page, "Save").click();
  await shows(page, /the panel “Sandals”, the panel “Socks”/);
  await save(page, "Save the changes of both");
  assert.deepEqual(await titles(), ["Caps", "Sandals", "Socks"]);

  await button(page, "Edit").click();
  await rename(page, "Caps", "Mine");
  await rename(page, "Socks", "Gloves");
  await saveAsOther(0, "Theirs");
  await button(page, "Save").click();
  await shows(page, "“Caps” title");
  await save(page, "Save with theirs");
  assert.deepEqual(await titles(), ["Theirs", "Sandals", "Gloves"]);
});

test("an upload says what it would discard, and an open dashboard follows it", async (t) => {
  const { page, store } = await openDashboard(t, BASE, { withClock: true });
  await store({ ...BASE, panels: [stat(1, "Caps")] });
  await page.clock.fastForward(31000);
  await panel(page, "Caps").waitFor();
  const questions = refuseAll(page);
  await link(page, "Dashboards").first().click();
  await page
    .locator("input[type=file]")
    .setInputFiles({ name: "d.json", mimeType: "application/json", buffer: Buffer.from(JSON.stringify(BASE)) });
  await eventually(() => assert.match(questions.join(), /discards.*the panel “Caps”/));
});

test("a save whose response was lost is no conflict", async (t) => {
  const { page, titles } = await openDashboard(t, BASE, { quiet: true });
  await button(page, "Edit").click();
  await rename(page, "Hats", "Caps");
  await page.route(/dashboards\?version/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await button(page, "Save").click();
  await shows(page, /not responding/);
  await rename(page, "Shoes", "Boots");
  await save(page);
  assert.deepEqual(await titles(), ["Caps", "Boots"]);
});

test("a dashboard is created and renamed, gets a table, and that becomes a graph", async (t) => {
  const tenant = newTenant();
  const page = await tenant.visit(t, "dashboards");
  await button(page, "New dashboard").click();
  await type(page.getByRole("dialog").getByLabel("Title"), "First");
  await page.keyboard.press("Enter");
  await button(page, "Add panel").click();
  await type(page.getByRole("dialog").getByLabel("Title"), "Seven");
  await type(page.getByLabel(/^Query 1/), "vector(7)");
  await page.getByRole("combobox", { name: "Type" }).selectOption("table");
  await button(page, "Apply").click();
  await row(page, "7");
  await type(page.getByLabel("Title of the dashboard"), "Second");
  await save(page);
  await page.getByRole("heading", { name: /Second/ }).waitFor();

  await button(page, "Edit").click();
  await button(page, "Edit Seven").click();
  await page.getByRole("combobox", { name: "Type" }).selectOption("timeseries");
  await Promise.all([page.waitForRequest(/query_range/), button(page, "Apply").click()]);
  await panel(page, "Seven").locator("canvas").waitFor();
  await save(page);
  assert.deepEqual(
    (await (await tenant.call("/api/v1/dashboards")).json()).data.map(({ title }) => title),
    ["Second"],
  );
});

test("a panel moves to another row with the mouse and with its form, and a repeated one has its first value", async (t) => {
  const repeated = stat(2, "Size $size", 0, 6, { repeat: "size", targets: [{ refId: "A", expr: "vector($size)" }] });
  const size = { name: "size", type: "custom", query: "41,42", multi: true, current: { value: ["41", "42"] } };
  const panels = [heading(8, "Upper", 0), stat(1, "Hats", 0, 1), heading(9, "Lower", 5), repeated];
  const { page } = await openDashboard(t, { ...BASE, panels, templating: { list: [size] } });
  const inRow = (name, title) =>
    page.locator("section", { hasText: name }).getByRole("heading", { name: title }).waitFor();
  await button(page, "Edit").click();
  await panel(page, "Size 41").getByText("41", { exact: true }).waitFor();
  const [from, to] = [await panel(page, "Hats").boundingBox(), await panel(page, "Size 41").boundingBox()];
  await drag(page, { x: from.x + 100, y: from.y + 15 }, { x: to.x + 800, y: to.y + 30 });
  await inRow("Lower", "Hats");
  await button(page, "Edit Size 41").click();
  await page.getByRole("combobox", { name: "Row" }).selectOption("Upper");
  await button(page, "Apply").click();
  await save(page);
  await inRow("Lower", "Hats");
  await inRow("Upper", "Size 42");
});

test("a dialog keeps its input when a drag ends beside it, and asks before Escape or the back button drop it", async (t) => {
  const page = await newTenant().visit(t, "query");
  await ask(page, "vector(1)");
  await button(page, "Add to dashboard").click();
  const field = page.getByLabel("Title of the dashboard");
  await type(field, "Mine");
  const questions = refuseAll(page);
  const { x, y } = await field.boundingBox();
  await drag(page, { x: x + 60, y: y + 10 }, { x: 5, y: y + 10 });
  assert.deepEqual([await field.inputValue(), questions.length], ["Mine", 0]);
  await page.keyboard.press("Escape");
  await page.keyboard.press("Escape");
  await page.evaluate(() => history.back());
  await eventually(() => assert.equal(questions.length, 3));
  await checkAddress(page, /vector/);
  assert.equal(await field.inputValue(), "Mine");
  page.removeAllListeners("dialog");
});

test("a query that has not run stays, and so does a favourite of another tab", async (t) => {
  const page = await newTenant().visit(t, "query?g0.expr=vector(1)");
  const second = await page.context().newPage();
  t.after(() => second.close());
  await second.goto(page.url());
  await editor(second).waitFor();
  await button(page, "Favourite").click();
  await ask(second, "time()");
  await checkAddress(second, /time/);

  await page.bringToFront();
  await type(editor(page), "vector(2)");
  await button(page, "Add a query").click();
  await type(editor(page, 1), "vector(3)");
  await link(page, "SLOs").click();
  await loaded(page);
  await page.goBack();
  assert.deepEqual([await editor(page).innerText(), await editor(page, 1).innerText()], ["vector(2)", "vector(3)"]);
  await page.reload();
  await button(page, "History").first().click();
  assert.equal(await button(page, "Favourite: vector(1)").getAttribute("aria-pressed"), "true");
});

test("a variable keeps its last value, and those that depend on it keep what still exists", async (t) => {
  const tenant = newTenant();
  await tenant.write(['up{ns="a",pod="a1"} 1', 'up{ns="a",pod="a2"} 2', 'up{ns="b",pod="b1"} 3']);
  const list = [
    { name: "ns", type: "query", query: "label_values(up,ns)", multi: true, current: { value: ["b"] } },
    { name: "pod", type: "query", query: 'label_values(up{ns=~"$ns"},pod)' },
  ];
  const panels = [stat(1, "Up", 0, 0, { targets: [{ expr: 'up{pod="$pod"}', instant: true }] })];
  await tenant.post("/api/v1/dashboards", { ...BASE, panels, templating: { list } });
  const page = await tenant.visit(t, "dashboards?uid=d&var-ns=a&var-pod=a2");
  const box = (name) => page.getByRole("checkbox", { name, exact: true });
  await button(page, "ns a").click();
  await box("a").click();
  await loaded(page);
  assert.ok(await box("a").isChecked());
  await box("b").click();
  await button(page, "ns a, b").waitFor();
  await button(page, "pod a2").waitFor();

  const held = [];
  await page.route(/v1\/query$/, (route) => held.push(route));
  await box("a").click();
  await button(page, "pod b1").waitFor();
  await panel(page, "Up").locator(".old").getByText("2", { exact: true }).waitFor();
  await eventually(() => assert.ok(held.length > 0));
  await held.at(-1).continue();
  await panel(page, "Up").getByText("3", { exact: true }).waitFor();
});

test("a dashboard has its saved range, its inputs and its units", async (t) => {
  const value = (title, expr, unit) => ({
    type: "stat",
    title,
    targets: [{ expr, instant: true }],
    fieldConfig: { defaults: { unit } },
    gridPos: { w: 4, h: 3 },
  });
  const json = {
    ...BASE,
    __inputs: [{ name: "VAR_ENV", type: "constant", value: "prod" }],
    templating: { list: [{ name: "env", type: "constant", query: "${VAR_ENV}" }] },
    time: { from: "now/d", to: "now" },
    refresh: "5s",
    panels: [
      value("Start in $env", "vector($__from)", "dateTimeAsIso"),
      value("End", "vector($__to)", "dateTimeAsIso"),
      value("Full", "vector(0)", "dateTimeAsIso"),
      value("Power", "vector(1500)", "si:mW"),
      value("Loss", "vector(-1234)", "currencyUSD"),
    ],
  };
  const tenant = newTenant();
  await tenant.post("/api/v1/dashboards", json);
  const prepare = (tab) => tab.clock.setSystemTime("2026-03-04T12:00:00Z");
  const page = await tenant.visit(t, "dashboards?uid=d", { withClock: true, prepare });
  for (const text of ["Start in prod", "2026-03-04 00:00:00", "No date", "1.5 W", "-$1.23k"]) await shows(page, text);
  await loaded(page);
  await page.clock.fastForward("01:00:00");
  await panel(page, "End").getByText("2026-03-04 13:").waitFor();
  await loaded(page);
  await shows(page, "2026-03-04 00:00:00");

  await tenant.post("/api/v1/dashboards", {
    ...json,
    uid: "past",
    title: "Past",
    time: { from: "2026-01-08T12:00:00.000Z", to: "2026-01-08T12:20:00.000Z" },
  });
  await link(page, "Dashboards").first().click();
  await link(page, "Past").click();
  for (const text of ["2026-01-08 12:00:00", "2026-01-08 12:20:00"]) await shows(page, text);
});
