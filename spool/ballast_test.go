package spool

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// The disk is full, and another program takes the ballast's space a millisecond after its deletion.
func TestDispatchUsesTheBallastAtOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, disk, _ := faulty(t, nil)
		synctest.Wait()
		var freed atomic.Pointer[time.Time]
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Remove && filepath.Base(op.Name) == "ballast" {
				freed.CompareAndSwap(nil, new(time.Now()))
			}
			at := freed.Load()
			if op.Kind == faultfs.Write && strings.Contains(op.Name, "consumequeue") && (at == nil || time.Since(*at) >= time.Millisecond) {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		q := s.Queue("TopicTest", 0)
		put(t, s, q, "acknowledged")
		time.Sleep(time.Second)
		if q.Max() != 1 {
			t.Error("the acknowledged message cannot be read")
		}
		disk.SetHook(nil)
	})
}
