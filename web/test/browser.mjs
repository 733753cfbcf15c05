/* What the tests in Chromium share. Importing this file starts the browser, whose path is in CHROMIUM, and ends it after the last test. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after } from "node:test";
import { setTimeout } from "node:timers/promises";
import { chromium } from "playwright-core";

/** A text that changes the title of the page if it is taken for HTML. */
export const HOSTILE = '"><img src=x onerror=document.title="stolen"><script>document.title="stolen"</script>';
export const DESK = { viewport: { width: 1280, height: 800 } };
export const PHONE = { viewport: { width: 320, height: 640 } };
/** A shorter time in the variable lets a test that is being written fail sooner. */
export const TIMEOUT_MS = Number(process.env.BROWSER_TIMEOUT_MS ?? 120000);
const AXE = readFileSync(new URL("../node_modules/axe-core/axe.min.js", import.meta.url), "utf8");

/* The first four would load the pages of Chromium's own address bar for every window. The list replaces that of Playwright, which has the others. */
const UNUSED = [
  "WebUIOmniboxPopup",
  "WebUIOmniboxAimPopup",
  "WebUIOmniboxFullPopup",
  "PreloadTopChromeWebUI",
  "AcceptCHFrame",
  "AutoDeElevate",
  "AvoidUnnecessaryBeforeUnloadCheckSync",
  "DestroyProfileOnBrowserClose",
  "DialMediaRouteProvider",
  "GlobalMediaControls",
  "HttpsUpgrades",
  "LensOverlay",
  "MediaRouter",
  "PaintHolding",
  "ThirdPartyStoragePartitioning",
  "Translate",
];

export const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  timeout: 120000,
  args: [`--disable-features=${UNUSED}`],
});
after(() => browser.close());

async function newContext(options) {
  const context = await browser.newContext({
    ...DESK,
    reducedMotion: "reduce",
    ...options,
  }); /* Animations cost CPU time. */
  context.setDefaultTimeout(TIMEOUT_MS);
  await context.addInitScript(() =>
    document.addEventListener("securitypolicyviolation", (event) => {
      if (!event.target.matches?.(".editor"))
        console.error(`forbidden by the policy: ${event.violatedDirective} ${event.blockedURI}`);
    }),
  );
  return context;
}

/* A new tab costs more than most tests, so they share a context, with its compiled scripts, and use its tabs again. */
const usual = await newContext();
const idle = [];

/** Opens a page without settings and recent queries. The test fails if the page reports an error, which a violation of the
 * Content-Security-Policy does, too, unless the error matches `expected`. A test that adds routes or scripts to the page opens about:blank,
 * and gets a tab of its own. With `quiet`, failed requests are expected, and not reported. */
export async function open(
  t,
  address,
  { viewport = DESK.viewport, colorScheme = "light", quiet, ...special } = {},
  expected,
) {
  const context = Object.keys(special).length > 0 ? await newContext(special) : usual;
  const isShared = context === usual && address !== "about:blank";
  const page = (isShared && idle.pop()) || (await context.newPage());
  const errors = [];
  const listeners = Object.entries({
    pageerror: (error) => errors.push(error.message),
    /* If a test fails, this tells whether the page had got its answers. The page itself aborts requests that it no longer needs. */
    requestfailed: (request) =>
      !quiet &&
      request.failure().errorText !== "net::ERR_ABORTED" &&
      t.diagnostic(`${request.url()}: ${request.failure().errorText}`),
    response: (response) =>
      !quiet && response.status() >= 429 && t.diagnostic(`${response.url()}: status ${response.status()}`),
    /* The policy also stops Chromium from copying the colour of a text in the editor that is typed over. That is no error of the page. */
    console: (message) =>
      message.type() === "error" &&
      !/Failed to load resource|Applying inline style/.test(message.text()) &&
      errors.push(message.text()),
  });
  for (const [event, listener] of listeners) page.on(event, listener);
  t.after(async () => {
    if (page.url() !== "about:blank") await page.evaluate(() => localStorage.clear());
    for (const event of [...listeners.map(([name]) => name), "request", "dialog"])
      page.removeAllListeners(event); /* Those of the test, too. */
    await page.unrouteAll({ behavior: "ignoreErrors" });
    if (isShared) await page.goto("about:blank").then(() => idle.push(page));
    else await (context === usual ? page : context).close();
    assert.deepEqual(
      errors.filter((error) => !expected?.test(error)),
      [],
    );
  });
  await Promise.all([page.setViewportSize(viewport), page.emulateMedia({ colorScheme })]);
  await page.goto(address);
  return page;
}

