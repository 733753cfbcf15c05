/* What the tests of interaction share: a tenant for each test, its data, and typing key by key. test_web.py starts the process STORE. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { eventually, open } from "./browser.mjs";

const { STORE } = process.env;

/** A whole minute, in seconds, that lies before the span metrics which the server makes on arrival. */
export const END = Math.floor(Date.now() / 60000) * 60 - 900;
export const utcText = (seconds) => new Date(seconds * 1000).toISOString().slice(0, 19).replace("T", " ");
export const nanoseconds = (seconds) => `${Math.round(seconds * 1000)}000000`;

/** Returns the address of a page that shows the ten minutes before END. */
export const ranged = (page, params = {}) =>
  `${page}?${new URLSearchParams({ range: "10m", end: utcText(END), ...params })}`;

/** Returns a generator of whole numbers below its argument. The same seed gives the same numbers. */
export function seeded(seed) {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

/** Matches the requests for data. */
export const API = /\/(api\/|metrics$)/;

/** Answers the requests for a path below /api/v1 with this data. */
export const answer = (page, path, data) =>
  page.route(
    (url) => url.pathname === `/api/v1/${path}`,
    (route) => route.fulfill({ json: { status: "success", data } }),
  );

/** Returns the samples of a counter that grows by `rate` each second in the 20 minutes before `end`. */
export const requestCounter = (labels, rate, end, name = "http_requests_total") =>
  Array.from({ length: 81 }, (_, n) => `${name}{${labels}} ${rate * 15 * n} ${(end - 1200 + 15 * n) * 1000}`);

export const hex = (number, digits) => number.toString(16).padStart(digits, "0");
const attributesOf = (pairs) => Object.entries(pairs).map(([key, stringValue]) => ({ key, value: { stringValue } }));

/** Returns a span that begins a minute before END. */
export const span = ({ trace = 1, id = 1, parent, name = "work", seconds = 1, failed, attributes = {} }) => ({
  traceId: hex(trace, 32),
  spanId: hex(id, 16),
  parentSpanId: parent ? hex(parent, 16) : "",
  name,
  kind: 2,
  startTimeUnixNano: nanoseconds(END - 60),
  endTimeUnixNano: nanoseconds(END - 60 + seconds),
  status: { code: failed ? 2 : 0 },
  attributes: attributesOf(attributes),
});

let tenants = 0;

/** Returns the calls of a tenant that no other test uses. */
export function newTenant(base = STORE) {
  const name = `tenant${++tenants}`;
  const call = (path, { headers, ...init } = {}) =>
    fetch(base + path, { ...init, headers: { "X-Scope-OrgID": name, ...headers } });
  const post = async (path, body, type = "application/json") => {
    const response = await call(path, {
      method: "POST",
      headers: { "Content-Type": type },
      body: typeof body === "string" ? body : JSON.stringify(body),
    });
    assert.ok(response.ok, `${path}: ${await response.text()}`);
  };
  return {
    name,
    call,
    post,
    write: (lines) => post("/api/v1/import/prometheus", lines.join("\n") + "\n", "text/plain"),
    /** Each line is a time in seconds, a text, and perhaps metadata. */
    push: (stream, lines) =>
      post("/loki/api/v1/push", {
        streams: [{ stream, values: lines.map(([time, ...rest]) => [nanoseconds(time), ...rest]) }],
      }),
    sendSpans: (resource, spans) =>
      post("/v1/traces", {
        resourceSpans: [{ resource: { attributes: attributesOf(resource) }, scopeSpans: [{ spans }] }],
      }),
    /** Opens a page. `prepare` gets the tab before that, for example to add routes. With `withClock`, the test can move the time of the page. */
    async visit(t, address, { prepare, withClock, ...options } = {}) {
      /* A clock belongs to a context, and any option of a context gives the test its own. */
      const page = await open(t, base + "/icon.svg", withClock ? { locale: "en-US", ...options } : options);
      if (withClock) await page.clock.install();
      await page.evaluate(
        (tenant) => localStorage.setItem("tidemark.settings", JSON.stringify({ tenant, utc: true })),
        name,
      );
      await prepare?.(page);
      await page.goto(`${base}/#${address}`);
      return page;
    },
  };
}

export const button = (page, name) => page.getByRole("button", { name, exact: typeof name === "string" });
export const link = (page, name) => page.getByRole("link", { name, exact: typeof name === "string" });
export const shows = (page, text) =>
  page
    .getByText(text, { exact: typeof text === "string" })
    .first()
    .waitFor();

/** Clicks a field, and types over its text. */
export async function type(field, text) {
  await field.click();
  await field.press("Control+a");
  await field.page().keyboard.type(text);
}

export const editor = (page, n = 0) => page.locator(".cm-content").nth(n);

/** Types a query, and presses Enter. */
export async function ask(page, query) {
  await type(editor(page), query);
  await page.keyboard.press("Enter");
}

/** Types a search of lines, and presses Enter. */
export async function search(page, text) {
  await type(page.locator(".editor"), text);
  await page.keyboard.press("Enter");
}

/** Fails unless a page or a part of it comes to list these lines. */
export const checkLines = (within, lines) =>
  eventually(async () => {
    assert.deepEqual(await within.locator(".log-text").allTextContents(), lines);
    if (lines.length === 0) assert.equal(await within.getByText("No lines match.").count(), 1);
  });

/** Clicks a button, and returns the text of the file that it saves. */
export async function saved(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
  return readFile(await file.path(), "utf8");
}
