//go:build interop

package bench

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// serverKind selects the loads that a server is measured under.
type serverKind int

const (
	nullServer serverKind = iota
	asyncBroker
	syncBroker
	mqttServer
	asyncDisk // no server: bare writes
	syncDisk  // no server: bare writes, each with an fdatasync
)

// A speedServer is a contender of BenchmarkSpeed. Its name ends in its flush mode, if it has one.
type speedServer struct {
	name  string
	kind  serverKind
	share float64 // of the load's messages
	start func(b *testing.B) runningServer
}

// A runningServer serves until the benchmark that started it ends.
type runningServer struct {
	process
	address string
	round   int // earlier rounds that this process has served
}

func speedServers(b *testing.B) []speedServer {
	dir := b.TempDir()
	run(b, "go", "build", "-o", dir, "github.com/sluicemq/sluice/cmd/sluice", "./mochi")
	sluice := filepath.Join(dir, "sluice")
	self := func(*testing.B) runningServer { return runningServer{process: process(os.Getpid())} }
	servers := []speedServer{{"null", nullServer, 1, listenerStarter(sluice, "bench", "null", "--listen")}}
	servers = append(servers, sluiceServers("sluice", sluice)...)
	servers = append(servers, speedServer{"mochi", mqttServer, 1, listenerStarter(filepath.Join(dir, "mochi"))},
		speedServer{"disk-async", asyncDisk, 1, self}, speedServer{"disk-sync", syncDisk, 1, self})
	if *speedPrevious != "" {
		previous, err := filepath.Abs(*speedPrevious)
		must(b, err)
		servers = append(servers, sluiceServers("previous", previous)...)
	}
	if *speedApache {
		servers = append(servers, apacheServers(b)...)
	}
	return servers
}

// listenerStarter returns a function that runs a command line with a free address as its last argument.
func listenerStarter(argv ...string) func(*testing.B) runningServer {
	return func(b *testing.B) runningServer {
		address := freeAddress(b)
		return runningServer{process: startServer(b, b.TempDir(), address, append(argv[:len(argv):len(argv)], address)...), address: address}
	}
}

// sluiceServers returns two brokers and a sidecar. Each round starts them on an empty directory.
func sluiceServers(name, binary string) []speedServer {
	starter := func(config string) func(*testing.B) runningServer {
		return func(b *testing.B) runningServer {
			dir, address := b.TempDir(), freeAddress(b)
			must(b, os.WriteFile(filepath.Join(dir, "config"), fmt.Appendf(nil, "data: data\n"+config, address), 0o600))
			return runningServer{process: startServer(b, dir, address, binary, "run", "-c", "config"), address: address}
		}
	}
	const broker = "roles: [broker]\nbroker: {listen: %q, namesrv: [], vip_channel: false, flush: "
	// No lane forwards the topic, so the upstream is never dialed.
	const sidecar = `roles: [sidecar]
sidecar:
  flush: sync
  doors: {rocketmq: {listen: "127.0.0.1:0"}, http: {listen: ""}, mqtt: {listen: %[1]q, routes: [{filter: "#", topic: telemetry}]}}
  upstreams: {core: {kind: rocketmq, namesrv: [%[1]q]}}
  lanes: [{topics: [other], upstream: core}]
`
	return []speedServer{
		{name + "-async", asyncBroker, 1, starter(broker + "async}")},
		{name + "-sync", syncBroker, 1, starter(broker + "sync}")},
		{name + ".mqtt-sync", mqttServer, 1, starter(sidecar)},
	}
}

// apacheServers returns Apache's 5.4.0 broker in both flush modes, or nothing without Java and Maven.
func apacheServers(b *testing.B) []speedServer {
	for _, tool := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			b.Logf("not measuring Apache's broker: %v", err)
			return nil
		}
	}
	script, err := filepath.Abs("../interop/java/run")
	must(b, err)
	run(b, script, "build")
	return []speedServer{
		{"apache-async", asyncBroker, 0.5, apacheStarter(b, script, "ASYNC_FLUSH", asyncBroker)},
		{"apache-sync", syncBroker, 0.5, apacheStarter(b, script, "SYNC_FLUSH", syncBroker)},
	}
}

// apacheStarter starts and warms up a broker. The process lives through all rounds, to keep its compiled
// code, and is suspended while other servers are measured. The returned function resumes it.
func apacheStarter(b *testing.B, script, flush string, kind serverKind) func(*testing.B) runningServer {
	dir, address := b.TempDir(), freeAddress(b)
	portOf := func(address string) string {
		_, port, err := net.SplitHostPort(address)
		must(b, err)
		return port
	}
	// By default the broker rejects a send that has waited for 200 ms, which a full window can cause.
	s := runningServer{address: address, process: startServer(b, dir, address, "env", "HEAP=2g", "PATH="+os.Getenv("PATH"),
		script, "broker", dir, portOf(address), "", "flushDiskType="+flush, "haListenPort="+portOf(freeAddress(b)),
		"brokerFastFailureEnable=false", "osPageCacheBusyTimeOutMills=60000", "syncFlushTimeout=60000", "diskMaxUsedSpaceRatio=95")}
	for _, l := range selectLoads(b, *speedLoads) {
		if run, messages := l.run(kind), int(l.share*float64(*runMessages)/2); run != nil {
			l.warmUp(b, s, kind, messages)
			run(b, s, messages)
		}
	}
	s.signal(b, syscall.SIGSTOP)
	return func(b *testing.B) runningServer {
		s.signal(b, syscall.SIGCONT)
		b.Cleanup(func() { s.signal(b, syscall.SIGSTOP) })
		s.round++
		return s
	}
}

func (p process) signal(b *testing.B, signal syscall.Signal) { must(b, syscall.Kill(int(p), signal)) }
