//go:build system && !race

package memory

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/test/harness"
)

// A scalableLoad uses n connections, files or messages in a batch. Its connections stay open.
type scalableLoad struct {
	name  string
	usual int
	run   func(t *testing.T, s server, n int)
}

var scalableLoads = []scalableLoad{
	{"RocketMQ connections", 300, func(t *testing.T, s server, n int) { sends(t, s, n, "t", make([]byte, 1024), false) }},
	{"HTTP connections", 300, httpConnections},
	{"MQTT connections", 1000, mqttConnections},
	{"syslog connections", 250, syslogConnections},
	{"tailed files", 1000, tailedFiles},
	{"messages in a RocketMQ batch", 1000, func(t *testing.T, s server, n int) {
		entry, _ := message.AppendBatchEntry(nil, &message.Message{Body: make([]byte, 100)})
		sends(t, s, 10, "t", bytes.Repeat(entry, n), true)
	}},
	{"lines in an HTTP batch", 1000, func(t *testing.T, s server, n int) { posts(t, s, 10, "application/x-ndjson", lines(n, 100)) }},
}

// TestTenTimesTheUsualLoad gives each load a new sidecar, first at its usual size and then at ten times
// that. It asserts the memory limit, and only logs the processor time.
func TestTenTimesTheUsualLoad(t *testing.T) {
	for _, l := range scalableLoads {
		t.Run(l.name, func(t *testing.T) {
			s := startSidecarWith(t, 10, "{}")
			for _, n := range []int{l.usual, 10 * l.usual} {
				t.Run(fmt.Sprint(n), func(t *testing.T) {
					before := processorTime(t, s.child.PID())
					peak := peakDuring(t, s.child.PID(), func() { l.run(t, s, n) })
					each := (processorTime(t, s.child.PID()) - before) / time.Duration(n)
					if t.Logf("%d MiB of anonymous memory, %v of processor time each", peak>>20, each); peak > maxAnonymous {
						t.Errorf("the limit is %d MiB", maxAnonymous>>20)
					}
				})
				s.await(t, "mqtt", func(in ingest.DoorStatus) bool { return in.Figures.Sources == 0 })
				s.await(t, "syslog", func(in ingest.DoorStatus) bool { return in.Figures.Sources == 0 })
			}
		})
	}
}

// processorTime sums the running time of the threads of a process.
func processorTime(t *testing.T, pid int) (sum time.Duration) {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range threads {
		var running time.Duration
		text, _ := os.ReadFile(path) // the thread may have ended
		_, _ = fmt.Sscan(string(text), &running)
		sum += running
	}
	return sum
}

// input returns the status of one input.
func (s server) input(ctx context.Context, name string) (ingest.DoorStatus, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.http+"/v1/status", nil)
	if err != nil {
		return ingest.DoorStatus{}, err
	}
	req.Close = true
	response, err := harness.HTTPClient(nil).Do(req)
	if err != nil {
		return ingest.DoorStatus{}, err
	}
	defer func() { _ = response.Body.Close() }()
	var status struct{ Doors []ingest.DoorStatus }
	if err := json.NewDecoder(response.Body).Decode(&status); err != nil {
		return ingest.DoorStatus{}, err
	}
	for _, in := range status.Doors {
		if in.Name == name {
			return in, nil
		}
	}
	return ingest.DoorStatus{}, fmt.Errorf("the status has no input %s", name)
}

// await waits until the status of an input meets a condition, and returns it.
func (s server) await(t *testing.T, name string, condition func(ingest.DoorStatus) bool) (in ingest.DoorStatus) {
	t.Helper()
	err := harness.Eventually(func(ctx context.Context) (err error) {
		if in, err = s.input(ctx, name); err == nil && !condition(in) {
			time.Sleep(20 * time.Millisecond) // so that status requests add little to the load
			err = fmt.Errorf("input %s has %d messages and %+v", name, in.Messages, in.Figures)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return in
}

// expectMessages runs send and waits until an input has stored exactly n more messages.
func (s server) expectMessages(t *testing.T, name string, n int, send func()) {
	t.Helper()
	want := s.await(t, name, func(ingest.DoorStatus) bool { return true }).Messages + int64(n)
	send()
	s.await(t, name, func(in ingest.DoorStatus) bool { return in.Messages == want })
}

// exchange writes a request and fails unless the response begins with want.
func exchange(conn net.Conn, request []byte, want string) error {
	_, writeErr := conn.Write(request)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(conn, got); string(got) != want {
		return fmt.Errorf("response %q, want %q (write: %w, read: %w)", got, want, writeErr, err)
	}
	return nil
}

func httpConnections(t *testing.T, s server, n int) {
	request := fmt.Appendf(nil, "POST /v1/topics/t/messages HTTP/1.1\r\nHost: %s\r\nContent-Length: 1024\r\n\r\n%s", s.http, strings.Repeat("x", 1024))
	parallel(t, s.http, n, func(_ int, conn net.Conn) error { return exchange(conn, request, "HTTP/1.1 200 ") })
}

func mqttConnections(t *testing.T, s server, n int) {
	// Each client logs in when it connects: the input waits 10 s for that, and opening all connections can take longer.
	conns := make([]net.Conn, n)
	for i := range conns {
		conns[i] = dial(t, s.mqtt)
		connect := mqttPacket(0x10, fmt.Appendf(nil, "\x00\x04MQTT\x04\x02\x00\x00\x00\x05%05d", i))
		if _, err := conns[i].Write(connect); err != nil {
			t.Fatal(err)
		}
	}
	publish := mqttPacket(0x32, append([]byte("\x00\x01t\x00\x01"), make([]byte, 1024)...)) // QoS 1
	useAtOnce(t, conns, func(_ int, conn net.Conn) error {
		return exchange(conn, publish, "\x20\x02\x00\x00\x40\x02\x00\x01") // CONNACK, PUBACK
	})
}

func syslogConnections(t *testing.T, s server, n int) {
	s.expectMessages(t, "syslog", n, func() {
		parallel(t, s.syslog, n, func(i int, conn net.Conn) error {
			_, err := fmt.Fprintf(conn, "<14>1 - host app - - - line %d\n", i)
			return err
		})
	})
}

func tailedFiles(t *testing.T, s server, n int) {
	s.expectMessages(t, "tail", n, func() {
		for i := range n {
			name := fmt.Sprintf("run-%d-job-%d.log", n, i)
			if err := os.WriteFile(filepath.Join(s.logs, name), []byte("the only line of "+name+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	})
}
