/* A trace has every line that links to it, and a search leads to the span that it has found. */
import { test } from "node:test";
import { ask, checkLines, END, hex, link, newTenant, ranged, search, shows, span } from "./user.mjs";

const TRACE = 0xabcdef123456;
const [ID, SHORT] = [hex(TRACE, 32), hex(TRACE, 16)];

test("a trace has its lines, in whichever form these have its id", async (t) => {
  const tenant = newTenant();
  await tenant.sendSpans({ "service.name": "shop" }, [span({ trace: TRACE })]);
  const lines = [
    ["metadata", { trace_id: ID }],
    [`text trace_id=${ID}`],
    ["another name", { traceID: ID }],
    ["short", { trace_id: SHORT }],
    [`upper case TraceID=${SHORT.toUpperCase()}`],
    [`both trace_id=${ID}`, { trace_id: ID }],
  ];
  await tenant.push(
    { service_name: "shop" },
    [...lines, ["another trace", { trace_id: hex(TRACE + 1, 32) }]].map((line, n) => [END - 60 + n, ...line]),
  );
  const page = await tenant.visit(t, ranged("logs"));
  await search(page, ID.toUpperCase());
  await checkLines(
    page,
    lines.map(([text]) => text),
  );
  await link(page, "trace").nth(4).click();
  await shows(page, "6 log lines");
  await link(page, "Open in Logs").click();
  await checkLines(
    page,
    lines.map(([text]) => text),
  );
});

test("a span has only its own lines, also beyond the first of its trace", async (t) => {
  const tenant = newTenant();
  await tenant.sendSpans(
    { "service.name": "shop" },
    [1, 2, 3].map((id) => span({ trace: TRACE, id, parent: id > 1 && 1, name: `step ${id}` })),
  );
  const early = Array.from({ length: 500 }, (_, n) => [END - 60, `early ${n}`, { trace_id: ID, span_id: hex(1, 16) }]);
  await tenant.push({ service_name: "shop" }, [...early, [END - 59, `late span_id=${hex(2, 16)}`, { trace_id: ID }]]);
  const page = await tenant.visit(t, `traces?id=${ID}&span=${hex(2, 16)}`);
  await checkLines(page.getByLabel("Details"), [`late span_id=${hex(2, 16)}`]);
  await link(page, "Logs of this span").click();
  await checkLines(page, [`late span_id=${hex(2, 16)}`]);

  await page.goBack();
  await page.getByLabel("Waterfall").getByText("step 3").click();
  await shows(page, "The first 500 log lines");
  await link(page, "Logs of this span").click();
  await shows(page, "No lines match.");
});

test("a search for a slow span opens it, and one for errors opens where they began", async (t) => {
  const tenant = newTenant();
  await tenant.sendSpans({ "service.name": "shop" }, [
    span({ id: 1, name: "root", failed: true }),
    span({ id: 2, parent: 1, name: "slow", seconds: 9 }),
    span({ id: 3, parent: 1, name: "broken", seconds: 0.1, failed: true }),
  ]);
  const page = await tenant.visit(t, ranged("traces"));
  for (const [query, name] of [
    ["{ duration > 5s }", "slow"],
    ["{ status = error }", "broken"],
  ]) {
    await ask(page, query);
    await shows(page, /matching span/);
    await link(page, "shop root").click();
    await page
      .getByLabel("Details")
      .getByRole("heading", { name: `shop ${name}` })
      .waitFor();
    await link(page, "Traces").click();
  }
});
