"""A service with OpenTelemetry's SDK. For each number on its input, it handles so many requests and exports them.

Its argument is `http` or `grpc`. Everything else comes from the SDK's environment variables."""
import importlib
import logging
import sys

from opentelemetry.instrumentation.logging.handler import LoggingHandler
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation, View
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import SpanKind


def exporters(name):
    return importlib.import_module("opentelemetry.exporter.otlp.proto.%s.%s_exporter" % (sys.argv[1], name))


traces, logs = TracerProvider(), LoggerProvider()
traces.add_span_processor(BatchSpanProcessor(exporters("trace").OTLPSpanExporter()))
logs.add_log_record_processor(BatchLogRecordProcessor(exporters("log").OTLPLogExporter()))
metrics = MeterProvider(
    [PeriodicExportingMetricReader(exporters("metric").OTLPMetricExporter())],
    views=[View(instrument_name="order.value", aggregation=ExponentialBucketHistogramAggregation())],
)
tracer, meter, log = traces.get_tracer("shop"), metrics.get_meter("shop"), logging.getLogger("shop")
log.addHandler(LoggingHandler(logger_provider=logs))
orders = meter.create_counter("orders")
durations, values = meter.create_histogram("order.duration", "s"), meter.create_histogram("order.value")

for line in sys.stdin:
    for i in range(int(line)):
        with tracer.start_as_current_span("POST /orders", kind=SpanKind.SERVER):
            with tracer.start_as_current_span("INSERT", kind=SpanKind.CLIENT):
                log.error("the payment was declined", extra={"名前": "<a&b>"})
            orders.add(1)
            durations.record(0.25)
            values.record(1 + i)
    for provider in (traces, logs, metrics):
        provider.force_flush()
    print(flush=True)
