package kafka

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestRestoredSpoolRepeatsNothingAfterKafkaHasForgottenTheProducer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 40)
		first := r.start(new(forwardtest.NoteStore), "")
		for i := range 30 {
			forwardtest.SendAll(t, first, ms[i:i+1])
		}
		r.fail(kmsg.EndTxn, "", kerr.CoordinatorNotAvailable)
		if accepted, err := forwardtest.Send(t.Context(), first, forwardtest.Orders(0, ms[30:])); accepted != 0 || !errors.Is(err, forward.ErrUnavailable) {
			t.Fatalf("accepted %d without a commit: %v", accepted, err)
		}
		r.SetHook(nil)
		time.Sleep(2 * firstTransactionTimeout)
		r.Compact(CursorTopic)

		second := r.start(new(forwardtest.NoteStore), "")
		forwardtest.SendAll(t, second, ms)
		r.requireBodies("orders", ms)
		requireNoRanges(t, second)
	})
}

func TestOtherMessagesAtTheSameOffsetsAreNotSkipped(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, original, others := newRig(t), forwardtest.Spooled(0, 5), forwardtest.Spooled(0, 5)
		for i := range others {
			others[i].Body, others[i].BornTimestamp = []byte("other"), 1
		}
		forwardtest.SendAll(t, r.start(new(forwardtest.NoteStore), ""), original)
		forwardtest.SendAll(t, r.start(new(forwardtest.NoteStore), ""), others)
		r.requireBodies("orders", original, others)
	})
}

func TestClonesTakeTurnsWithoutDuplicates(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 30)
		a, b := r.start(new(forwardtest.NoteStore), ""), r.start(new(forwardtest.NoteStore), "")
		deliver(t, a, ms[:10])
		deliver(t, b, ms[:20])
		deliver(t, a, ms[10:])
		r.requireBodies("orders", ms)
	})
}

func TestReconnectingReadsOnlyAFewCursors(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 502)
		d := r.start(new(forwardtest.NoteStore), "")
		for i := range 500 {
			forwardtest.SendAll(t, d, ms[i:i+1])
		}
		r.fail(kmsg.EndTxn, "", kerr.CoordinatorNotAvailable)
		if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms[500:])); err == nil {
			t.Fatal("accepted without a commit")
		}
		r.SetHook(nil)
		r.Stop()
		r.MoveLeaders()
		r.Restart()
		before := r.FetchedBytes()
		r.fail(kmsg.ListOffsets, CursorTopic, kerr.KafkaStorageError) // after the initialization
		if accepted := sendAfterRestart(t, d, ms[500:]); accepted > 0 {
			t.Fatal("accepted without the cursor")
		}
		r.SetHook(nil)
		deliver(t, d, ms[500:])
		r.requireBodies("orders", ms)
		if fetched := r.FetchedBytes() - before; fetched > 2000 {
			t.Errorf("fetched %d bytes", fetched)
		}
	})
}

// A power cut takes a different part of each partition.
func TestLossOfRecordsBehindTheCursorIsRepaired(t *testing.T) {
	for _, idle := range []bool{true, false} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 30)
			d := r.start(new(forwardtest.NoteStore), "")
			forwardtest.SendAll(t, d, ms[:10])
			restore := r.BackUp("orders")
			forwardtest.SendAll(t, d, ms[10:20])
			if restore(); idle {
				time.Sleep(time.Minute)
			} else if accepted := sendAfterRestart(t, d, ms[20:]); accepted > 0 {
				t.Errorf("%d messages have overtaken the lost ones", accepted)
			}
			if n, _ := d.Ledger().Note(orders); n.LostFrom != 10 || n.LostTo != 20 {
				t.Fatalf("lost [%d, %d), want [10, 20)", n.LostFrom, n.LostTo)
			}
			d.Ledger().Resend(orders, 10)
			deliver(t, d, ms[10:])
			r.requireBodies("orders", ms)
		})
	}
}

func TestLossOfRecordsWithoutASavedPositionIsRepaired(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms, notes := newRig(t), forwardtest.Spooled(0, 30), new(forwardtest.NoteStore)
		forwardtest.SendAll(t, r.start(notes, ""), ms[:10])
		d := r.start(notes, "")
		forwardtest.SendAll(t, d, ms[10:20])
		r.CreateTopic("orders", 4, false)
		if accepted, _ := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms[20:])); accepted > 0 {
			t.Errorf("%d messages have overtaken the lost ones", accepted)
		}
		n, _ := d.Ledger().Note(orders)
		if ranges := d.Stats().Ranges; n.LostFrom != 0 || n.LostTo != 20 || len(ranges) > 0 {
			t.Errorf("lost [%d, %d), and reported %+v", n.LostFrom, n.LostTo, ranges)
		}
	})
}

func TestOmittedMarkersAreWritten(t *testing.T) {
	for _, c := range []struct {
		omitted           []string
		answered, restart bool
	}{
		{[]string{CursorTopic, "orders"}, true, false}, {[]string{CursorTopic, "orders"}, false, false}, {[]string{CursorTopic, "orders"}, false, true},
		{[]string{CursorTopic}, true, false}, {[]string{CursorTopic}, false, false},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms, notes := newRig(t), forwardtest.Spooled(0, 20), new(forwardtest.NoteStore)
			d := r.start(notes, "")
			forwardtest.SendAll(t, d, ms[:10])
			if r.OmitMarkers(c.omitted...); !c.answered {
				r.fail(kmsg.EndTxn, "", kerr.RequestTimedOut)
			}
			accepted, _ := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms[10:]))
			r.SetHook(nil)
			r.OmitMarkers()
			if c.restart {
				d = r.start(notes, "")
			} else {
				r.Stop()
				r.Restart()
			}
			deliver(t, d, ms[10+accepted:])
			time.Sleep(time.Minute)
			r.requireBodies("orders", ms)
			if reported := len(d.Stats().Ranges) > 0; reported != c.restart {
				t.Errorf("%+v: reported %+v", c, d.Stats().Ranges)
			}
		})
	}
}

