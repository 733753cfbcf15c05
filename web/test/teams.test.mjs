/* What a user with selectors sees. test_web.py starts the empty process TEAMS, in which an owner may have 10 series. The user with the token
 * "root" may do everything, and "ann" sees the teams a and b. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, open, row } from "./browser.mjs";

const { TEAMS } = process.env;
const as = (token) => ({ Authorization: "Bearer " + token });

test("a team sees its usage, its limit and what it was refused", async (t) => {
  const body = ["a", "secret"]
    .flatMap((team) => Array.from({ length: 25 }, (_, n) => `x{team="${team}",n="${n}"} 1\n`))
    .join("");
  await eventually(async () => {
    const response = await fetch(TEAMS + "/api/v1/import/prometheus", { method: "POST", headers: as("root"), body });
    assert.equal(response.status, 400);
  });
  const page = await open(t, TEAMS + "/#usage", { extraHTTPHeaders: as("ann") });
  await row(page, /a.*100 % of 10/);
  await page.locator(".note", { hasText: /Refused.*15 samples of new series/ }).waitFor();
  assert.doesNotMatch(await page.locator("main").innerText(), /secret/);
});
