/* The pages behind a pair of Prometheus that keeps scraping and alerting. test_web.py starts the empty process SENDERS, whose configuration
 * in SENDERS_CONFIG names the request metric thrift_calls_total, and lets a query of the tenant "large" read 100 series. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { checkAccess, checkWidth, eventually, loaded, open, row, write } from "./browser.mjs";

const { SENDERS, SENDERS_CONFIG } = process.env;

const now = () => Math.floor(Date.now() / 1000);
const STEP = 30;
const BEGUN = now() - 1800;
const ALERT_BEGUN = now() - 7200;

const pod = (app, n = 1) => `job="pods",namespace="shop",app="${app}",instance="${app}:${n}",pod="${app}-${n}"`;
const istio = (job, reporter, more) =>
  `job="${job}",instance="${job}:1",namespace="shop",reporter="${reporter}",destination_canonical_service="payment",destination_workload_namespace="shop",${more}`;
const linkerd = (more) => `job="linkerd-proxy",instance="emoji:4191",namespace="shop",deployment="emoji",${more}`;
const envoy = (prefix, more) => `${pod("edge")},envoy_http_conn_manager_prefix="${prefix}",${more}`;

/** All requests take less than `bound`, so the 95th percentile is 0.95 of it. */
const buckets = (name, labels, bound) => [
  [`${name}_bucket{${labels},le="${bound}"}`, 1],
  [`${name}_bucket{${labels},le="+Inf"}`, 1],
];

/** Each with its increase per second. */
const COUNTERS = [
  [`http_requests_total{${pod("cart")},code="200"}`, 20],
  [`process_cpu_seconds_total{${pod("cart")}}`, 0.5],
  [`http_requests_total{${pod("email")},code="200"}`, 80],
  ['container_cpu_usage_seconds_total{namespace="shop",pod="email-1",container="app"}', 0.25],
  ['container_cpu_usage_seconds_total{namespace="shop",pod="email-1"}', 0.25],
  /* Its requests in HTTP and gRPC add up. NotFound is no failure, and a metric without a status hides no other. */
  [`http_requests_total{${pod("ledger")}}`, 1000],
  [`http_server_requests_seconds_count{${pod("ledger")},status="200"}`, 2],
  [`grpc_server_handled_total{${pod("ledger")},grpc_code="NotFound"}`, 4],
  [`grpc_server_handled_total{${pod("ledger")},grpc_code="Internal"}`, 4],
  ...buckets("grpc_server_handling_seconds", pod("ledger"), 2),
  /* The service, its sidecar in two jobs, and the sidecar of its caller count the same requests. */
  [`http_requests_total{${pod("payment")},code="200"}`, 7],
  ...["envoy-stats", "merged"].flatMap((job) => [
    [`istio_requests_total{${istio(job, "destination", 'response_code="200",grpc_response_status="0"')}}`, 4],
    [`istio_requests_total{${istio(job, "destination", 'response_code="200",grpc_response_status="14"')}}`, 3],
    [`istio_requests_total{${istio(job, "destination", 'response_code="503"')}}`, 1],
    ...buckets("istio_request_duration_milliseconds", istio(job, "destination", 'response_code="200"'), 100),
  ]),
  [`istio_requests_total{${istio("envoy-stats", "source", 'response_code="200"')}}`, 8],
  [`response_total{${linkerd('direction="inbound",classification="success"')}}`, 9],
  [`response_total{${linkerd('direction="inbound",classification="failure"')}}`, 3],
  [`response_total{${linkerd('direction="inbound",classification="success",target_port="4191"')}}`, 100],
  [`response_total{${linkerd('direction="outbound",classification="success"')}}`, 100],
  ...buckets("response_latency_ms", linkerd('direction="inbound"'), 200),
  [`envoy_http_downstream_rq_xx{${envoy("ingress_http", 'envoy_response_code_class="2"')}}`, 49],
  [`envoy_http_downstream_rq_xx{${envoy("ingress_http", 'envoy_response_code_class="5"')}}`, 1],
  [`envoy_http_downstream_rq_xx{${envoy("admin", 'envoy_response_code_class="2"')}}`, 100],
  [`envoy_http_downstream_rq_xx{${envoy("egress_http", 'envoy_response_code_class="2"')}}`, 100],
  ['thrift_calls_total{job="legacy",side="server",handler="search",result="ok"}', 2],
  ['thrift_calls_total{job="legacy",side="server",handler="search",result="timeout"}', 3],
  ['thrift_calls_total{job="legacy",side="client",handler="search",result="ok"}', 100],
  ...buckets("thrift_call_milliseconds", 'job="legacy",handler="search"', 400),
];

