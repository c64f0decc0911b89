//go:build interop

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/testbin"
)

var (
	apacheFlush    = flag.String("apache-flush", "SYNC_FLUSH", "flushDiskType of Apache's pair in BenchmarkReplication")
	streamReplicas = flag.Int("stream-replicas", 2, "servers and replicas of the JetStream stream in BenchmarkReplication: 2 or 3")
)

// catchUpLoad fills the master before a slave starts. Its rates are those of the copy.
var catchUpLoad = load{name: "catch-up", conns: 4, inFlight: 256, batch: 1, share: 2}

// BenchmarkReplication measures sends to a synchronous pair and to three brokers with a quorum, beside a single flushed broker and two other replicated
// servers, and the catch-up of an empty slave beside a file copy. All nodes share this machine and its disk, and CPU
// time is that of all nodes of a group. The order is reversed in every second round.
func BenchmarkReplication(b *testing.B) {
	if *rounds < 1 || *runMessages < 10_000 || *streamReplicas < 2 || *streamReplicas > 3 {
		b.Fatal("-rounds must be at least 1, -messages at least 10000, and -stream-replicas 2 or 3")
	}
	s := speedRun{loads: selectLoads(b, cmp.Or(*speedLoads, "64x1,4x256")), results: make(map[series][]result), baselines: replicationBaselines}
	p := buildPrograms(b, testbin.NATSServer)
	servers := replicationServers(b, p, s.loads)
	for round := range *rounds {
		for _, server := range servers {
			b.Run(fmt.Sprintf("round-%d/%s", round+1, server.name), func(b *testing.B) { s.measure(b, server) })
		}
		b.Run(fmt.Sprintf("round-%d/catch-up", round+1), func(b *testing.B) { s.measureCatchUp(b, p, round%2 == 1) })
		slices.Reverse(servers)
	}
	s.loads = append(s.loads, catchUpLoad)
	s.print(b)
	fmt.Printf("sluice-pair flushes on both nodes before it acknowledges. apache-pair is a SYNC_MASTER with inSyncReplicas=2 and %s;\n"+
		"its slave acknowledges before it flushes. %s has %d servers with the default sync_interval, so it does not flush first.\n",
		*apacheFlush, jetStreamName(), *streamReplicas)
}

func replicationBaselines(server string) []string {
	switch {
	case server == "sluice-sync":
		return []string{"previous-sync"}
	case server == "sluice-trio":
		return []string{"sluice-sync", "previous-trio"}
	case strings.HasPrefix(server, "sluice-pair"):
		return []string{"sluice-sync", "previous-pair", "apache-pair", jetStreamName(), "file-copy"}
	}
	return nil
}

// measureCatchUp times an empty slave from its start until it is in sync, and a copy of the same log.
func (s *speedRun) measureCatchUp(b *testing.B, p programs, copyFirst bool) {
	b.ReportMetric(0, "ns/op")
	master := startReplica(b, p, "", "role: master, id: 1")
	master.awaitServing(b, 1)
	messages := catchUpLoad.messages(1)
	catchUpLoad.send(b, &master.runningServer, messages)
	logBytes := master.status(b).End
	type method struct {
		name string
		run  func()
	}
	methods := []method{
		{"sluice-pair", func() {
			startReplica(b, p, "", fmt.Sprintf("role: slave, id: 2, master: %q", master.peerAddress))
			master.awaitServing(b, 2)
		}},
		{"file-copy", func() { copyLog(b, filepath.Join(master.data, "broker", "commitlog"), logBytes) }},
	}
	if copyFirst {
		slices.Reverse(methods)
	}
	for _, m := range methods {
		master.awaitIdle(b)
		syscall.Sync()
		began := time.Now()
		m.run()
		seconds, key := time.Since(began).Seconds(), series{catchUpLoad.name, m.name}
		s.results[key] = append(s.results[key], result{rate: float64(messages) / seconds})
		b.ReportMetric(float64(logBytes)/seconds/1e6, m.name+"-MB/s")
	}
}

// copyLog copies the first bytes of a commit log into one file, and syncs it once. It reads and writes,
// because a file system may implement copy_file_range by sharing blocks.
func copyLog(b *testing.B, dir string, bytes int64) {
	names, err := filepath.Glob(filepath.Join(dir, strings.Repeat("[0-9]", 20)))
	must(b, err)
	target, err := os.Create(filepath.Join(b.TempDir(), "copy"))
	must(b, err)
	buffer := make([]byte, 1<<20)
	for _, name := range names {
		source, err := os.Open(name)
		must(b, err)
		n, err := io.CopyBuffer(struct{ io.Writer }{target}, io.LimitReader(source, bytes), buffer)
		must(b, err)
		must(b, source.Close())
		bytes -= n
	}
	if bytes != 0 {
		b.Fatalf("%s lacks %d bytes of the log", dir, bytes)
	}
	must(b, target.Sync())
	must(b, target.Close())
}
