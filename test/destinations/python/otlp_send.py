"""Exports the readings FROM to TO, in turn as a span, a log record and a data point. The environment configures the SDK."""
import sys

from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

TIMEOUT = 60  # seconds, for a busy machine

traces, logs = TracerProvider(), LoggerProvider()
traces.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(timeout=TIMEOUT)))
logs.add_log_record_processor(BatchLogRecordProcessor(OTLPLogExporter(timeout=TIMEOUT)))
metrics = MeterProvider([PeriodicExportingMetricReader(OTLPMetricExporter(timeout=TIMEOUT))])
gauge = metrics.get_meter("test").create_gauge("reading")

for n in range(int(sys.argv[1]), int(sys.argv[2])):
    if n % 3 == 0:
        traces.get_tracer("test").start_span(str(n)).end()
    elif n % 3 == 1:
        logs.get_logger("test").emit(body=str(n))
    else:
        gauge.set(n, {"n": n})
for provider in traces, logs, metrics:
    provider.shutdown()
