/* Builds and sends OTLP in JSON. Times are seconds from NOW. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";

export const NOW = Math.floor(Date.now() / 1000);
export const nanoseconds = (time) => `${Math.round((NOW + time) * 1000)}000000`;
export const attributes = (pairs) =>
  Object.entries(pairs).map(([key, stringValue]) => ({ key, value: { stringValue } }));
export const times = (from, to, step) =>
  Array.from({ length: Math.ceil((to - from) / step) }, (_, n) => from + n * step);

export const resource = (name, environment, version = "1.0") => ({
  attributes: attributes({
    "service.name": name,
    "service.namespace": "travel",
    "service.instance.id": `${name}-${environment}`,
    "service.version": version,
    "deployment.environment.name": environment,
  }),
});

export const span = (name, time, seconds, { parent, kind = 2, failed, tags = {} } = {}) => ({
  traceId: parent?.traceId ?? randomBytes(16).toString("hex"),
  spanId: randomBytes(8).toString("hex"),
  parentSpanId: parent?.spanId,
  name,
  kind,
  startTimeUnixNano: nanoseconds(time),
  endTimeUnixNano: nanoseconds(time + seconds),
  status: { code: failed ? 2 : 0 },
  attributes: attributes(tags),
});

export const line = (time, severityText, stringValue) => ({
  timeUnixNano: nanoseconds(time),
  severityText,
  body: { stringValue },
});

const KEYS = { traces: ["Spans", "spans"], logs: ["Logs", "logRecords"], metrics: ["Metrics", "metrics"] };

/** `groups` has pairs of a resource and its items. */
export async function send(base, signal, groups) {
  const [kind, key] = KEYS[signal];
  const body = JSON.stringify({
    ["resource" + kind]: groups.map(([resource, items]) => ({ resource, ["scope" + kind]: [{ [key]: items }] })),
  });
  const response = await fetch(`${base}/v1/${signal}`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body,
  });
  assert.ok(response.ok, await response.text());
}

/** Returns the metric of a server with so many requests a second for each status, from an hour ago until `end`. */
export const requests = (rates, end) => ({
  name: "http.server.request.duration",
  unit: "s",
  histogram: {
    aggregationTemporality: 2,
    dataPoints: Object.entries(rates).flatMap(([status, rate]) =>
      times(-3600, end + 1, 60).map((time) => {
        const count = rate * (time + 3660);
        return {
          timeUnixNano: nanoseconds(time),
          attributes: attributes({ "http.response.status_code": status }),
          count,
          sum: count / 20,
          explicitBounds: [0.1],
          bucketCounts: [count, 0],
        };
      }),
    ),
  },
});

export async function valueOf(base, query) {
  const { data } = await (await fetch(`${base}/api/v1/query?${new URLSearchParams({ query })}`)).json();
  return Number(data?.result[0]?.value[1]);
}