const GAUGES = [
  ...["cart", "ledger", "payment", "edge", "worker"].map((app) => [`up{${pod(app)}}`, 1]),
  [`up{${pod("cart", 2)}}`, 0],
  [`up{${pod("email")}}`, 0],
  ['up{job="envoy-stats",instance="envoy-stats:1",namespace="shop"}', 1],
  ['up{job="linkerd-proxy",instance="emoji:4191",namespace="shop",deployment="emoji"}', 1],
  ['up{job="node",instance="a"}', 0],
  ['queue_length{job="shop/batch"}', 3],
  [`process_resident_memory_bytes{${pod("cart")}}`, 2 ** 20],
  ['container_memory_working_set_bytes{namespace="shop",pod="email-1",container="app"}', 2 ** 30],
  ['ALERTS{alertname="Watchdog",alertstate="firing",severity="none"}', 1],
  ...["a", "b"].flatMap((replica) => [
    [`ALERTS{alertname="TargetDown",alertstate="firing",${pod("email")},prometheus_replica="${replica}"}`, 1],
    [`ALERTS_FOR_STATE{alertname="TargetDown",${pod("email")},prometheus_replica="${replica}"}`, ALERT_BEGUN],
  ]),
];
const RESTARTS = 'kube_pod_container_status_restarts_total{namespace="shop",pod="email-1",container="app"}';

/* The samples reach some minutes ahead, so the rates are the same however long a test takes. */
let next = BEGUN;
async function visit(t, address) {
  let text = "";
  for (; next < now() + 300; next += STEP) {
    const counted = COUNTERS.map(([series, rate]) => [series, rate * (next - BEGUN)]);
    for (const [series, value] of [...counted, ...GAUGES, [RESTARTS, next < BEGUN + 900 ? 1 : 4]])
      text += `${series} ${value} ${1000 * next}\n`;
  }
  if (text) await write(SENDERS, text);
  return open(t, `${SENDERS}/#${address}`);
}

/** Opens a page as a tenant. Choosing it in the settings would first load the page of another. */
async function visitAs(t, tenant, address) {
  const page = await open(t, SENDERS + "/ready");
  await page.evaluate((tenant) => localStorage.setItem("tidemark.settings", JSON.stringify({ tenant })), tenant);
  await page.goto(`${SENDERS}/#${address}`);
  return page;
}

const rowsOf = async (page, label) =>
  (await page.getByRole("region", { name: label, exact: true }).locator("tbody tr").allInnerTexts()).map((text) =>
    text.replace(/\s+/g, " ").trim(),
  );
const checkRows = (page, label, expected) =>
  eventually(async () => assert.deepEqual(await rowsOf(page, label), expected));

test("the requests of gRPC, meshes and configured metrics count once, and other jobs are listed", async (t) => {
  const page = await visit(t, "services");
  await checkRows(page, "Services", [
    "email shop down 1 of 1 target down 80/s 0 % – TargetDown",
    "search failing 5/s 60 % 380 ms",
    "payment shop failing 8/s 50 % 95 ms",
    "ledger shop failing 10/s 40 % 1.9 s",
    "emoji shop failing 12/s 25 % 190 ms",
    "edge shop degraded 50/s 2 % –",
    "cart shop degraded 1 of 2 targets down 20/s 0 % –",
  ]);
  await checkRows(page, "Jobs without known request metrics", [
    "node node 1 1 Show metrics",
    "worker shop pods 1 0 Show metrics",
    "batch shop shop/batch 0 0 Show metrics",
  ]);
  await checkAccess(page, "services of a sender");
  await page.getByRole("link", { name: "payment shop" }).click();
  await page.getByRole("img", { name: "Graph of the rate" }).waitFor();
  await loaded(page);
  assert.deepEqual(await page.locator(".problem").allTextContents(), []);
});

