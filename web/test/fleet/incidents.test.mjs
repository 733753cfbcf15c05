/* Three incidents that the demo does not have, sent through COLLECTOR to SERVER, which has its default settings and no rules. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkAccess, eventually, open, row } from "../browser.mjs";
import { line, requests, resource, send, span, times, valueOf } from "./otlp.mjs";

const { COLLECTOR, SERVER } = process.env;
/* Spans count at their own time only if they are less than five minutes late. */
const [BEFORE, AFTER] = [times(-280, -100, 1), times(-100, -10, 1)];

function searches(when, seconds) {
  return when.flatMap((time, n) => {
    const [table, duration] = n % 2 ? ["fares", seconds] : ["airports", 0.01];
    const parent = span("GET /flights", time, duration + 0.005);
    return [
      parent,
      span("SELECT", time, duration, {
        parent,
        kind: 3,
        tags: { "db.system.name": "mysql", "server.address": "flights-db", "db.collection.name": table },
      }),
    ];
  });
}
const bookings = (when, fails) => when.map((time, n) => span("POST /book", time, 0.02, { failed: fails && n % 2 }));

await send(COLLECTOR, "metrics", [
  [resource("mailer", "eu"), [requests({ 200: 6 }, -1200)]],
  [resource("mailer", "us"), [requests({ 200: 49, 503: 1 }, 240)]],
]);
await send(COLLECTOR, "traces", [
  [resource("flights", "eu"), [...searches(BEFORE, 0.01), ...searches(AFTER, 2)]],
  [resource("booking", "eu"), bookings([...BEFORE, ...AFTER])],
  [resource("booking", "us"), bookings(BEFORE)],
  [resource("booking", "us", "1.1"), bookings(AFTER, true)],
]);
await send(COLLECTOR, "logs", [
  [resource("mailer", "eu"), [line(-1200, "FATAL", "the certificate has expired")]],
  [resource("booking", "eu"), [line(-5, "ERROR", "an error in another environment")]],
  [
    resource("booking", "us", "1.1"),
    AFTER.map((time) => line(time, "ERROR", `booking ${1000 + time} failed: unknown currency`)),
  ],
]);
await eventually(async () => assert.equal(await valueOf(SERVER, "sum(traces_spanmetrics_calls_total)"), 4 * 270));

const click = (page, name) => page.getByRole("link", { name, exact: true }).click();

test("a bad release in one environment takes one click", async (t) => {
  const page = await open(t, SERVER + "/");
  await page.getByText("1 failing, 1 silent, 1 slow, 1 degraded of 5 services.").waitFor();
  await page.getByText("In the last 5 minutes: samples, log lines, spans.").waitFor();
  await row(page, /mailer travel · us.*degraded.*50\/s.*2 %.*95 ?ms/);
  await checkAccess(page, "incidents");
  await click(page, "booking travel · us");
  await page.getByText("Version 1.1 since").waitFor();
  await page.getByText("booking travel · eu healthy").waitFor();
  await page.getByText("unknown currency").first().waitFor();
  assert.equal(await page.getByText("in another environment").count(), 0);
  await checkAccess(page, "bad release");
});

test("a slow database takes two", async (t) => {
  const page = await open(t, SERVER + "/");
  await row(page, /flights-db.*slower than usual/);
  await click(page, "flights-db");
  await page.getByText("270 matching spans").waitFor();
  await page.getByRole("button", { name: "What sets the slow ones apart?" }).click();
  await page.getByText("45 slow spans and 225 others").waitFor();
  await row(page, /db.collection.name.*fares.*100 %.*40 %/);
  await checkAccess(page, "slow database");
});

test("a service that has gone silent takes one", async (t) => {
  const page = await open(t, SERVER + "/");
  await row(page, /mailer travel · eu.*silent/);
  await click(page, "mailer travel · eu");
  await page.getByText("the certificate has expired").waitFor();
  await page.getByRole("img", { name: "Graph of the rate" }).waitFor();
  await checkAccess(page, "silent service");
});
