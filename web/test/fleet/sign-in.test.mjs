/* Signs in through oauth2-proxy at PROXY. The provider has a user for each group, with the group's name. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "../browser.mjs";

async function signIn(t, user) {
  const page = await open(t, "about:blank", { locale: "en" }); /* An option gives it its own cookies. */
  await page.route(/^https:/, (route) => route.abort()); /* The provider's style sheet. */
  await page.goto(process.env.PROXY);
  await page.getByRole("button", { name: user }).click();
  return page;
}

const SILENCE = JSON.stringify({
  matchers: [{ name: "a", value: "b" }],
  endsAt: "2099-01-01T00:00:00Z",
  comment: "c",
  createdBy: "forged",
});

for (const [group, status] of Object.entries({ sre: 200, developers: 403 }))
  test(`${group} may read, and get ${status} for a silence`, async (t) => {
    const page = await signIn(t, group);
    await page.getByText("The store is empty").waitFor();
    assert.equal(
      await page.evaluate(async (body) => (await fetch("api/v1/silences", { method: "POST", body })).status, SILENCE),
      status,
    );
    await page.context().clearCookies();
    await page.getByText("Your session has ended").first().waitFor();
  });

test("others are refused", async (t) => {
  await (await signIn(t, "guests")).getByText("none of the configured groups").waitFor();
});
