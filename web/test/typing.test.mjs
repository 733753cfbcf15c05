/* A query that is typed key by key runs unchanged, in each language. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { complete, eventually } from "./browser.mjs";
import { editor, END, newTenant, ranged, seeded, type } from "./user.mjs";

const GENERATED = 4;
/* An editor that closes brackets and quotes by itself would change these. */
const STRINGS = ['"shop"', '"a(b"', '"it\'s"', '"[x"', '"{"', '"say \\"hi\\""', "`a\\d(`", '""'];

/** Returns functions that each make a random query of a language. */
function generators(random) {
  const pick = (...choices) => choices[random(choices.length)];
  const string = () => pick(...STRINGS);
  const selector = () => pick("up", "up_total", `up{job=${string()}}`, `{__name__="up", job!=${string()}}`);
  const promql = (depth = 2) =>
    depth === 0
      ? pick(selector(), `rate(${selector()}[1m])`)
      : pick(
          () => `sum(${promql(depth - 1)}) by (job)`,
          () => `max without (job) (${promql(depth - 1)})`,
          () => `topk(3, ${promql(depth - 1)})`,
          () => `${promql(depth - 1)} ${pick("+", "/", "or", "> bool")} ${promql(0)}`,
        )();
  const lines = () =>
    `{service_name="shop"} ${pick("|=", "!=")} ${string()}${pick("", " | json", ` | logfmt | level=${string()}`)}`;
  const spans = () => `{ ${pick(`name = ${string()}`, "status = error", "duration > 1s", "(kind = server)")} }`;
  return {
    promql,
    logql: () => pick(lines(), `sum by (level) (count_over_time(${lines()} [5m]))`),
    traceql: () => spans() + pick("", ` >> ${spans()}`, " | count() > 1", " | rate() by (name)"),
  };
}

const LOGQL = ranged("logs", { query: '{service_name="none"}' });
const generate = generators(seeded(1));
const LANGUAGES = [
  {
    name: "PromQL",
    address: "query",
    parameter: "g0.expr",
    queries: ["sum(up)", "rate(up[1m])", "time()", "sum(up) by (job)", "up", 'up{job="a(b"}'],
    next: generate.promql,
  },
  {
    name: "LogQL",
    address: LOGQL,
    parameter: "query",
    queries: ['{service_name="shop"} | json', '{service_name="shop"} |= "a(b"'],
    next: generate.logql,
  },
  {
    name: "TraceQL",
    address: ranged("traces"),
    parameter: "query",
    queries: ["{ status = error }", '{ name = "a(b" } | count() > 1'],
    next: generate.traceql,
  },
];

const parameterOf = (page, name) => new URLSearchParams(new URL(page.url()).hash.split(/\?(.*)/s)[1]).get(name);

async function filledTenant() {
  const tenant = newTenant();
  await tenant.write(['up{job="shop"} 1', 'up_total{job="shop"} 2']);
  await tenant.push({ service_name: "shopping" }, [[END - 1, '{"json_field":1}']]);
  return tenant;
}

for (const { name, address, parameter, queries, next } of LANGUAGES) {
  test(`what is typed in ${name} is what runs`, async (t) => {
    const page = await (await filledTenant()).visit(t, address, { withClock: true });
    for (const query of [...queries, ...Array.from({ length: GENERATED }, () => next())]) {
      await type(editor(page), query);
      /* A person pauses before Enter. A list of suggestions opens in the first pause, and takes keys after the second. */
      await page.clock.fastForward(500);
      await page.clock.fastForward(500);
      await page.keyboard.press("Enter");
      await eventually(() => assert.equal(parameterOf(page, parameter), query));
      assert.equal(await editor(page).innerText(), query);
    }
  });
}

for (const [address, parameter, query, offered] of [
  ["query", "g0.expr", "up_", "up_total"],
  [LOGQL, "query", '{service_name="shop', "shopping"],
  [ranged("traces"), "query", "{ status = e", "error"],
]) {
  test(`Enter takes the suggestion ${offered} only after it was chosen`, async (t) => {
    const page = await (await filledTenant()).visit(t, address);
    await type(editor(page), query);
    await page.getByRole("listbox", { name: "Completions" }).getByText(offered).waitFor();
    await page.keyboard.press("Enter");
    await eventually(() => assert.equal(parameterOf(page, parameter), query));
    await page.getByRole("listbox", { name: "Completions" }).waitFor({ state: "detached" });

    await type(editor(page), query);
    await complete(page, offered);
    assert.ok((await editor(page).innerText()).endsWith(offered));
  });
}
