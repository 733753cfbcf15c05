// node logs.js URL COUNT: each library logs "line 0" to "line COUNT-1" with its default settings, as a service with its own name. Every other
// line is a warning with fields. The process runs until it is ended, because some libraries send only every few seconds.
const [url, count] = process.argv.slice(2);
const lines = Array.from({ length: Number(count) }, (_, i) => `line ${i}`);
const fields = { user: "u1", amount: 99.99, order: { id: 123 } };

function winston(app, options) {
  const Loki = require("winston-loki");
  const transport = new Loki({ host: url, labels: { app }, onConnectionError: console.error, ...options });
  const logger = require("winston").createLogger({ transports: [transport] });
  lines.forEach((line, i) => (i % 2 ? logger.warn(line, fields) : logger.info(line)));
}

function pino(app) {
  const create = require("pino");
  const logger = create(create.transport({ target: "pino-loki", options: { host: url, labels: { app } } }));
  lines.forEach((line, i) => (i % 2 ? logger.warn(fields, line) : logger.info(line)));
}

async function opentelemetry(app, exporterPackage) {
  const { LoggerProvider, BatchLogRecordProcessor } = require("@opentelemetry/sdk-logs");
  const exporter = new (require(exporterPackage).OTLPLogExporter)({ url: url + "/v1/logs" });
  const resource = require("@opentelemetry/resources").resourceFromAttributes({ "service.name": app });
  const provider = new LoggerProvider({ resource, processors: [new BatchLogRecordProcessor({ exporter })] });
  const logger = provider.getLogger("test");
  lines.forEach((body, i) =>
    logger.emit(i % 2 ? { body, severityNumber: 13, attributes: fields } : { body, severityText: "INFO" }),
  );
  await provider.shutdown();
}

async function elasticsearch(index) {
  const client = new (require("@elastic/elasticsearch").Client)({ node: url + "/elasticsearch" });
  const documents = lines.map((message, i) => ({
    "@timestamp": new Date(),
    message,
    ...(i % 2 ? { level: "warn", ...fields } : { level: "info" }),
  }));
  await client.info();
  const result = await client.helpers.bulk({
    datasource: documents,
    onDocument: () => ({ create: { _index: index } }),
    refreshOnCompletion: true,
  });
  if (result.successful !== lines.length) throw new Error(JSON.stringify(result));
}

setInterval(() => {}, 1000);
winston("winston-json", { json: true });
winston("winston-protobuf");
pino("pino");
Promise.all([
  opentelemetry("otel-json", "@opentelemetry/exporter-logs-otlp-http"),
  opentelemetry("otel-protobuf", "@opentelemetry/exporter-logs-otlp-proto"),
  elasticsearch("elastic"),
]).then(() => console.log("acknowledged"));