// The abort removes the only sign of the doubt, so the report must not depend on what follows it.
func TestTransactionWithALostOutcomeIsReportedOnceBeforeItsAbort(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms, notes := newRig(t), forwardtest.Spooled(0, 20), new(forwardtest.NoteStore)
		d := r.start(notes, "")
		forwardtest.SendAll(t, d, ms[:10])
		r.OmitMarkers(CursorTopic)
		forwardtest.SendAll(t, d, ms[10:])
		r.OmitMarkers()
		r.fail(kmsg.EndTxn, "", kerr.RequestTimedOut)

		d = r.start(notes, "")
		time.Sleep(time.Minute)
		if ranges := d.Stats().Ranges; len(ranges) != 1 || ranges[0].From != 10 || ranges[0].To != 20 {
			t.Errorf("reported %+v, want [10, 20)", ranges)
		}
	})
}

// After a crash, a settled offset beyond the cursor counts as a loss, unless it is a dead letter.
func TestReplayOfADeadLetterAfterACrashIsNoLoss(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms, notes := newRig(t), forwardtest.Spooled(0, 11), new(forwardtest.NoteStore)
		forwardtest.SendAll(t, r.start(notes, ""), ms[:10])
		r.CreateTopic("letters", 1, false)
		r.Stop()
		r.MoveLeaders()
		r.Restart()

		d := r.start(notes, "")
		var removed atomic.Bool
		d.Ledger().UseHistory(func(forward.Source, int64, int64) (int64, bool) { return 10, removed.Load() })
		letter := forward.Batch{Source: forward.Source{Topic: orders.Topic, Track: 2}, Topic: "letters", Messages: ms[10:]}
		if _, err := forwardtest.Send(t.Context(), d, letter); err != nil {
			t.Fatal(err)
		}
		removed.Store(true)
		time.Sleep(time.Minute)
		if n, _ := d.Ledger().Note(orders); n.LostTo != 0 {
			t.Errorf("lost [%d, %d)", n.LostFrom, n.LostTo)
		}
	})
}

func TestFallbackNamesItsCauseAndEnds(t *testing.T) {
	for _, c := range []struct {
		key  kmsg.Key
		name string
		code *kerr.Error
		want string
	}{
		{kmsg.FindCoordinator, "", kerr.TransactionalIDAuthorizationFailed, "ids that begin with sluice/edge/"},
		{kmsg.FindCoordinator, "", kerr.CoordinatorNotAvailable, "transaction.state.log.replication.factor"},
		{kmsg.CreateTopics, "", kerr.PolicyViolation, "cannot be created"},
		{kmsg.Metadata, CursorTopic, kerr.TopicAuthorizationFailed, "may not read and write"},
		{kmsg.Fetch, CursorTopic, kerr.TopicAuthorizationFailed, "may not read and write"},
		{kmsg.AddPartitionsToTxn, CursorTopic, kerr.TopicAuthorizationFailed, "may not write to the topic"},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 20)
			r.fail(c.key, c.name, c.code)
			d := r.start(new(forwardtest.NoteStore), "")
			deliver(t, d, ms[:5])
			time.Sleep(3 * inspectionInterval)
			if problems := d.problems("core"); len(problems) != 1 || !strings.Contains(problems[0].Cause, c.want) {
				t.Errorf("%v: the problems are %v, want %q", c.code, problems, c.want)
			}
			r.SetHook(nil)
			deliver(t, d, ms[5:10])
			time.Sleep(3 * inspectionInterval)
			deliver(t, d, ms[10:])
			if problems := d.problems("core"); len(problems) > 0 || len(r.Records(CursorTopic)) != 1 {
				t.Errorf("%v: transactions are not used again: %v", c.code, problems)
			}
			r.requireBodies("orders", ms)
			requireNoRanges(t, d)
		})
	}
}

func TestCursorTopicWithRetentionIsNotTrusted(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r := newRig(t)
		r.CreateTopic(CursorTopic, 1, false)
		d := r.start(new(forwardtest.NoteStore), "")
		deliver(t, d, forwardtest.Spooled(0, 1))
		if problems := d.problems("core"); len(problems) != 1 || !strings.Contains(problems[0].Cause, "cleanup.policy") {
			t.Errorf("the problems are %v", problems)
		}
	})
}

func TestOutageOfTheCoordinatorCausesNoFallback(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 2)
		d := r.start(new(forwardtest.NoteStore), "")
		forwardtest.SendAll(t, d, ms[:1])
		r.MoveLeaders()
		for _, key := range []kmsg.Key{kmsg.FindCoordinator, kmsg.InitProducerID} {
			r.fail(key, "", kerr.CoordinatorNotAvailable)
			for queue := range 2 { // the second has never been sent
				if accepted, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(queue, ms[1:])); accepted != 0 || len(d.problems("core")) > 0 {
					t.Errorf("queue %d: accepted %d: %v, %v", queue, accepted, err, d.problems("core"))
				}
			}
		}
	})
}
