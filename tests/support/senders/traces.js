// node traces.js HTTP_PORT GRPC_PORT UDP_PORT: each exporter of the OpenTelemetry SDK sends one trace, as a service with its own name. Prints the ids
// of the traces by these names, once they are exported.
const { context, trace, SpanKind, SpanStatusCode } = require("@opentelemetry/api");
const { resourceFromAttributes } = require("@opentelemetry/resources");
const { BasicTracerProvider, BatchSpanProcessor } = require("@opentelemetry/sdk-trace-base");
const [httpPort, grpcPort, udpPort] = process.argv.slice(2).map(Number);

const otlp = (kind, url) =>
  new (require("@opentelemetry/exporter-trace-otlp-" + kind).OTLPTraceExporter)({ url, timeoutMillis: 120000 });
const exporters = {
  json: otlp("http", `http://127.0.0.1:${httpPort}/v1/traces`),
  protobuf: otlp("proto", `http://127.0.0.1:${httpPort}/v1/traces`),
  grpc: otlp("grpc", `http://127.0.0.1:${grpcPort}`),
  jaeger: new (require("@opentelemetry/exporter-jaeger").JaegerExporter)({
    host: "127.0.0.1",
    port: udpPort,
    flushTimeout: 120000,
  }),
};

async function send([name, exporter]) {
  const resource = resourceFromAttributes({ "service.name": name });
  const processor = new BatchSpanProcessor(exporter, { exportTimeoutMillis: 120000 });
  const provider = new BasicTracerProvider({ resource, spanProcessors: [processor] });
  const tracer = provider.getTracer("shop", "1.0");
  const root = tracer.startSpan("GET /cart", {
    kind: SpanKind.SERVER,
    attributes: { user: "ü", items: 7, amount: 99.5, cached: false },
  });
  const child = tracer.startSpan(
    "SELECT",
    { kind: SpanKind.CLIENT, links: [{ context: root.spanContext() }] },
    trace.setSpan(context.active(), root),
  );
  child.addEvent("retry", { attempt: 2 }).setStatus({ code: SpanStatusCode.ERROR, message: "timeout" }).end();
  root.end();
  await provider.shutdown();
  return [name, root.spanContext().traceId];
}

setInterval(() => {}, 1000);
Promise.all(Object.entries(exporters).map(send)).then((ids) =>
  console.log("exported " + JSON.stringify(Object.fromEntries(ids))),
);
