//go:build interop

package bench

import (
	"bytes"
	"cmp"
	"flag"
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
)

var apacheWarmUp = flag.Duration("apache-warm-up", 3*time.Minute, "how long Apache's brokers get to compile their code")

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

// apacheServers returns Apache's broker in each flush mode, or nil if it is not measured.
func apacheServers(b *testing.B, modes []flushMode, loads []load) (servers []speedServer) {
	if !*speedApache || len(modes) == 0 {
		return nil
	}
	script := apacheScript(b)
	if script == "" {
		return nil
	}
	running := map[flushMode]*runningServer{}
	for _, flush := range modes {
		s := startApache(b, script, "", "flushDiskType="+strings.ToUpper(string(flush))+"_FLUSH")
		running[flush] = &s
		servers = append(servers, speedServer{"Apache", overRemoting, flush, 0.2, resumer(s)})
	}
	warmUpAndSuspend(b, running, overRemoting, loads)
	return servers
}

// startApache starts a broker with further properties. namesrv may be empty.
func startApache(b *testing.B, script, namesrv string, properties ...string) runningServer {
	return startApacheWithGRPC(b, script, namesrv, "", properties...)
}

// startApacheWithGRPC starts the broker inside a proxy, unless grpcAddress is empty. The proxy listens on that port of every address.
func startApacheWithGRPC(b *testing.B, script, namesrv, grpcAddress string, properties ...string) runningServer {
	dir, address := b.TempDir(), freeAddress(b)
	portOf := func(address string) string {
		_, port, err := net.SplitHostPort(address)
		must(b, err)
		return port
	}
	command := []string{script, "broker"}
	if grpcAddress != "" {
		command = []string{"GRPC_PORT=" + portOf(grpcAddress), "REMOTING_PORT=" + portOf(freeAddress(b)), script, "grpcbroker"}
	}
	// By default the broker rejects a send that has waited for 200 ms, which a full window can cause. It also spins
	// until it first saves its transaction metrics. compilerTime needs threads that do not end.
	argv := slices.Concat([]string{"env", "HEAP=2g", "PATH=" + os.Getenv("PATH"), "JAVA_TOOL_OPTIONS=-XX:-UseDynamicNumberOfCompilerThreads"},
		command, []string{dir, portOf(address), namesrv,
			"haListenPort=" + portOf(freeAddress(b)), "brokerFastFailureEnable=false", "osPageCacheBusyTimeOutMills=60000",
			"syncFlushTimeout=60000", "diskMaxUsedSpaceRatio=95", "transactionMetricFlushInterval=500"}, properties)
	return runningServer{java: true, address: address, grpcAddress: grpcAddress, process: startServer(b, dir, cmp.Or(grpcAddress, address), argv...)}
}

// warmUpAndSuspend applies the loads to Java servers in rotation, until their warm-up time is over.
func warmUpAndSuspend(b *testing.B, servers map[flushMode]*runningServer, p wireProtocol, loads []load) {
	for i, began := 0, time.Now(); time.Since(began) < *apacheWarmUp; i++ {
		l := loads[i%len(loads)]
		s, messages := servers[l.flush], l.messages(0.1)
		if s == nil {
			continue
		}
		if l.warmUp(b, s, p, messages); l.kind == pulls {
			messages = 0 // all, because a pull is one request for many messages
		}
		l.run(p)(b, s, messages)
	}
	for _, s := range servers {
		s.signal(b, syscall.SIGSTOP)
	}
}

// resumer returns a function that resumes a Java server for one round. The server lives through all rounds, to keep
// its compiled code, and is suspended while others are measured.
func resumer(s runningServer) func(*testing.B) runningServer {
	return func(b *testing.B) runningServer {
		s.signal(b, syscall.SIGCONT)
		b.Cleanup(func() { s.signal(b, syscall.SIGSTOP) })
		s.round++
		return s
	}
}

// compilerTime returns the CPU time of a JVM's compiler threads.
func (p process) compilerTime(b *testing.B) (total time.Duration) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", p))
	must(b, err)
	for _, thread := range threads {
		if name, _ := os.ReadFile(thread + "/comm"); !bytes.Contains(name, []byte(" CompilerThre")) { // other threads may have ended
			continue
		}
		stat, err := os.ReadFile(thread + "/schedstat")
		must(b, err)
		var cpu time.Duration
		_, err = fmt.Sscan(string(stat), &cpu)
		must(b, err)
		total += cpu
	}
	return total
}

// signal signals all nodes.
func (s runningServer) signal(b *testing.B, signal syscall.Signal) {
	for _, p := range s.nodes() {
		must(b, syscall.Kill(int(p), signal))
	}
}
