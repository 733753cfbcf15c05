/* What the tests in Chromium share. Importing this file starts the browser, whose path is in CHROMIUM, and ends it after the last test. */
import axe from "axe-core";
import assert from "node:assert/strict";
import { after } from "node:test";
import { chromium } from "playwright-core";

/** A text that changes the title of the page if it is taken for HTML. */
export const HOSTILE = '"><img src=x onerror=document.title="stolen"><script>document.title="stolen"</script>';
export const DESK = { viewport: { width: 1280, height: 800 } };
export const PHONE = { viewport: { width: 320, height: 640 } };
export const TIMEOUT_MS = 120000;

export const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, timeout: TIMEOUT_MS });
const usual = await browser.newContext(DESK); /* Most tests share a context, and thus the compiled scripts. */
after(() => browser.close());

/** Opens a page. The test fails if the page reports an error, which a violation of the Content-Security-Policy does, too, unless
 * the error matches `expected`. */
export async function open(t, address, options, expected) {
  const context = options ? await browser.newContext({ ...DESK, ...options }) : usual;
  const page = await context.newPage();
  const errors = [];
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => errors.push(error.message));
  /* If a test fails, this tells whether the page had got its answers. The page itself aborts requests that it no longer needs. */
  page.on("requestfailed", (request) => request.failure().errorText !== "net::ERR_ABORTED" && t.diagnostic(`${request.url()}: ${request.failure().errorText}`));
  page.on("response", (response) => response.status() >= 429 && t.diagnostic(`${response.url()}: status ${response.status()}`));
  /* The policy also stops Chromium from copying the colour of a text in the editor that is typed over. That is no error of the page. */
  page.on("console", (message) => message.type() === "error" && !/Failed to load resource|Applying inline style/.test(message.text()) && errors.push(message.text()));
  await page.addInitScript(() => document.addEventListener("securitypolicyviolation", (event) => {
    if (!event.target.matches?.(".editor")) console.error(`forbidden by the policy: ${event.violatedDirective} ${event.blockedURI}`);
  }));
  await page.addInitScript(() => { /* Each test begins without settings and recent queries. */
    if (location.protocol === "about:" || sessionStorage.length > 0) return;
    localStorage.clear();
    sessionStorage.setItem("begun", "yes");
  });
  t.after(async () => {
    await (options ? context : page).close();
    assert.deepEqual(errors.filter((error) => !expected?.test(error)), []);
  });
  await page.goto(address);
  return page;
}

/** Fails if axe-core finds a violation. */
export async function checkAccess(page, where) {
  await page.evaluate(axe.source);
  /* Links that begin with # lead to other pages here, and not to a place of this one. */
  const { violations } = await page.evaluate(() => window.axe.run({ rules: { "skip-link": { enabled: false } } }));
  assert.deepEqual(violations.map(({ id, nodes }) => `${where}: ${id}: ${nodes.map((node) => node.html.slice(0, 200)).join(" ")}`), []);
}

export const write = async (base, text) => assert.equal((await fetch(base + "/api/v1/import/prometheus", { method: "POST", body: text })).status, 204);

/** Waits until the legend or the table has a row with this text. */
export const row = (page, text) => page.locator("tbody tr", { hasText: text }).first().waitFor();

/** Fails if the page, or a table in it, has to be scrolled sideways. */
export async function checkWidth(page, where) {
  const wide = await page.evaluate(() => [document.scrollingElement, ...document.querySelectorAll(".scroll")]
    .filter((one) => one.scrollWidth > one.clientWidth).map((one) => one.ariaLabel ?? "the page"));
  assert.deepEqual(wide, [], `${where} is wider than the screen`);
}

/** Fails if the page has taken HOSTILE for HTML. */
export async function checkHarmless(page) {
  assert.equal(await page.locator('img[src="x"]').count(), 0);
  assert.doesNotMatch(await page.title(), /stolen/);
}
