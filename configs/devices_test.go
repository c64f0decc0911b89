package configs

import "testing"

func TestValidateDeviceDoors(t *testing.T) {
	const m, s, f = "sidecar.inputs.mqtt.", "sidecar.inputs.syslog.", "sidecar.inputs.tail."
	const mqtt, udp, files = m + "listen=127.0.0.1:1883", s + "udp=127.0.0.1:514", f + "files=[{paths: [/a/*.log], topic: a}]"
	validate(t, []validation{
		{"defaults", []string{mqtt, udp, files}, ""},
		{"only files", []string{files, "sidecar.inputs.rocketmq.listen=", "sidecar.inputs.http.listen="}, ""},
		{"shut door", []string{m + "topic_map=[{filter: a, topic: a}]"}, "while the input is disabled"},
		{"port of another door", []string{m + "listen=127.0.0.1:9801"}, "uses the port of"},
		{"socket of another door", []string{m + "listen=unix:/run/a.sock", "sidecar.inputs.http.unix.path=/run//a.sock"}, "is already used by sidecar.inputs.http.unix.path"},
		{"bad filter", []string{mqtt, m + "topic_map=[{filter: 'a/#/b', topic: a}]"}, "no MQTT topic filter"},
		{"hidden route", []string{mqtt, m + "topic_map=[{filter: '+/#', topic: a}, {filter: 'a/#', topic: b}]"}, "never reached"},
		{"wider route", []string{mqtt, m + "topic_map=[{filter: 'a/+/#', topic: a}, {filter: '+', topic: a}, {filter: 'a/#', topic: b}]"}, ""},
		{"bad placeholder", []string{mqtt, m + "feeds=[{topic: a, publish: 'a/{id}'}]"}, "{key}"},
		{"small queue", []string{mqtt, m + "max_queued=1MiB"}, "want 2MiB to 1GiB"},
		{"queue below the retained messages", []string{mqtt, m + "max_retained=8MiB", m + "max_queued=8MiB"}, "want 16MiB to 1GiB"},
		{"TLS over UDP", []string{udp, s + "tls.cert=a", s + "tls.key=b"}, "without tcp"},
		{"relative socket", []string{s + "unix=log"}, "absolute path"},
		{"recursive pattern", []string{f + "files=[{paths: ['/a/**/b'], topic: a}]"}, "parts of one name"},
		{"unknown format", []string{f + "files=[{paths: [/a], topic: a, format: json}]"}, "cri"},
		{"invalid start pattern", []string{f + "files=[{paths: [/a], topic: a, multiline_start: '('}]"}, "missing closing )"},
		{"long multi-line timeout", []string{f + "files=[{paths: [/a], topic: a, multiline_timeout: 1h}]"}, "multiline_timeout"},
		{"line over a message", []string{files, f + "max_line=5MiB"}, "sidecar.max_message"},
		{"clients of files", []string{files, f + "limits.client_messages=1"}, "do not apply to files"},
	})
}
