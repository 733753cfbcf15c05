"""For each number on its input, sends so many failed spans to the Jaeger agent at the port in its argument."""
import sys

from opentelemetry.exporter.jaeger.thrift import JaegerExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import set_tracer_provider

provider = TracerProvider()
set_tracer_provider(provider)
provider.add_span_processor(BatchSpanProcessor(JaegerExporter("127.0.0.1", int(sys.argv[1]))))
for line in sys.stdin:
    for _ in range(int(line)):
        with provider.get_tracer("shop").start_as_current_span("POST /orders") as span:
            span.record_exception(ValueError("declined"))
    provider.force_flush()
    print(flush=True)