test("the alert of a pair is shown once, and leads to the pods of its service", async (t) => {
  const page = await visit(t, "overview");
  await page.getByText("1 alert firing.").waitFor();
  await page.getByText("1 other job has targets down. 2 jobs or services have no known requests.").waitFor();
  await page.getByRole("link", { name: "TargetDown" }).click();
  await page.getByText("2 alerts firing, 0 pending. Senders have evaluated them").waitFor();
  await row(page, /email.*2h/);
  await page.getByRole("link", { name: "email", exact: true }).click();
  await checkRows(page, "Pods", ["email-1 down 3 0.25 1 GiB"]);
  await page.getByRole("img", { name: "Graph: Memory" }).waitFor();
  await checkAccess(page, "pods");

  await page.goto(`${SENDERS}/#services?service=cart`);
  await checkRows(page, "Pods", ["cart-2 down – – –", "cart-1 up – 0.5 1 MiB"]);
});

test("a pair without deduplication is named with its settings", async (t) => {
  const lines = ["a", "b"].map((replica) => `up{${pod("cart")},prometheus="k8s",prometheus_replica="${replica}"} 1`);
  const body = lines.map((line) => `${line} ${1000 * (now() - STEP)}`).join("\n");
  const request = { method: "POST", headers: { "X-Scope-OrgID": "pair" }, body };
  assert.equal((await fetch(SENDERS + "/api/v1/import/prometheus", request)).status, 204);
  const page = await visitAs(t, "pair", "overview");
  await page.getByText("set ha.replica_label to prometheus_replica, and ha.cluster_label to prometheus.").waitFor();
});

test("growth leads to its owner, metric and label, and the proposed rule drops only these series", async (t) => {
  const tenant = { "X-Scope-OrgID": "growing" };
  const send = async (lines) => {
    const response = await fetch(SENDERS + "/api/v1/import/prometheus", {
      method: "POST",
      headers: tenant,
      body: lines.join("\n"),
    });
    assert.equal(response.status, 204);
  };
  /* A sample each minute, for 20 minutes around a time. */
  const logins = (namespace, users, time) =>
    Array.from({ length: 20 * users }, (_, n) => {
      const ms = 1000 * (time + 60 * (Math.floor(n / users) - 12));
      return `logins_total{namespace="${namespace}",user_id="${n % users}"} 1 ${ms}`;
    });
  await send([...logins("shop", 2, now() - 86400), ...logins("bank", 50, now() - 86400)]);
  await send([...logins("shop", 40, now()), ...logins("bank", 50, now())]);
  const page = await visitAs(t, "growing", "usage");
  await checkRows(page, "Owners", ["bank 50 55.6 % 0", "shop 40 44.4 % +38"]);
  await checkRows(page, "Growth", ["logins_total +38 shop +38 user_id from 2 to 40 values Reduce …"]);

  await checkRows(page, "Unused metrics", ["logins_total 90 100.0 % never Reduce …"]);
  await page.getByRole("region", { name: "Growth" }).getByRole("button").click();
  await page.getByText("Without it, 1 of 40 series would remain.").waitFor();
  /* The sentence goes on with bytes once the old samples are in a block. */
  await page.getByText("This saves 40 active series, and each day about 58k samples").waitFor();
  await page.getByText("Queries have been recorded for less than 35 days").waitFor();
  await checkAccess(page, "reduce");

  const rule = await page.getByLabel("Rule that drops the series", { exact: true }).innerText();
  const head = "limits:\n  tenants:\n";
  await writeFile(
    SENDERS_CONFIG,
    (await readFile(SENDERS_CONFIG, "utf8")).replace(head, () => rule + "\n"),
  );
  assert.equal((await fetch(SENDERS + "/-/reload", { method: "POST" })).status, 200);
  await send(["shop", "bank"].map((namespace) => `logins_total{namespace="${namespace}",user_id="late"} 1`));
  const { data } = await (await fetch(SENDERS + '/api/v1/series?match[]={user_id="late"}', { headers: tenant })).json();
  assert.deepEqual(
    data.map((one) => one.namespace),
    ["bank"],
  );

  await page.getByRole("button", { name: "Close" }).click();
  await page.getByRole("region", { name: "Growth" }).getByRole("link", { name: "shop" }).click();
  await checkRows(page, "Growth", ["logins_total +38 user_id from 2 to 40 values Reduce …"]);
});

