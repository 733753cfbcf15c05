/* The report in Chromium, opened as a file. TIDEMARK names the program that writes it. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { checkAccess, checkHarmless, checkWidth, HOSTILE, open, PHONE } from "./browser.mjs";

const EVIL = `</script><!--<script>${HOSTILE}&amp;`;
const folder = mkdtempSync(tmpdir() + "/report-");
after(() => rmSync(folder, { recursive: true }));

function saveRun(label, members) {
  const path = `${folder}/${label.length}-${Object.keys(members)[0]}.json`;
  const run = {
    format: 1,
    made: "2026-12-31T12:00:00Z",
    target: { label, name: "tidemark", version: "0.3.0" },
    machine: { cores: 2, processor: EVIL, memory_bytes: 8e9 },
    objectives: { write_p99_s: 1, query_p99_s: 2 },
    fleet: { kind: "recording" },
    steps: [],
    check: { acknowledged: 100, missing: 0 },
  };
  writeFileSync(path, JSON.stringify({ ...run, ...members }));
  return path;
}

const steps = (...sizes) =>
  sizes.map((series) => ({
    series,
    seconds: 30,
    samples_per_s: series / 15,
    memory_bytes: 5e7 + series * 200 * sizes.length,
    write_p99_s: (series / sizes.at(-1)) ** 3 * 1.2,
    query_p99_s: series / sizes.at(-1),
    processes: [{ cpu_s: series / 1e4 / sizes.length }],
  }));

test("a report shows all kinds of runs, takes no text for HTML, and makes no request", async (t) => {
  const files = [
    saveRun("small", { steps: steps(5e4, 1e5, 2e5), broke: { step: 2, why: "Writes were slow." } }),
    saveRun(EVIL, { steps: steps(5e4, 1e5, 2e5, 4e5), left_out: [{ what: "rule " + EVIL, reason: EVIL }] }),
    saveRun("old", {
      history: { range_s: 86400, blocks_bytes: 5e6, queries: [{ name: "p99 by service", failure: EVIL }] },
    }),
    saveRun("busy", { overload: { capacity_samples_per_s: 2e6, rss_bytes_max: [1e9, 2e9], recovered_s: null } }),
    saveRun("unlucky", { incidents: [{ kind: "rollout", duration_s: 60, series: 1000, why: EVIL }] }),
  ];
  writeFileSync(folder + "/bench.html", execFileSync(process.env.TIDEMARK, ["bench", "report", ...files]));
  const page = await open(t, "about:blank");
  const requests = [];
  page.on("request", (request) => requests.push(request.url()));
  await page.goto(`file://${folder}/bench.html`);

  assert.equal(await page.locator("h1").textContent(), `${EVIL} holds 400 k series, but only with reservations`);
  const text = await page.locator("main").textContent();
  for (const words of [
    "400 k series: not tried; an objective broke at 200 k",
    `rule ${EVIL}`,
    "old with a history of 1dThe history",
    "Blocks after compaction5 MB",
    `Failed. ${EVIL}`,
    "busy2 M–1 GB2 GBnever",
    `After a rollout of 1m with 1 k series, it did not recover: ${EVIL}`,
    "more than 200 k series",
  ])
    assert.ok(text.includes(words), words);
  await page.locator("canvas").nth(3).waitFor();
  await checkHarmless(page);
  await checkAccess(page, "report");
  await page.getByRole("button", { name: "Dark" }).click();
  await page.locator("html[data-theme=dark]").waitFor();
  await page.setViewportSize(PHONE.viewport);
  await checkWidth(page, "the report");
  assert.deepEqual(requests, [`file://${folder}/bench.html`]);
});

test("a report shows a plan with its points and fits", async (t) => {
  const path = folder + "/plan.html";
  const load = ["--series", "2M", "--logs", "100GiB", "--spans", "5000"];
  const plan = JSON.parse(execFileSync(process.env.TIDEMARK, ["capacity", ...load, "--json", "--report", path]));
  const page = await open(t, "file://" + path, { colorScheme: "dark" });
  assert.match(await page.locator("h1").textContent(), new RegExp(`^${plan.nodes} nodes with 4 cores, 16 GiB`));
  const text = await page.locator("main").textContent();
  for (const words of [
    "2 M series for 1y",
    "of generated logs",
    "graphs over weeks",
    "Up to",
    "times the largest measured size",
    ...plan.not_measured,
  ])
    assert.ok(text.includes(words), words);
  assert.doesNotMatch(text, /NaN|undefined|–/);
  await page.locator("canvas").nth(15).waitFor();
});
