/* The order of alerts and SLOs, and their links. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { groupAlerts, isLogQL, silenceHref, type Alert } from "../src/alert-groups";
import { numberText, tickTexts } from "../src/format";
import { notificationWarning } from "../src/notifications";
import { resultsOf, type Objective } from "../src/slo-results";

const alert = (alertname: string, service: string, state: Alert["state"], severity: string, minute: number): Alert => ({
  labels: { alertname, service, severity },
  annotations: {},
  state,
  activeAt: `2026-01-01T00:0${minute}:00Z`,
  value: "1",
});

test("firing alerts come first, then the more severe and the older ones", () => {
  const alerts = [
    alert("Errors", "a", "pending", "critical", 0),
    alert("Slow", "b", "firing", "warning", 1),
    alert("Errors", "c", "firing", "critical", 3),
    alert("Errors", "b", "firing", "critical", 2),
    alert("Note", "a", "firing", "info", 0),
  ];
  const shape = (by: "alert" | "service", label: string) =>
    groupAlerts(alerts, by).map((group) => `${group.key}: ${group.alerts.map((one) => one.labels[label])}`);
  assert.deepEqual(shape("alert", "service"), [
    "firing Errors: b,c",
    "firing Slow: b",
    "firing Note: a",
    "pending Errors: a",
  ]);
  assert.deepEqual(shape("service", "alertname"), [
    "firing b: Errors,Slow",
    "firing c: Errors",
    "firing a: Note",
    "pending a: Errors",
  ]);
});

test("a silence has the labels of its alert", () => {
  const [form, filter] = silenceHref("http://manager:9093/am/api/v2/alerts", { alertname: "A", path: 'x"&y' })!.split(
    "?filter=",
  );
  assert.equal(form, "http://manager:9093/am/#/silences/new");
  assert.equal(decodeURIComponent(filter!), '{alertname="A",path="x\\"&y"}');
  assert.equal(silenceHref("javascript:alert(1)", {}), null);
});

test("rules on logs are told from those on metrics", () => {
  for (const query of [
    'rate({a="b"} |= "x" [5m]) > 1',
    'count_over_time({a="b"} != `x` [5m])',
    'sum(count_over_time({a=~"b"}[5m]))',
  ])
    assert.ok(isLogQL(query), query);
  for (const query of [
    'rate(x{a=~"b|c"}[5m])',
    'x{a="b"} != 0',
    'rate({__name__="x"}[5m])',
    'rate({"a.b", c="d"}[5m])',
  ])
    assert.ok(!isLogQL(query), query);
});

test("an SLO has a row for each service, the worst first", () => {
  const objective = (id: string): Objective => ({
    id,
    service: "shop",
    name: id,
    labels: { team: "t" },
    objective: 0.99,
    days: 30,
    budgetRemaining: null,
    currentBurnRate: null,
    periodCovered: null,
    alerts: [],
  });
  const series = (name: string, service: string, value: number, more = {}) => ({
    metric: { __name__: name, service, sloth_id: "a", team: "t", ...more },
    value: [0, String(value)] as [number, string],
  });
  const left = "slo:period_error_budget_remaining:ratio";
  const results = resultsOf(
    [objective("a"), objective("new")],
    [
      series(left, "fine", 0.9),
      series(left, "tight", 0.1),
      series(left, "missed", -2),
      series(left, "burning", 0.8),
      series("slo:current_burn_rate:ratio", "burning", 20, { sloth_window: "5m" }),
      series("ALERTS", "burning", 1, { alertname: "Burn", severity: "high" }),
    ],
  );
  assert.deepEqual(
    results.map((one) => [one.own.service, one.budgetRemaining, one.currentBurnRate, one.alerts.length]),
    [
      ["burning", 0.8, 20, 1],
      ["missed", -2, null, 0],
      [undefined, null, null, 0],
      ["tight", 0.1, null, 0],
      ["fine", 0.9, null, 0],
    ],
  );
});

test("the ticks of an axis differ", () => {
  assert.deepEqual(
    tickTexts([13630, 13631, 13632], (value, more) => numberText(value, "", more)),
    ["13.63k", "13.631k", "13.632k"],
  );
});

test("failed notifications give a warning, if the user may read their metrics", async (t) => {
  let [increasing, status] = ["none", 200];
  t.mock.method(globalThis, "fetch", async (_: string, { body }: { body: URLSearchParams }) => {
    const result = body.get("query")!.includes(increasing) ? [{ metric: {}, value: [0, "3"] }] : [];
    const answer = status === 200 ? { status: "success", data: { result } } : { status: "error", error: "forbidden" };
    return new Response(JSON.stringify(answer), { status });
  });
  assert.equal(await notificationWarning(), null);
  increasing = "tide_ruler_notification_failures_total";
  assert.match((await notificationWarning())!, /have failed/);
  increasing = "tide_ruler_alerts_refused_total";
  assert.match((await notificationWarning())!, /rejected/);
  status = 403;
  assert.equal(await notificationWarning(), null);
});
