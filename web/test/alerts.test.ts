/* The order of alerts and SLOs, and their links. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sentAlerts } from "../src/alerts/active";
import { groupAlerts, type Alert } from "../src/alerts/groups";
import { numberText, tickTexts } from "../src/format";
import { notificationVerdict, probeNotifications } from "../src/alerts/notifications";
import { equalTo, matcherText, matchesAll, parseMatchers } from "../src/matchers";
import { runsOf } from "../src/series";
import { resultsOf, type Objective } from "../src/slo-results";
import { replaceFetch } from "./fetch";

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

test("an alert in ALERTS counts once for a pair, and not at all if it is Tidemark's own", () => {
  const series = (__name__: string, labels: object, value = 1) => ({
    metric: { __name__, alertname: "Down", ...labels },
    value: [0, String(value)] as [number, string],
  });
  const found = sentAlerts(
    [
      series("ALERTS", { job: "a", alertstate: "firing", prometheus_replica: "0" }),
      series("ALERTS", { job: "a", alertstate: "pending", prometheus_replica: "1" }),
      series("ALERTS_FOR_STATE", { job: "a", prometheus_replica: "0" }, 60),
      series("ALERTS_FOR_STATE", { job: "a", prometheus_replica: "1" }, 90),
      series("ALERTS", { job: "b", alertstate: "pending" }),
      series("ALERTS", { job: "own", alertstate: "firing" }),
      series("ALERTS", { job: "own", alertstate: "firing", cluster: "eu" }),
    ],
    [{ labels: { alertname: "Down", job: "own" }, state: "firing" }],
  );
  assert.deepEqual(
    found.map(({ labels, state, activeAt }) => [labels, state, activeAt]),
    [
      [{ alertname: "Down", job: "a" }, "firing", "1970-01-01T00:01:00.000Z"],
      [{ alertname: "Down", job: "b" }, "pending", ""],
    ],
  );
});

test("matchers are read as they are written, and match whole values", () => {
  const matchers = equalTo({ alertname: "A", "a.b": 'x",\\n\n}' });
  assert.deepEqual(parseMatchers(matchers.map(matcherText).join(",\n")), matchers);
  assert.equal(parseMatchers('a="b" and c'), null);
  assert.deepEqual(
    ["db1", "db1x"].map((host) => matchesAll(parseMatchers('{host=~"db\\d", zone!=a, }')!, { host })),
    [true, false],
  );
});

test("an alert fires after its condition has held without a gap", () => {
  const values = [0, 60, 180, 240, 300, 360].map((time): [number, string] => [time, "1"]);
  const runs = (hold: number) => runsOf([{ metric: {}, values }], 60, hold).map(({ start, end }) => `${start}-${end}`);
  assert.deepEqual([0, 90, 181].map(runs), [["180-360", "0-60"], ["300-360"], []]);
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

test("notifications are good only if all reach an Alertmanager", () => {
  const changes = [{}, { failing: 1 }, { failing: 2 }, { dropping: 1 }, { alertmanagers: 0 }, { rulers: 0 }];
  assert.deepEqual(
    changes.map(
      (change) => notificationVerdict({ rulers: 1, alertmanagers: 2, failing: 0, dropping: 0, ...change })[0],
    ),
    ["good", "warn", "bad", "bad", "warn", "bad"],
  );
});

test("an Alertmanager that is down is noticed before an alert fires", async (t) => {
  let silences: object | undefined;
  replaceFetch(t, (url) =>
    url.endsWith("silences") ? silences : { rulers: 1, alertmanagers: 1, failing: 0, dropping: 0 },
  );
  const probe = async () => (await probeNotifications(new AbortController().signal))[0];
  assert.equal(await probe(), "warn");
  silences = {};
  assert.equal(await probe(), "good");
});

test("an alert that is pending in Tidemark does not hide the same one that fires in a sender", () => {
  const labels = { alertname: "Down" };
  const sent = (more: object, state: string) =>
    sentAlerts([{ metric: { __name__: "ALERTS", alertstate: "firing", ...labels, ...more } }], [{ labels, state }]);
  assert.deepEqual(
    [sent({ cluster: "eu" }, "pending"), sent({ cluster: "eu" }, "firing"), sent({}, "pending")].map(
      (one) => one.length,
    ),
    [1, 0, 0],
  );
});
