/* Tests the ranking of services and the layout of their map. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Series } from "../src/api";
import { loadFleet, windowOf } from "../src/services/api";
import { fleetOf, historyOf, originsBehind, serviceKey, type Sources } from "../src/services/fleet";
import { layOut, type Edge } from "../src/services/layout";
import { releasesOf } from "../src/services/signals";
import { replaceFetch } from "./fetch";

const ERROR = "STATUS_CODE_ERROR";
const rate = (service: string, good: number, bad: number): Series[] => [
  { metric: { service }, value: [0, `${good}`] },
  { metric: { service, status_code: ERROR }, value: [0, `${bad}`] },
];
const call = (client: string, server: string, value: number): Series => ({
  metric: { client, server },
  value: [0, `${value}`],
});

const NOTHING: Sources = {
  window: 300,
  rates: [],
  latencies: [],
  requestRates: [],
  requestLatencies: [],
  usualRates: [],
  usualRequestRates: [],
  slowdowns: [],
  databaseLatencies: [],
  calls: [],
  failedCalls: [],
  targets: [],
  reporters: [],
  jobsWithoutRequests: [],
  alerts: [],
  slos: [],
  names: [],
};

test("the worst service is first, and that is where errors begin", () => {
  const fleet = fleetOf({
    ...NOTHING,
    rates: [
      ...rate("edge", 50, 50),
      ...rate("middle", 60, 40),
      ...rate("cause", 160, 40),
      ...rate("db", 9, 0),
      ...rate("spent", 9, 0),
    ],
    latencies: [{ metric: { service: "db" }, value: [0, "NaN"] }],
    calls: [
      call("edge", "middle", 100),
      call("middle", "cause", 100),
      call("cause", "db", 200),
      call("cause", "edge", 1),
    ],
    failedCalls: [call("edge", "middle", 40), call("middle", "cause", 40), call("cause", "db", 40)],
    alerts: [
      { labels: { service: "middle" }, annotations: {}, state: "firing" },
      { labels: { service: "db" }, annotations: {}, state: "pending" },
    ],
    slos: [{ service: "shop", name: "up", labels: { service: "spent" }, budgetRemaining: -1 }],
    names: ["logs-only", "db"],
  });
  assert.deepEqual(
    fleet.services.map(({ name, health, isOrigin }) => `${name} ${health}${isOrigin ? " origin" : ""}`),
    ["cause failing origin", "middle failing", "edge failing", "spent degraded", "db healthy", "logs-only unknown"],
  );
  assert.deepEqual([fleet.services[0].traffic, fleet.services[4].latency], [{ rate: 200, errors: 40 }, undefined]);
  assert.deepEqual(
    ["edge", "cause", "db"].map((name) => originsBehind(fleet, name).map((one) => one.name)),
    [["cause"], [], []],
  );
});

test("the state is that of the last minutes, and a service that has lost its requests is silent", () => {
  assert.deepEqual(
    [10, 120, 3600].map((end) => windowOf({ start: 0, end })),
    [60, 120, 300],
  );
  const { services } = fleetOf({
    ...NOTHING,
    rates: [...rate("idle", 0, 0), ...rate("rare", 0, 0), ...rate("recovered", 9, 0)],
    usualRates: [...rate("idle", 9, 0), ...rate("gone", 9, 0), ...rate("rare", 0.001, 0), ...rate("recovered", 5, 4)],
  });
  assert.deepEqual(
    services.map(({ name, health }) => `${name} ${health}`),
    ["gone silent", "idle silent", "recovered healthy", "rare unknown"],
  );
});

test("a single error does not make a quiet service failing", () => {
  const { services } = fleetOf({ ...NOTHING, rates: [...rate("once", 0.06, 0.004), ...rate("often", 0.01, 0.06)] });
  assert.deepEqual(
    services.map(({ name, health }) => `${name} ${health}`),
    ["often failing", "once degraded"],
  );
});

test("request metrics count for the services without spans", () => {
  const requests = (service: string, labels: Record<string, string>): Series => ({
    metric: { service, ...labels },
    value: [0, "1"],
  });
  const { services } = fleetOf({
    ...NOTHING,
    rates: [...rate("both", 9, 0), ...rate("untraced", 0, 0)],
    calls: [call("both", "db", 1)],
    requestRates: [
      requests("both", { request_outcome: "failure" }),
      requests("untraced", { request_outcome: "success" }),
      requests("otel", { request_outcome: "failure" }),
      requests("otel", { request_outcome: "success" }),
    ],
  });
  assert.deepEqual(
    services.map(({ name, health, traffic, isOrigin }) => [name, health, traffic!.rate, traffic!.errors, isOrigin]),
    [
      ["otel", "failing", 2, 1, false],
      ["both", "healthy", 9, 0, false],
      ["untraced", "healthy", 1, 0, false],
    ],
  );
});

test("environments are kept apart, and neither a new label nor a scrape job makes a service", () => {
  const within = (deployment_environment: string, rates: Series[]) =>
    rates.map((one) => ({ ...one, metric: { ...one.metric, deployment_environment } }));
  const rates = [...within("prod", rate("a", 99, 0)), ...within("test", rate("a", 1, 0))];
  const { services } = fleetOf({
    ...NOTHING,
    rates,
    usualRates: [...rate("a", 9, 0), ...within("dev", rate("a", 9, 0))],
    alerts: [
      { labels: { job: "pods" }, annotations: {}, state: "firing" },
      { labels: { app: "a", env: "test" }, annotations: {}, state: "firing" },
    ],
  });
  assert.deepEqual(
    services.map((one) => `${one.environment} ${one.health}`),
    ["test failing", "dev silent", "prod healthy"],
  );
});

test("neither staging nor background work hides that a service is silent", () => {
  const series = (metric: Series["metric"], value: number): Series => ({ metric, value: [0, `${value}`] });
  const staging = series({ service: "a", env: "staging" }, 1);
  const { services } = fleetOf({
    ...NOTHING,
    rates: [staging, series({ service: "b", span_kind: "SPAN_KIND_CLIENT" }, 1)],
    usualRates: [staging, ...rate("a", 70, 0), series({ service: "b", span_kind: "SPAN_KIND_CONSUMER" }, 9)],
  });
  assert.deepEqual(
    services.map((one) => `${one.name}/${one.environment} ${one.health}`),
    ["a/ silent", "b/ silent", "a/staging healthy"],
  );
});

test("targets belong to the service of their namespace, and spans outweigh a failed scrape", () => {
  const series = (metric: Series["metric"], value: number): Series => ({ metric, value: [0, `${value}`] });
  const { services, jobs } = fleetOf({
    ...NOTHING,
    rates: rate("traced", 9, 0),
    requestRates: ["a", "b"].map((namespace) => series({ service: "api", namespace, request_outcome: "success" }, 9)),
    targets: [
      series({ job: "pods", instance: "1", app: "api", namespace: "a" }, 0),
      series({ job: "pods", instance: "2", app: "api", namespace: "b" }, 1),
      series({ job: "pods", instance: "3", app: "api", namespace: "c" }, 0),
      series({ job: "pods", instance: "4", app: "traced", namespace: "a" }, 0),
    ],
    /* The address of the second pod was that of a pod of another service. */
    reporters: [series({ job: "pods", instance: "2", service: "api", namespace: "a" }, 1)],
  });
  assert.deepEqual(
    [services, jobs].map((list) => list.map((one) => `${one.name}/${one.namespace} ${one.health}`)),
    [["api/a down", "traced/ degraded", "api/b healthy"], ["api/c down"]],
  );
});