/** Waits until the page shows all that it has begun to load. Call it when the page has reacted to the last click. */
export const loaded = (page) => page.locator("html:not([data-loading]) main > h1").waitFor({ state: "attached" });

/** Repeats a check until its assertions hold. Playwright hears of a new address a moment late, and layouts take some frames to settle. */
export async function eventually(check) {
  for (const deadline = performance.now() + TIMEOUT_MS; ; await setTimeout(100)) {
    try {
      return await check();
    } catch (error) {
      if (!(error instanceof assert.AssertionError) || performance.now() > deadline) throw error;
    }
  }
}

/** Fails unless the address comes to match a pattern. */
export const checkAddress = (page, pattern) => eventually(() => assert.match(page.url(), pattern));

/** Saves a picture of the page, if SCREENSHOTS names a folder. */
export async function screenshot(page, name) {
  if (!process.env.SCREENSHOTS) return;
  await loaded(page);
  await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name.replaceAll(" ", "-")}.png` });
}

/** Fails if axe-core finds a violation. */
export const checkAccess = (page, where) =>
  eventually(async () => {
    await loaded(page);
    await screenshot(page, where);
    if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(AXE);
    /* Links that begin with # lead to other pages here, and not to a place of this one. */
    const violations = await page.evaluate(async () => {
      const { violations } = await window.axe.run({
        rules: { "skip-link": { enabled: false } },
        resultTypes: ["violations"],
      });
      return violations.map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html.slice(0, 200)).join(" ")}`);
    });
    assert.deepEqual(violations, [], `${where}: ${violations.join("\n")}`);
  });

export const write = async (base, text) =>
  assert.equal((await fetch(base + "/api/v1/import/prometheus", { method: "POST", body: text })).status, 204);

/** Waits until the legend or the table has a row with this text. */
export const row = (page, text) => page.locator("tbody tr", { hasText: text }).first().waitFor();

/** Fails if the page, or a table in it, has to be scrolled sideways. */
export const checkWidth = (page, where) =>
  eventually(async () => {
    const wide = await page.evaluate(() =>
      [document.scrollingElement, ...document.querySelectorAll(".scroll")]
        .filter((one) => one.scrollWidth > one.clientWidth)
        .map((one) => one.ariaLabel ?? "the page"),
    );
    assert.deepEqual(wide, [], `${where} is wider than the screen`);
  });

/** Fails if the page has taken HOSTILE for HTML. */
export async function checkHarmless(page) {
  assert.equal(await page.locator('img[src="x"]').count(), 0);
  assert.doesNotMatch(await page.title(), /stolen/);
}

/** Chooses with the keys what the editor suggests first, once that is this word. */
export async function complete(page, word) {
  await page
    .locator(".cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled) li:first-child", { hasText: word })
    .waitFor();
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
}

/** Adds the warning of an estimate and one for the author of a query to the responses whose address matches, until the test ends. */
export async function addWarnings(t, page, pattern) {
  const warnings = [
    "PromQL warning: only downsampled data with a resolution of 1h is available for part of this time range (1:5)",
    "PromQL warning: quantile value should be between 0 and 1",
  ];
  t.after(() => page.isClosed() || page.unrouteAll({ behavior: "ignoreErrors" }));
  await page.route(pattern, async (route) =>
    route.fulfill({ json: { ...(await (await route.fetch()).json()), warnings } }),
  );
}
