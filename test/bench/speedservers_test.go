//go:build interop

package bench

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/testbin"
)

type wireProtocol int

const (
	overRemoting wireProtocol = iota
	overNATS
	overMQTT
	overGRPC
)

// A speedServer is a contender of BenchmarkSpeed in one flush mode.
type speedServer struct {
	name     string
	protocol wireProtocol
	flush    flushMode
	share    float64 // of the load's messages
	start    func(b *testing.B) runningServer
}

func loadsWith(flush flushMode, loads []load) []load {
	return slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return l.flush != flush })
}

// A runningServer serves until the benchmark that started it ends.
type runningServer struct {
	process
	replicas    []process // the other nodes of its group
	java        bool
	address     string
	grpcAddress string
	round       int // earlier rounds that this process has served
	stored      int // messages sent in this round
}

func (s runningServer) nodes() []process { return append([]process{s.process}, s.replicas...) }

// cpuTime returns the CPU time of all nodes. It leaves out Java's compilers, which are idle in a server that has run for long.
func (s runningServer) cpuTime(b *testing.B) (total time.Duration) {
	for _, p := range s.nodes() {
		if total += p.cpuTime(b); s.java {
			total -= p.compilerTime(b)
		}
	}
	return total
}

// awaitIdle returns the CPU time once the server has finished its deferred work, such as dispatch, indexing and
// flushes. It waits for at most 3 s.
func (s runningServer) awaitIdle(b *testing.B) time.Duration {
	const window = 150 * time.Millisecond
	cpu, idle := s.cpuTime(b), 10*time.Millisecond
	if s.java {
		idle = 40 * time.Millisecond * time.Duration(len(s.nodes())) // Apache's broker polls
	}
	for range 3 * time.Second / window {
		before := cpu
		time.Sleep(window)
		if cpu = s.cpuTime(b); cpu-before < idle {
			break
		}
	}
	return cpu
}

// speedServers returns the contenders. The slower ones get a smaller share of each load.
func speedServers(b *testing.B, loads []load) (servers []speedServer) {
	p := buildPrograms(b, testbin.NATSServer)
	modes := slices.DeleteFunc([]flushMode{asyncFlush, syncFlush}, func(m flushMode) bool { return len(loadsWith(m, loads)) == 0 })
	apache := apacheServers(b, modes, loads)
	for i, flush := range modes {
		servers = append(servers, speedServer{"floor", overRemoting, flush, 1, p.floorStarter(flush, loadsWith(flush, loads))})
		for _, each := range p.builds(b) {
			servers = append(servers, each.broker(each.name+" broker", flush), each.sidecar(flush))
		}
		if apache != nil {
			servers = append(servers, apache[i])
		}
		servers = append(servers, p.singleStream(flush))
	}
	if len(loadsWith("", loads)) > 0 {
		servers = append(servers, speedServer{"mosquitto", overMQTT, "", 1, startMosquitto})
		for _, each := range p.builds(b) {
			servers = append(servers, each.mqttSidecar("flushed"), each.mqttSidecar("written"))
		}
	}
	return servers
}

// floorStarter returns a function that runs `sluice bench floor` with space for the loads and their warm-ups.
func (p programs) floorStarter(flush flushMode, loads []load) func(*testing.B) runningServer {
	var sent, pulled int
	for _, l := range loads {
		if l.kind == sends {
			sent += l.messages(1) + l.messages(1)/10
		} else if sent < l.messages(1) {
			pulled = l.messages(1)
		}
	}
	return func(b *testing.B) runningServer {
		address := freeAddress(b)
		return runningServer{address: address, process: startServer(b, b.TempDir(), address, filepath.Join(string(p), "sluice"),
			"bench", "floor", "--listen", address, "--flush", string(flush), "--segment", fmt.Sprint((sent+pulled)*recordBytes))}
	}
}

// starter returns a function that runs sluice on an empty directory. config is a format with the address to listen
// on as its argument.
func (s build) starter(config string) func(*testing.B) runningServer {
	return func(b *testing.B) runningServer {
		address := freeAddress(b)
		return runningServer{address: address, process: s.start(b, address, fmt.Sprintf("data: data\n"+config, address), "sluice", "run")}
	}
}

func (s build) broker(name string, flush flushMode) speedServer {
	const config = "roles: [broker]\nbroker: {listen: %q, namesrv: [], vip_channel: false, flush: "
	return speedServer{name, overRemoting, flush, 1, s.starter(config + string(flush) + "}")}
}

// sidecarConfig has no lane for the topics of the loads, so the upstream is never dialed.
const sidecarConfig = `roles: [sidecar]
sidecar:
  upstreams: {core: {kind: rocketmq, namesrv: [%[1]q]}}
  routes: [{topics: [other], upstream: core}]
`

// sidecar returns a sidecar that stores what its RocketMQ input accepts in the default stream.
func (s build) sidecar(flush flushMode) speedServer {
	const inputs = `  inputs: {rocketmq: {listen: %[1]q, vip_channel: false}, http: {listen: ""}}`
	return speedServer{s.name + " sidecar", overRemoting, flush, 1, s.starter(sidecarConfig + inputs + "\n  flush: " + string(flush))}
}

func (s build) mqttSidecar(ack string) speedServer {
	const inputs = `  inputs: {rocketmq: {listen: "127.0.0.1:0"}, http: {listen: ""}, mqtt: {listen: %[1]q, topic_map: [{filter: "#", topic: telemetry}]}}`
	stream := "\n  streams: [{name: all, topics: [telemetry], ack: " + ack + "}]"
	return speedServer{s.name + ", ack: " + ack, overMQTT, "", 1, s.starter(sidecarConfig + inputs + stream)}
}
