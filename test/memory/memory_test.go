//go:build system && !race

package memory

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// maxAnonymous is the promised limit in bytes. The race detector multiplies memory, so these tests
// are not built with it.
const maxAnonymous = 96 << 20

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A server is a process under load, with the addresses of its inputs.
type server struct {
	child                        *harness.Child
	remoting, http, mqtt, syslog string
	logs                         string // the directory whose *.log files are tailed
}

func startBroker(t *testing.T) server {
	s := harness.NewServer(t, t.TempDir(), "flush: async")
	s.Start()
	return server{child: s.Child, remoting: s.Broker}
}

// startSidecar starts a sidecar that forwards all topics while it is under load.
func startSidecar(t *testing.T) server { return startSidecarWith(t, 1, "{}") }

// startSidecarWith multiplies the default connection limits of MQTT and syslog by factor, and gives
// each network input the rate limits.
func startSidecarWith(t *testing.T, factor int, rates string) server {
	upstream := harness.NewServer(t, t.TempDir(), "flush: async")
	upstream.Start()
	s := server{remoting: harness.FreeAddr(t), http: harness.FreeAddr(t), mqtt: harness.FreeAddr(t), syslog: harness.FreeAddr(t), logs: t.TempDir()}
	s.child = harness.Launch(t, "sidecar", harness.WriteConfig(t, "sidecar", `
roles: [sidecar]
data: %s
sidecar:
  flush: async
  inputs:
    rocketmq: {listen: "%s", limits: &rates %s}
    http: {listen: "%s", limits: *rates}
    mqtt: {listen: "%s", topic_map: [{filter: "#", topic: t}], max_connections: %d, limits: *rates}
    syslog: {tcp: "%s", max_connections: %d, limits: *rates}
    tail: {files: [{paths: ["%s/*.log"], topic: files}]}
  upstreams: {up: {kind: rocketmq, namesrv: ["%s"]}}
  routes: [{topics: ["*"], upstream: up}]
`, t.TempDir(), s.remoting, rates, s.http, s.mqtt, 1024*factor, s.syslog, 256*factor, s.logs, upstream.Namesrv))
	s.child.Ready(harness.BrokerAnswers(s.remoting))
	return s
}

func TestPeakMemoryOfABroker(t *testing.T) {
	checkLoads(t, startBroker, tinyElements, tinyBatches, largeSends, manyConnections, slowConsumers, forwardedBatches)
}

func TestPeakMemoryOfASidecar(t *testing.T) {
	checkLoads(t, startSidecar, tinyBatches, largeSends, manyConnections, slowConsumers, largeBodies, tinyLines, largePublishes, eventReaders)
}

// checkLoads runs the loads one after the other against one process, so that each meets what the
// earlier ones have left.
func checkLoads(t *testing.T, start func(*testing.T) server, loads ...load) {
	s := start(t)
	for _, l := range loads {
		t.Run(l.name, func(t *testing.T) {
			peak := peakDuring(t, s.child.PID(), func() { l.run(t, s) })
			if t.Logf("%d MiB of anonymous memory", peak>>20); peak > maxAnonymous {
				t.Errorf("the limit is %d MiB", maxAnonymous>>20)
			}
		})
	}
}

// peakDuring samples the anonymous memory of a process while f runs, and returns the most in bytes.
func peakDuring(t *testing.T, pid int, f func()) int {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	result := make(chan int, 1)
	go func() {
		peak := 0
		for last := false; !last; time.Sleep(2 * time.Millisecond) {
			last = ctx.Err() != nil
			peak = max(peak, anonymous(pid))
		}
		result <- peak
	}()
	f()
	stop()
	peak := <-result
	if peak == 0 {
		t.Fatal("cannot read the memory of the process")
	}
	return peak
}

// anonymous returns 0 if the process is gone.
func anonymous(pid int) (bytes int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	_, _ = fmt.Sscan(rest, &bytes)
	return bytes << 10
}
