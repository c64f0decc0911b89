package delay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/offline"
)

func TestScanFindsWhatWaitsOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, due := t.TempDir(), time.Now().Add(time.Hour).UnixMilli()
		s := start(t, dir, func(_ *Options, so *spool.Options) { so.SegmentBytes, so.MaxBytes = 64<<10, 256<<10 })
		local := at(due, "local copy")
		local.SetProperty(PropertyLocal, "true")
		s.send(at(due, "moved"), at(due, "recalled"), local)
		flood(t, s, 300<<10)
		h := message.RecallHandle{Topic: "t", Time: outOf(due, false) + 1, UniqueKey: "key-recalled"}
		if o, err := s.Recall(t.Context(), h, time.Now(), host); err != nil || o != Recalled {
			t.Fatalf("recall: %v, %v", o, err)
		}
		synctest.Wait()
		restore := backUp(t, dir, progressFiles...)
		s.send(in(time.Second, "released"), at(due, "new"))
		s.await(1)
		s.stop()
		restore(dir) // as after a crash

		stopped, err := offline.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer stopped.Close()
		scan, err := NewScan(dir)
		if err == nil {
			_, err = stopped.Walk(t.Context(), offline.Walk{Record: func(v *message.View) bool { scan.Add(v); return true }})
		}
		if err != nil {
			t.Fatal(err)
		}
		var found []message.Message
		err = scan.Each(stopped.Record, func(m *message.Message) error {
			if when, _ := duetime.Of(m); m.Topic != "t" || when.UnixMilli() != due {
				t.Errorf("%s is for %s at %s", m.Body, m.Topic, when)
			}
			found = append(found, *m)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		wantBodies(t, found, "moved", "new")
	})
}
