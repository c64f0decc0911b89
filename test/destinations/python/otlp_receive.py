"""An OTLP/HTTP receiver that appends the readings of otlp_send.py to a file. Arguments: PORT API_KEY FILE."""
import gzip
import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

PROTOBUF = "application/x-protobuf"
port, api_key, path = sys.argv[1:]


def spans(body):
    for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
        for scope in resource.scope_spans:
            yield from (span.name for span in scope.spans)


def logs(body):
    for resource in ExportLogsServiceRequest.FromString(body).resource_logs:
        for scope in resource.scope_logs:
            yield from (record.body.string_value for record in scope.log_records)


def points(body):
    for resource in ExportMetricsServiceRequest.FromString(body).resource_metrics:
        for scope in resource.scope_metrics:
            yield from (point.as_int for metric in scope.metrics for point in metric.gauge.data_points)


class Receiver(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        decode = {"/v1/traces": spans, "/v1/logs": logs, "/v1/metrics": points}.get(self.path)
        if self.headers["X-Api-Key"] != api_key:
            return self.send_error(401)
        if decode is None:
            return self.send_error(404)
        if self.headers["Content-Type"] != PROTOBUF:
            return self.send_error(415)
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        with open(path, "a") as file:
            file.writelines(f"{reading}\n" for reading in decode(body))
        self.send_response(200)
        self.send_header("Content-Type", PROTOBUF)
        self.send_header("Content-Length", "0")
        self.end_headers()


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
ThreadingHTTPServer(("127.0.0.1", int(port)), Receiver).serve_forever()