test("a job without `up` is listed, unless it is a service with requests", () => {
  const { jobs } = fleetOf({
    ...NOTHING,
    rates: rate("traced", 9, 0),
    targets: [{ metric: { job: "pods", instance: "1", app: "worker" }, value: [0, "1"] }],
    jobsWithoutRequests: ["pods", "shop/traced", "shop/batch"],
  });
  assert.deepEqual(
    jobs.map((one) => [one.name, one.namespace, one.pushedJob]),
    [
      ["worker", "", undefined],
      ["batch", "shop", "shop/batch"],
    ],
  );
});

test("a failed query makes no service silent", async (t) => {
  replaceFetch(t, (_, query) => (/^sum.*calls_total.*3600s/.test(query) ? { result: rate("a", 9, 0) } : undefined));
  const { services, problems } = await loadFleet({ start: 0, end: 3600 }, new AbortController().signal);
  assert.deepEqual(services, []);
  assert.ok(problems.includes("Cannot get the span metrics: down"), String(problems));
});

test("an estimate is named once, but no warning about the text of a query", async (t) => {
  const estimate = "PromQL warning: only downsampled data with a resolution of 1h is available";
  const warnings = [`${estimate} (1:5)`, `${estimate} (1:9)`, "PromQL warning: bucket label is missing (1:1)"];
  replaceFetch(t, (_, query) => (query ? { result: [] } : undefined), warnings);
  const { problems } = await loadFleet({ start: 0, end: 3600 }, new AbortController().signal);
  assert.deepEqual(
    problems.filter((text) => text.startsWith("PromQL")),
    [estimate],
  );
});

test("a release and its rollback are marked, but not the pauses of a canary", () => {
  const version = (version: string, counts: string): Series => ({
    metric: { version },
    values: [...counts].map((count, time) => [time, count]),
  });
  assert.deepEqual(releasesOf([version("1", "1111011"), version("2", "0101100")]), [
    { time: 1, text: "2" },
    { time: 5, text: "1" },
  ]);
});

test("the history of a service adds up its statuses, and keeps its gaps", () => {
  const rates: Series[] = [
    { metric: { service: "a", status_code: ERROR }, values: [[1, "2"]] },
    {
      metric: { service: "a" },
      values: [
        [0, "3"],
        [1, "4"],
      ],
    },
  ];
  assert.deepEqual(historyOf(rates, [0, 1, 2]).get(serviceKey({ service: "a" })), [
    { rate: 3, errors: 0 },
    { rate: 6, errors: 2 },
    null,
  ]);
});

test("the map has callers on the left, and columns of limited height", () => {
  const edges = Array.from({ length: 300 }, (_, n): Edge => ({
    client: `s${(n * 7) % ((1 + (n % 149)) >> 2 || 1)}`,
    server: `s${1 + (n % 149)}`,
  }));
  const columns = layOut(edges, 20);
  const columnOf = (name: string) => columns.findIndex((column) => column.includes(name));
  assert.deepEqual([columns.flat().length, new Set(columns.flat()).size], [150, 150]);
  assert.equal(Math.max(...columns.map((column) => column.length)), 20);
  assert.ok(edges.every(({ client, server }) => columnOf(client) < columnOf(server)));
  assert.deepEqual(layOut([...edges].reverse(), 20), columns);
});

test("cycles have a place on the map, and calls do not cross without need", () => {
  const edges = (text: string) => text.split(" ").map(([client, server]) => ({ client, server }));
  assert.deepEqual(layOut(edges("za ab bc ca cc"), 9), [["z"], ["a"], ["b"], ["c"]]);
  assert.deepEqual(layOut(edges("ab ba"), 9), [["a"], ["b"]]);
  const [left, right] = layOut(edges("ay bz cx"), 9);
  assert.deepEqual(left.map((name, row) => name + right[row]).sort(), ["ay", "bz", "cx"]);
});
