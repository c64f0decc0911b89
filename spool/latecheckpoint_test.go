package spool

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A killedStore is a store whose process is killed and started again, so that its unsynced writes stay at risk.
type killedStore struct {
	*testing.T
	o      Options
	ffs    *faultfs.FS
	topics int
	acked  int // messages in each topic
}

func newKilledStore(t *testing.T, topics int, packed bool) *killedStore {
	k := &killedStore{T: t, o: testOptions(t, t.TempDir()), topics: topics}
	var err error
	k.ffs, err = faultfs.New(k.o.Dir)
	k.must(err)
	k.o.FS, k.o.PackQueues, k.o.QueueFileEntries = k.ffs, packed, 2
	return k
}

func (k *killedStore) must(err error) {
	k.Helper()
	if err != nil {
		k.Fatal(err)
	}
}

// send adds a message to each topic.
func (k *killedStore) send(s *Spool) {
	var b Batch
	for i := range k.topics {
		_, err := b.Add(s.Queue(fmt.Sprint("T", i), 0), msg(fmt.Sprint(k.acked)))
		k.must(err)
	}
	k.must(s.Append(&b))
	k.must(s.WaitDurable(k.Context(), b.End()))
	k.acked++
	k.must(s.queues.DispatchAll())
}

// checkPowerCut opens what a power cut leaves now. The messages of an unfinished send may be there too.
func (k *killedStore) checkPowerCut(op faultfs.Op) {
	o := testOptions(k.T, filepath.Join(k.TempDir(), "cut"))
	o.PackQueues, o.QueueFileEntries = k.o.PackQueues, k.o.QueueFileEntries
	k.must(k.ffs.Crash(newRand(uint64(op.N)), o.Dir))
	s := mustOpen(k.T, o)
	defer func() { k.must(s.Close()) }()
	all := []string{"0", "1", "2", "3"}
	for i := range k.topics {
		got := bodies(k.T, s, s.Queue(fmt.Sprint("T", i), 0))
		if len(got) < k.acked || len(got) > len(all) || !slices.Equal(got, all[:len(got)]) || len(s.Losses()) > 0 {
			k.Fatalf("power cut before call %d, %s %s: T%d has %q of %d; losses %v", op.N, op.Kind, op.Name, i, got, k.acked, s.Losses())
		}
	}
}

func TestPowerCutAfterAKillSample(t *testing.T) {
	fixture.Slow(t)
	powerCutAfterAKill(t, 11)
}

// powerCutAfterAKill cuts the power before the calls of a recovery, of the next send and of the checkpoint
// that the recovery has left for later.
func powerCutAfterAKill(t *testing.T, stride int) {
	for name, c := range map[string]struct {
		topics, packAbove int
		packed            bool
	}{"files": {3, 100, false}, "packed": {70, 100, true}, "packed by the replay": {3, 2, false}} {
		for _, checkpointed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", checkpoint ", checkpointed), func(t *testing.T) {
				k := newKilledStore(t, c.topics, c.packed)
				s := mustOpen(t, k.o)
				if k.send(s); checkpointed {
					k.must(s.checkpoints.save())
				}
				k.send(s)
				k.send(s)
				k.must(s.Close())
				abovePacked(t, c.packAbove)
				k.ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
					if op.Kind != faultfs.Read && op.N%stride == 0 {
						k.checkPowerCut(op)
					}
					return nil
				})
				s = mustOpen(t, k.o)
				if packed := s.queues.FileEntries() == 0; packed != (c.packed || c.topics > c.packAbove) {
					t.Errorf("packed is %v after the recovery", packed)
				}
				k.send(s)
				k.must(s.stop())
			})
		}
	}
}

func TestAStartAfterAKillLeavesTheCheckpointToRun(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		k := newKilledStore(t, 3, false)
		s := mustOpen(t, k.o)
		for range 2 { // before the first checkpoint, and after one
			k.send(s)
			k.must(s.Close())
			k.ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if op.Kind == faultfs.Sync && strings.Contains(op.Name, consumequeue.FilesDir) {
					t.Errorf("the start synced %s", op.Name)
				}
				return nil
			})
			s = mustOpen(t, k.o)
			k.ffs.SetHook(nil)
			wantEach(t, s, k.topics, k.acked)
			stop := start(t, s)
			time.Sleep(time.Second)
			if synctest.Wait(); s.checkpoints.Offset() != s.log.End() {
				t.Errorf("the checkpoint is at %d of %d after a second", s.checkpoints.Offset(), s.log.End())
			}
			stop()
			s = mustOpen(t, k.o)
		}
		k.must(s.Close())
	})
}
