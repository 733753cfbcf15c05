/* The incident of `tidemark demo`, as a user investigates it. DEMO is its address, and its history is stored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loaded, open } from "./browser.mjs";

const { DEMO } = process.env;
const CAUSE = "release 2.14.0 lowered DB_POOL_SIZE";

test("three clicks lead from the alert of the front end to the log line that names the cause", async (t) => {
  const page = await open(t, `${DEMO}/`);
  await page
    .getByLabel("Firing alerts")
    .getByRole("link", { name: "frontend production", exact: true })
    .first()
    .click();
  await page.locator(".verdict", { hasText: "The errors begin in" }).getByRole("link", { name: "payment" }).click();
  await page.getByText("Version 2.14.0 since").waitFor();
  await page.getByRole("region", { name: "Logs of the service" }).getByText(CAUSE).first().waitFor();

  await page.getByRole("region", { name: "Traces of the service" }).locator("tbody a").first().click();
  await page.getByRole("treeitem", { selected: true, name: /INSERT charges/ }).waitFor();
  await page.getByRole("region", { name: "Details" }).getByText(CAUSE).first().waitFor();
});

test("the dashboard shows the failing service", async (t) => {
  const page = await open(t, `${DEMO}/#dashboards`);
  await page.getByRole("link", { name: "Service Overview" }).click();
  await page.getByText("payment", { exact: true }).first().waitFor();
  await loaded(page);
  assert.deepEqual(await page.locator(".problem").allTextContents(), []);
  await page.getByRole("button", { name: "Back", exact: true }).click(); /* A plain link has led here. */
  await page.getByRole("link", { name: "Service Overview" }).waitFor();
});
