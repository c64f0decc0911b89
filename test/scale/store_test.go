//go:build system

package scale

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/test/crash/lossyfs"
	"github.com/sluicemq/sluice/test/harness"
)

const coldTopic = "cold"

// filledStore returns the directory of a stopped server that holds about size bytes.
func filledStore(t *testing.T, segment string, size int64) string {
	t.Helper()
	dir := t.TempDir()
	s := harness.NewServer(t, dir, "flush: async, max_message: 1MiB, store: {segment: "+segment+"}")
	s.Start()
	fill(t, s, size)
	s.Child.Stop()
	return dir
}

// onDisk is the size of a stored 1 KiB message, including its queue and index entries.
const onDisk = 1300

// fill sends messages of 1 KiB as fast as they are accepted.
func fill(t *testing.T, s *harness.Server, size int64) *latencies {
	t.Helper()
	took, err := flow{addr: s.Broker, request: sends(coldTopic, topicQueues, bodySize), connections: 4, burst: 256, count: size / onDisk}.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return took
}

// mountLossy mounts backing through lossyfs, with an empty page cache, until the test ends.
// It skips the test unless it runs as root.
func mountLossy(t *testing.T, backing string) (disk *lossyfs.FS, dir string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	dir = t.TempDir()
	disk, err := lossyfs.Mount(backing, dir)
	must(t, err)
	t.Cleanup(func() { must(t, disk.Unmount()) })
	return disk, dir
}

// logOffset returns the log offset that a call accesses; ok is false for files outside the log.
func logOffset(op faultfs.Op) (offset int64, ok bool) {
	base, err := strconv.ParseInt(filepath.Base(op.Name), 10, 64)
	return base + op.Off, err == nil && filepath.Base(filepath.Dir(op.Name)) == "commitlog"
}