test("a store with more series than a query may read has statistics, and the last of many labels counts", async (t) => {
  const labels = Array.from({ length: 55 }, (_, n) => `a${n}="x"`);
  const lines = Array.from({ length: 300 }, (_, n) => (n < 3 ? `wide{${labels},z="${n}"} 1` : `many{n="${n}"} 1`));
  const request = { method: "POST", headers: { "X-Scope-OrgID": "large" }, body: lines.join("\n") };
  assert.equal((await fetch(SENDERS + "/api/v1/import/prometheus", request)).status, 204);
  const page = await visitAs(t, "large", "usage");
  await page.getByText("Cannot count the active series.").waitFor();
  await row(page, /__name__=many.*297/);
  await page.getByRole("link", { name: "__name__=wide" }).click();
  await page.getByText("3 series had samples").waitFor();
  await eventually(async () => assert.equal((await rowsOf(page, "Labels with the most values"))[0], "z 3"));
});

test("long metric names and label values leave room for the other columns", async (t) => {
  const [name, value] = ["long_".repeat(20) + "total", "/slice".repeat(20)];
  const request = { method: "POST", headers: { "X-Scope-OrgID": "long" }, body: `${name}{job="a",id="${value}"} 1` };
  assert.equal((await fetch(SENDERS + "/api/v1/import/prometheus", request)).status, 204);
  const page = await visitAs(t, "long", "usage");
  await row(page, new RegExp(`${name}.*Reduce`));
  await loaded(page);
  await checkWidth(page, "usage");
  await page.getByRole("link", { name: "id", exact: true }).click();
  await page.getByRole("region", { name: "Values", exact: true }).getByText(value).waitFor();
  await checkWidth(page, "the values of a label");
});

test("the pages ask nothing that counts as a use of a metric", async () => {
  const { data } = await (await fetch(SENDERS + "/api/v1/status/top_queries")).json();
  const queries = data.filter(({ endpoint }) => /^\/api\/v1\/query(_range)?$/.test(endpoint));
  assert.ok(queries.length > 0);
  assert.deepEqual(
    queries.filter(({ browse }) => !browse),
    [],
  );
});

test("a process with metrics_only shows neither logs nor traces, and no error about them", async (t) => {
  const { METRICS_ONLY } = process.env;
  const series = `http_requests_total{${pod("cart")},code="200"}`;
  const lines = Array.from({ length: 21 }, (_, n) => `${series} ${n} ${(now() - (20 - n) * STEP) * 1000}`);
  await write(METRICS_ONLY, lines.join("\n"));
  const page = await open(t, `${METRICS_ONLY}/#overview`);
  await page.getByText("In the last 5 minutes: samples.").waitFor();
  await page.goto(`${METRICS_ONLY}/#services?service=cart`);
  await page.getByText("From request metrics.").waitFor();
  await loaded(page);
  assert.equal(await page.getByText(/^(Logs|Traces)$|not found/).count(), 0);
  await page.goto(`${METRICS_ONLY}/#logs`);
  await page.getByText("Logs and traces are turned off").waitFor();
});
