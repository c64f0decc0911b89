//go:build interop

package bench

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testbin"
)

type wireProtocol int

const (
	overRemoting wireProtocol = iota
	overNATS
	overMQTT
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
	replicas []process // the other nodes of its group
	address  string
	round    int // earlier rounds that this process has served
	stored   int // messages sent in this round
}

// cpuTime returns the CPU time of all nodes.
func (s runningServer) cpuTime(b *testing.B) time.Duration {
	total := s.process.cpuTime(b)
	for _, p := range s.replicas {
		total += p.cpuTime(b)
	}
	return total
}

// awaitIdle returns the CPU time once the server has finished its deferred work, such as dispatch, indexing and
// flushes. It waits for at most 3 s, because a JVM may go on compiling.
func (s runningServer) awaitIdle(b *testing.B) time.Duration {
	const window = 150 * time.Millisecond
	cpu := s.cpuTime(b)
	for range 3 * time.Second / window {
		before := cpu
		time.Sleep(window)
		if cpu = s.cpuTime(b); cpu-before < window/15 {
			break
		}
	}
	return cpu
}

// speedServers returns the contenders. The slower ones get a smaller share of each load.
func speedServers(b *testing.B, loads []load) (servers []speedServer) {
	p, script := buildPrograms(b, testbin.NATSServer), ""
	if *speedApache {
		script = apacheScript(b)
	}
	for _, flush := range []flushMode{asyncFlush, syncFlush} {
		loads := loadsWith(flush, loads)
		if len(loads) == 0 {
			continue
		}
		servers = append(servers, speedServer{"Floor", overRemoting, flush, 1, p.floorStarter(flush, loads)})
		for _, each := range p.builds(b) {
			servers = append(servers, each.broker(each.name+" broker", flush), each.sidecar(flush))
		}
		if script != "" {
			apache := startApache(b, script, "", "flushDiskType="+strings.ToUpper(string(flush))+"_FLUSH")
			servers = append(servers, speedServer{"Apache", overRemoting, flush, 0.2, keepWarm(b, apache, loads, 0.5)})
		}
		servers = append(servers, p.singleStream(flush))
	}
	servers = append(servers, speedServer{"mosquitto", overMQTT, "", 1, startMosquitto})
	for _, each := range p.builds(b) {
		servers = append(servers, each.mqttSidecar("flushed"), each.mqttSidecar("written"))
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
  lanes: [{topics: [other], upstream: core}]
`

// sidecar returns a sidecar that stores what its RocketMQ input accepts in the default stream.
func (s build) sidecar(flush flushMode) speedServer {
	const inputs = `  doors: {rocketmq: {listen: %[1]q, vip_channel: false}, http: {listen: ""}}`
	return speedServer{s.name + " sidecar", overRemoting, flush, 1, s.starter(sidecarConfig + inputs + "\n  flush: " + string(flush))}
}

func (s build) mqttSidecar(ack string) speedServer {
	const inputs = `  doors: {rocketmq: {listen: "127.0.0.1:0"}, http: {listen: ""}, mqtt: {listen: %[1]q, routes: [{filter: "#", topic: telemetry}]}}`
	stream := "\n  streams: [{name: all, topics: [telemetry], ack: " + ack + "}]"
	return speedServer{s.name + ", ack: " + ack, overMQTT, "", 1, s.starter(sidecarConfig + inputs + stream)}
}

// apacheScript builds Apache's 5.4.0 servers and returns the script that runs them, or "" without Java and Maven.
func apacheScript(b *testing.B) string {
	for _, tool := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			b.Logf("not measuring Apache's broker: %v", err)
			return ""
		}
	}
	script, err := filepath.Abs("../interop/java/run")
	must(b, err)
	run(b, script, "build")
	return script
}

// startApache starts a broker with further properties. namesrv may be empty.
func startApache(b *testing.B, script, namesrv string, properties ...string) runningServer {
	dir, address := b.TempDir(), freeAddress(b)
	portOf := func(address string) string {
		_, port, err := net.SplitHostPort(address)
		must(b, err)
		return port
	}
	// By default the broker rejects a send that has waited for 200 ms, which a full window can cause.
	argv := append([]string{"env", "HEAP=2g", "PATH=" + os.Getenv("PATH"), script, "broker", dir, portOf(address), namesrv,
		"haListenPort=" + portOf(freeAddress(b)), "brokerFastFailureEnable=false", "osPageCacheBusyTimeOutMills=60000",
		"syncFlushTimeout=60000", "diskMaxUsedSpaceRatio=95"}, properties...)
	return runningServer{address: address, process: startServer(b, dir, address, argv...)}
}

// keepWarm warms up a Java server with a share of each load. The server lives through all rounds, to keep its
// compiled code, and is suspended while other servers are measured. The returned function resumes it.
func keepWarm(b *testing.B, s runningServer, loads []load, share float64) func(*testing.B) runningServer {
	for _, l := range loads {
		l.warmUp(b, &s, overRemoting, l.messages(share))
		l.run(overRemoting)(b, &s, l.messages(share))
	}
	s.stored = 0
	s.signal(b, syscall.SIGSTOP)
	return func(b *testing.B) runningServer {
		s.signal(b, syscall.SIGCONT)
		b.Cleanup(func() { s.signal(b, syscall.SIGSTOP) })
		s.round++
		return s
	}
}

// signal signals all nodes.
func (s runningServer) signal(b *testing.B, signal syscall.Signal) {
	for _, p := range append([]process{s.process}, s.replicas...) {
		must(b, syscall.Kill(int(p), signal))
	}
}
