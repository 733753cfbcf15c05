/* Logs in with a real browser. test_auth.py starts the server at ADDRESS and sets the path of a client CERTIFICATE without its extension. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { browser, loaded, TIMEOUT_MS } from "./browser.mjs";

const { ADDRESS, CERTIFICATE } = process.env;

/** Opens a page as a person would who knows the password. Returns the page, and the paths for which the browser has asked for the password. */
async function logIn(username) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  page.setDefaultTimeout(TIMEOUT_MS);
  const session = await page.context().newCDPSession(page);
  const asked = [];
  session.on("Fetch.requestPaused", ({ requestId }) =>
    session.send("Fetch.continueRequest", { requestId }).catch(() => {}),
  ); /* The page may have dropped it. */
  session.on("Fetch.authRequired", ({ requestId, request }) => {
    asked.push(new URL(request.url).pathname);
    session
      .send("Fetch.continueWithAuth", {
        requestId,
        authChallengeResponse: { response: "ProvideCredentials", username, password: "secret" },
      })
      .catch(() => {});
  });
  await session.send("Fetch.enable", { handleAuthRequests: true });
  await page.goto(ADDRESS);
  return { page, asked };
}

test("a reader of two tenants gives the password once, and then chooses one", async () => {
  const { page, asked } = await logIn("reader");
  await page.getByRole("button", { name: "Settings (a)" }).click();
  await page.getByLabel("Tenant").selectOption("b");
  await page.getByRole("button", { name: "Close" }).click();
  await page.getByText("The store is empty").waitFor();

  /* What concerns all tenants is missing, and that is no error. */
  await page.getByRole("link", { name: "Activity" }).click();
  await page.getByRole("heading", { name: "Senders" }).waitFor();
  await page.getByText("or you may not read the tenant").waitFor();
  assert.equal(await page.getByRole("alert").count(), 0);
  assert.deepEqual(asked, ["/"]);
});

test("a user who may not read is told so", async () => {
  const { page, asked } = await logIn("a");
  await page.getByText('user "a" lacks the right "read"').first().waitFor();
  assert.deepEqual(asked, ["/"]);
});

test("a user with selectors sees their data, and no error about the rest", async () => {
  const { page } = await logIn("red");
  await page.getByText('You see only the data that matches {team="red"}.').waitFor();
  const links = page.getByRole("navigation").getByRole("link");
  assert.ok(!(await links.allInnerTexts()).includes("Activity"));
  for (const name of ["Services", "Alerts", "SLOs", "Targets", "Usage", "Overview"]) {
    await links.filter({ hasText: name }).click();
    await page.locator("main > h1", { hasText: name }).waitFor({ state: "attached" });
    await loaded(page);
    assert.deepEqual(await page.locator(".problem").allTextContents(), [], name);
    assert.doesNotMatch(await page.locator("main").innerText(), /blue|not available|Reduce/i, name);
  }
  await page.getByRole("link", { name: "red-job" }).waitFor();
});

test("a certificate is enough", async () => {
  const clientCertificates = [{ origin: ADDRESS, certPath: CERTIFICATE + ".pem", keyPath: CERTIFICATE + ".key" }];
  const page = await browser.newPage({ ignoreHTTPSErrors: true, clientCertificates });
  page.setDefaultTimeout(TIMEOUT_MS);
  await page.goto(ADDRESS);
  await page.getByText("The store is empty").waitFor();
});
