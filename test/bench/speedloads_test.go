//go:build interop

package bench

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	generator "github.com/sluicemq/sluice/internal/bench"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	bodyBytes = 1024
	// recordBytes is at least what the floor stores for a message, with its header and properties.
	recordBytes = 1200
)

type loadKind int

const (
	sends loadKind = iota
	pulls
	publishes        // MQTT with QoS 1
	echoes           // publishes whose clients subscribe to their own messages
	persistentEchoes // echoes in persistent sessions
)

// A flushMode pairs loads with servers. It is empty for MQTT, whose loads run on all of its servers.
type flushMode string

const (
	asyncFlush flushMode = "async"
	syncFlush  flushMode = "sync"

	flushInterval = 500 * time.Millisecond // of the floor, Sluice and Apache under asyncFlush
)

// A load is a workload of BenchmarkSpeed.
type load struct {
	name, title            string
	kind                   loadKind
	flush                  flushMode
	conns, inFlight, batch int
	share                  float64 // of -messages, so that each run takes about as long
}

var allLoads = []load{
	{"4x256-async", "4 × 256, `async`", sends, asyncFlush, 4, 256, 1, 2},
	{"4x256", "4 × 256, `sync`", sends, syncFlush, 4, 256, 1, 1.5},
	{"64x1", "64 × 1, `sync`", sends, syncFlush, 64, 1, 1, 0.3},
	{"1x1", "1 × 1, `sync`", sends, syncFlush, 1, 1, 1, 0.02},
	{"pull", "4 × 1 pulls of 32", pulls, asyncFlush, 4, 1, 32, 2},
	{"mqtt", "64 × 1", publishes, "", 64, 1, 1, 0.5},
	{"mqtt-16x20", "16 × 20", publishes, "", 16, 20, 1, 0.5},
	{"mqtt-1x1000", "1 × 1000", publishes, "", 1, 1000, 1, 0.5},
	{"mqtt-echo", "16 × 20, each subscribed to its own messages", echoes, "", 16, 20, 1, 0.25},
	{"mqtt-session", "the same in persistent sessions", persistentEchoes, "", 16, 20, 1, 0.25},
}

func selectLoads(b *testing.B, names string) (loads []load) {
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(allLoads, func(l load) bool { return l.name == name })
		if i < 0 {
			b.Fatalf("-loads: unknown load %q; want 4x256-async, 4x256, 64x1, 1x1, pull, mqtt, mqtt-16x20, mqtt-1x1000, mqtt-echo or mqtt-session", name)
		}
		loads = append(loads, allLoads[i])
	}
	return loads
}

// messages returns the length of a run for a server that gets a share of each load. It fills the window at least twice.
func (l load) messages(share float64) int {
	return max(int(l.share*share*float64(*runMessages)), 2*l.conns*l.inFlight*l.batch, 1000)
}

// run returns the function that applies the load in a protocol.
func (l load) run(p wireProtocol) func(b *testing.B, s *runningServer, messages int) result {
	switch {
	case p == overMQTT:
		return l.publish
	case p == overGRPC && l.kind == pulls:
		return l.receiveOverGRPC
	case p == overGRPC:
		return l.sendOverGRPC
	case p == overNATS && l.kind == pulls:
		return l.pullFromStream
	case p == overNATS:
		return l.publishToStream
	case l.kind == pulls:
		return l.pull
	}
	return l.send
}

// warmUp runs a tenth of the load. For pulls it first stores the messages, unless an earlier load has.
func (l load) warmUp(b *testing.B, s *runningServer, p wireProtocol, messages int) {
	if l.kind == pulls && s.stored < messages {
		load{conns: 4, inFlight: 256, batch: 1}.run(p)(b, s, messages)
		s.awaitIdle(b)
	}
	l.run(p)(b, s, messages/10)
}

// target gives each round a topic of its own, so that a pull reads recent messages.
func (l load) target(s *runningServer) generator.Target {
	return generator.Target{Addr: s.address, Topic: fmt.Sprintf("load-%d", s.round), Conns: l.conns, Timeout: harness.Patience}
}

func (l load) send(b *testing.B, s *runningServer, messages int) result {
	r, err := generator.Send(b.Context(), generator.SendOptions{
		Target: l.target(s), Count: int64(messages), Size: bodyBytes, InFlight: l.inFlight, Batch: l.batch, Queues: 4,
	})
	must(b, err)
	s.stored += messages
	return resultOf(r)
}

func (l load) pull(b *testing.B, s *runningServer, messages int) result {
	r, err := generator.Pull(b.Context(), generator.PullOptions{Target: l.target(s), Count: int64(messages), Batch: l.batch})
	must(b, err)
	return resultOf(r)
}

func resultOf(r generator.Result) result {
	return result{rate: r.MessagesPerSecond, p50: float64(r.P50.Microseconds()), p99: float64(r.P99.Microseconds())}
}
