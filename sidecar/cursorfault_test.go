package sidecar

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A list of cursors that has no room ends neither the sidecar nor its start: only what is
// forwarded can make room.
func TestNoRoomForANewLane(t *testing.T) { bubble(t, testNoRoomForANewLane) }

func testNoRoomForANewLane(t *testing.T) {
	dir := t.TempDir()
	ffs, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	var full atomic.Bool
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if full.Load() && op.Kind == faultfs.Write && strings.HasSuffix(op.Name, "cursors.json.tmp") {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	up := newScript(func(_ int, _ string, batch []message.Message) verdict { return take(len(batch)) })
	ups := map[string]forward.Sender{"core": up}
	s := start(t, dir, ups, func(o *setup) { o.Spool.FS, o.DefaultQueues = ffs, 1 })
	s.must("first", "1")
	s.drained("core", "first")
	full.Store(true)
	s.must("second", "2")
	up.has(t, "second/0", 1)
	s.stop()
}
