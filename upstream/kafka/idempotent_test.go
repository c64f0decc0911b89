package kafka

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// startWith runs a driver on a ledger, as a reload does.
func (r *rig) startWith(ledger *forward.Ledger, o Options) *Driver {
	r.t.Helper()
	o.URL, o.Network = r.URL(), r.network
	d, err := New(o)
	fixture.Must(r.t, err)
	d.UseLedger(ledger)
	forwardtest.Run(r.t, d)
	return d
}

func (r *rig) startIdempotent() *Driver {
	r.t.Helper()
	return r.startWith(new(forwardtest.NoteStore).Open("edge"), Options{NoTransactions: true})
}

// sendFailing sends ms while the requests of a type fail. The cluster stores the records of a produce request that fails
// with NotEnoughReplicasAfterAppend, and not those with RequestTimedOut. The driver cannot tell.
func (r *rig) sendFailing(d *Driver, ms []message.Message, key kmsg.Key, code *kerr.Error) {
	r.t.Helper()
	r.fail(key, "", code)
	if accepted, _ := forwardtest.Send(r.t.Context(), d, forwardtest.Orders(0, ms)); accepted > 0 {
		r.t.Fatalf("accepted %d despite %v", accepted, code)
	}
	r.SetHook(nil)
}

// failNext gives the next record batches these results.
func (r *rig) failNext(codes ...int16) {
	r.SetHook(func(key kmsg.Key, _ string) (code int16) {
		if key == kmsg.Produce && len(codes) > 0 {
			code, codes = codes[0], codes[1:]
		}
		return code
	})
}

// requireOnce is requireBodies for records in any order.
func (r *rig) requireOnce(ms []message.Message) {
	r.t.Helper()
	var bodies []string
	for _, record := range r.Records("orders") {
		bodies = append(bodies, string(record.Value))
	}
	slices.Sort(bodies)
	if !slices.Equal(bodies, forwardtest.Bodies(ms)) {
		r.t.Fatalf("the records of %d messages are %q", len(ms), bodies)
	}
}

func requireRange(t *testing.T, d *Driver, from, to int64) {
	t.Helper()
	if ranges := d.Stats().Ranges; len(ranges) != 1 || ranges[0].From != from || ranges[0].To != to {
		t.Errorf("reported %+v, want [%d, %d)", ranges, from, to)
	}
}

func TestMixedOutcomesRepeatNothingAfterAnOutageAndAReload(t *testing.T) {
	for _, size := range []int{1, 7, 60} { // of the batches after the failure
		for _, transactions := range []bool{false, true} {
			fixture.Bubble(t, func(t *testing.T) {
				r, ms := newRig(t), keyed(forwardtest.Spooled(0, 60))
				d := r.startIdempotent()
				r.failNext(kerr.NotEnoughReplicasAfterAppend.Code, 0, kerr.RequestTimedOut.Code, kerr.NotEnoughReplicas.Code)
				accepted, _ := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms[:40]))
				r.Stop()
				r.MoveLeaders()
				time.Sleep(time.Hour)
				r.Restart()
				d = r.startWith(d.Ledger(), Options{NoTransactions: !transactions})
				for part := range slices.Chunk(ms[accepted:], size) {
					deliver(t, d, part)
				}
				r.requireOnce(ms)
				requireNoRanges(t, d)
				if s := d.session(); len(d.problems("core")) > 0 || s.bytes != 0 || !transactions && r.Producers() != 1 {
					t.Errorf("problems %v, %d bytes of retries, %d producer ids", d.problems("core"), s.bytes, r.Producers())
				}
			})
		}
	}
}

func TestSourcesShareAPartitionAndFewProducerIDs(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const senders, queues = 4, 25
		r, ms := newRig(t), forwardtest.Spooled(0, 1+senders*queues)
		r.CreateTopic("orders", 1, false)
		d := r.startIdempotent()
		r.sendFailing(d, ms[:1], kmsg.Produce, kerr.NotEnoughReplicasAfterAppend)
		var sending sync.WaitGroup
		for sender := range senders {
			sending.Go(func() {
				for i := 1 + sender; i < len(ms); i += senders {
					if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(i, ms[i:i+1])); err != nil {
						t.Error(err)
					}
				}
			})
		}
		sending.Wait()
		deliver(t, d, ms[:1])
		r.requireOnce(ms)
		requireNoRanges(t, d)
		if r.Producers() > 1+senders {
			t.Errorf("%d producer ids", r.Producers())
		}
	})
}

func TestResendAfterDaysIsReportedOnlyIfItMayRepeat(t *testing.T) {
	for _, c := range []struct {
		code             *kerr.Error
		expires, repeats bool
	}{{kerr.NotEnoughReplicasAfterAppend, true, true}, {kerr.NotEnoughReplicasAfterAppend, false, false}, {kerr.RequestTimedOut, true, false}} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 30)
			d := r.startIdempotent()
			deliver(t, d, ms[:10])
			r.sendFailing(d, ms[10:20], kmsg.Produce, c.code)
			time.Sleep(25 * time.Hour)
			if c.expires {
				r.ExpireProducers()
			}
			r.sendFailing(d, ms[10:], kmsg.Produce, kerr.NotEnoughReplicasAfterAppend)
			deliver(t, d, ms[10:])
			if c.repeats {
				r.requireBodies("orders", ms[:20], ms[10:])
				requireRange(t, d, 10, 20)
			} else {
				r.requireBodies("orders", ms)
				requireNoRanges(t, d)
			}
		})
	}
}

func TestErrorsOfASequence(t *testing.T) {
	for _, code := range outOfSequence {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 40)
			d := r.startIdempotent()
			forwardtest.SendAll(t, d, ms[:10])
			r.failNext(code.Code)
			forwardtest.SendAll(t, d, ms[10:20])
			requireNoRanges(t, d)

			r.sendFailing(d, ms[20:30], kmsg.Produce, kerr.NotEnoughReplicasAfterAppend)
			r.failNext(code.Code)
			forwardtest.SendAll(t, d, ms[20:])
			if code == kerr.DuplicateSequenceNumber {
				r.requireBodies("orders", ms)
				requireNoRanges(t, d)
			} else {
				r.requireBodies("orders", ms[:30], ms[20:])
				requireRange(t, d, 20, 30)
			}
		})
	}
}

func TestLossOfRecordsThatAreNotAcceptedYetIsRepaired(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 2)
		r.CreateTopic("other", 1, false)
		ms[0].SetProperty(message.PropertyTags, "other")
		ms[1].SetProperty(message.PropertyTags, "orders")
		d := r.startWith(new(forwardtest.NoteStore).Open("edge"), Options{NoTransactions: true, Topic: "{tag}"})
		restore := r.BackUp("orders")
		r.fail(kmsg.Produce, "other", kerr.NotEnoughReplicas)
		if accepted, _ := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms)); accepted > 0 {
			t.Fatalf("accepted %d", accepted)
		}
		r.SetHook(nil)
		restore()
		time.Sleep(time.Minute)
		deliver(t, d, ms)
		r.requireBodies("orders", ms[1:])
	})
}

func TestOnlyABatchThatIsTooLargeForTheLinkIsGivenUp(t *testing.T) {
	for offered, want := range map[int]bool{1: true, 2: false} {
		r := request{messages: forwardtest.Spooled(0, offered), retry: &retry{messages: map[int64]sentMessage{0: {}, 1: {}}}}
		b := &batch{offsets: []int64{0, 1}, sent: true, err: forward.ErrUnanswered, resends: maxResends - 1}
		if settled := r.settleResent(b); settled != want || (len(r.retry.messages) == 0) != want {
			t.Errorf("with batches of %d: settled %t, and remembers %v", offered, settled, r.retry.messages)
		}
	}
}

func TestRetriesAreBounded(t *testing.T) {
	s := session{retries: map[forward.Source]*retry{}}
	b := &batch{records: make([]byte, 1<<20), offsets: []int64{0}}
	for queue := range 100 {
		s.keep(forward.Source{Queue: queue}, &retry{unanswered: []*batch{b}}, 0)
	}
	if s.bytes != maxRetryBytes || len(s.retries) != maxRetryBytes>>20 {
		t.Errorf("%d retries with %d bytes", len(s.retries), s.bytes)
	}
}

func TestTransactionsEndWithAnUnansweredCommit(t *testing.T) {
	for code, copies := range map[*kerr.Error]int{kerr.RequestTimedOut: 2, kerr.CoordinatorNotAvailable: 1} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 30)
			d := r.start(new(forwardtest.NoteStore), "")
			deliver(t, d, ms[:10])
			r.sendFailing(d, ms[10:20], kmsg.EndTxn, code)
			deliver(t, r.startWith(d.Ledger(), Options{NoTransactions: true}), ms[10:25])
			d = r.startWith(d.Ledger(), Options{})
			deliver(t, d, ms[25:])
			r.requireBodies("orders", ms[:10], slices.Repeat(ms[10:20], copies), ms[20:])
			requireRange(t, d, 10, 20)
		})
	}
}

func TestAnyRefusalOfTransactionsFallsBackToIdempotence(t *testing.T) {
	for _, refused := range []kmsg.Key{kmsg.FindCoordinator, kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.Produce, kmsg.EndTxn, kmsg.Fetch} {
		for _, code := range []*kerr.Error{kerr.InvalidRequest, kerr.PolicyViolation, kerr.UnknownServerError} {
			fixture.Bubble(t, func(t *testing.T) {
				r, ms := newRig(t), forwardtest.Spooled(0, 20)
				r.SetHook(func(key kmsg.Key, name string) int16 {
					if key == refused && name != "" && name != "orders" {
						return code.Code
					}
					return 0
				})
				d := r.start(new(forwardtest.NoteStore), "")
				deliver(t, d, ms[:10])
				r.sendFailing(d, ms[10:], kmsg.Produce, kerr.NotEnoughReplicasAfterAppend)
				deliver(t, d, ms[10:])
				r.requireBodies("orders", ms)
				if problems := d.problems("core"); len(problems) != 1 || !strings.Contains(problems[0].Cause, code.Message) {
					t.Errorf("%v at %v: the problems are %v", code, refused, problems)
				}
			})
		}
	}
}

func TestFailedLoginIsNoRefusal(t *testing.T) {
	if isDefinite(&loginError{cause: kerr.SaslAuthenticationFailed}) {
		t.Error("an expired token would end transactions, and drop unanswered batches")
	}
}

func TestSlowNewClusterCausesNoFallback(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r := newRig(t)
		r.fail(kmsg.FindCoordinator, "", kerr.CoordinatorNotAvailable)
		time.AfterFunc(coordinatorTime, func() { r.SetHook(nil) })
		d := r.start(new(forwardtest.NoteStore), "")
		deliver(t, d, forwardtest.Spooled(0, 1))
		if problems := d.problems("core"); len(problems) > 0 {
			t.Errorf("the problems are %v", problems)
		}
	})
}

func TestRefusedIdempotenceIsShownAndTriedAgain(t *testing.T) {
	for _, atProduce := range []bool{false, true} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 30)
			r.fail(kmsg.InitProducerID, "", kerr.ClusterAuthorizationFailed)
			if atProduce {
				r.failNext(kerr.ClusterAuthorizationFailed.Code)
			}
			d := r.startIdempotent()
			forwardtest.SendAll(t, d, ms[:10])
			if problems := d.problems("core"); len(problems) != 1 || !strings.Contains(problems[0].Cause, "idempotent") {
				t.Errorf("the problems are %v", problems)
			}
			r.sendFailing(d, ms[10:20], kmsg.Produce, kerr.NotEnoughReplicasAfterAppend)
			time.Sleep(inspectionInterval)
			deliver(t, d, ms[10:])
			r.requireBodies("orders", ms[:20], ms[10:])
			requireRange(t, d, 10, 20)
			if problems := d.problems("core"); len(problems) > 0 {
				t.Errorf("the problems are still %v", problems)
			}
		})
	}
}

func TestCursorTopicIsCreatedWithinAPolicy(t *testing.T) {
	for _, setting := range []string{"min.cleanable.dirty.ratio", "segment.bytes", "segment.ms", "num.partitions"} {
		for _, code := range []*kerr.Error{kerr.PolicyViolation, kerr.InvalidConfig} {
			fixture.Bubble(t, func(t *testing.T) {
				r, ms, notes := newRig(t), forwardtest.Spooled(0, 2), new(forwardtest.NoteStore)
				r.fail(kmsg.CreateTopics, setting, code)
				for i := range ms { // the second driver checks the topic
					d := r.start(notes, "")
					forwardtest.SendAll(t, d, ms[i:i+1])
					if problems := d.problems("core"); len(problems) > 0 {
						t.Errorf("%s: the problems are %v", setting, problems)
					}
				}
			})
		}
	}
}

func TestSingleReadingCostsLittleMoreThanWithLibrdkafka(t *testing.T) {
	const librdkafka = 289 // bytes of a request with a key, and of its response
	for given, clientID := range map[string]string{"": "sluice-plant-1", "own": "own"} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 200)
			r.SetHook(func(key kmsg.Key, name string) int16 {
				if name == CursorTopic || key == kmsg.FindCoordinator {
					t.Errorf("request %v for %s", key, name)
				}
				return 0
			})
			d := r.startWith(new(forwardtest.NoteStore).Open("plant-1"), Options{NoTransactions: true, ClientID: given})
			for i := range ms {
				ms[i].Body = fmt.Appendf(nil, `{"device": "pump-07", "ts": %d, "temp": 61.3, "bar": 5.12, "rpm": 1450, "state": "running"}`, ms[i].BornTimestamp)
				ms[i].SetProperty(message.PropertyUniqueKey, forward.FallbackKey(&ms[i]))
				ms[i].SetProperty(message.PropertyShardingKey, "pump-07")
				_, err := forwardtest.Send(t.Context(), d, forward.Batch{Source: orders, Messages: ms[i : i+1], Compression: forward.Auto})
				fixture.Must(t, err)
				time.Sleep(5 * time.Second)
			}
			if bytes := r.Traffic(clientID) / len(ms); bytes < len(ms[0].Body) || bytes > librdkafka*3/2 {
				t.Errorf("a reading takes %d bytes under the client id %s", bytes, clientID)
			}
		})
	}
}

func TestTokenNeedsTLSOrAChoice(t *testing.T) {
	for o, want := range map[Options]bool{{URL: "kafka://k"}: false, {URL: "kafka://k", SASL: "oauthbearer"}: true, {URL: "tls://k"}: true} {
		o.Token = "token"
		if _, err := New(o); (err == nil) != want {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestMarkerOfAnAbandonedTransactionHidesNoLoss(t *testing.T) {
	for failing, code := range map[kmsg.Key]*kerr.Error{kmsg.Produce: kerr.NotEnoughReplicas, kmsg.EndTxn: kerr.CoordinatorNotAvailable} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms, other := newRig(t), forwardtest.Spooled(0, 1), forward.Source{Topic: orders.Topic, Queue: 1}
			r.CreateTopic("shared", 1, false)
			d := r.start(new(forwardtest.NoteStore), "shared")
			r.sendFailing(d, ms, failing, code)
			restore := r.BackUp()
			d = r.startWith(d.Ledger(), Options{NoTransactions: true, Topic: "shared"})
			_, err := forwardtest.Send(t.Context(), d, forward.Batch{Source: other, Topic: orders.Topic, Messages: ms})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * firstTransactionTimeout)
			restore()
			time.Sleep(2 * time.Minute)
			n, _ := d.Ledger().Note(other)
			if n.LostTo != 1 {
				t.Errorf("after a failed %s, lost [%d, %d), want [0, 1)", failing.Name(), n.LostFrom, n.LostTo)
			}
		})
	}
}

func TestLossIsSavedBeforeAnotherQueueRefillsThePartition(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms, notes := newRig(t), forwardtest.Spooled(0, 11), new(forwardtest.NoteStore)
		r.CreateTopic("shared", 1, false)
		d := r.startWith(notes.Open("edge"), Options{NoTransactions: true, Topic: "shared"})
		deliver(t, d, ms[:10])
		restore := r.BackUp()
		deliver(t, d, ms[10:])
		restore()
		synctest.Wait()
		_, err := forwardtest.Send(t.Context(), d, forward.Batch{Source: forward.Source{Topic: orders.Topic, Queue: 1}, Topic: orders.Topic, Messages: ms})
		if err != nil {
			t.Fatal(err)
		}
		saved, _ := notes.Open("edge").Note(orders)
		if saved.LostFrom != 10 || saved.LostTo != 11 {
			t.Errorf("the saved loss is [%d, %d), want [10, 11)", saved.LostFrom, saved.LostTo)
		}
	})
}

func TestProducerIDOfARestoredClusterIsNotUsedTwice(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r := newRig(t)
		d, restore := r.startIdempotent(), r.BackUp()
		var batches [2]batch
		for i := range batches {
			err := d.session().sequences.lend(t.Context(), d.cluster, &batches[i])
			if err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				restore()
				synctest.Wait()
				d.session().losses++ // begins a new session, as a loss does
			}
		}
		if batches[0].sequence.producerID == batches[1].sequence.producerID {
			t.Error("two batches of a partition have the same producer id")
		}
	})
}

func TestRetryDoesNotOutlastARenameAndItsRollBack(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms, all := newRig(t), forwardtest.Spooled(0, 5), func(forward.Source) bool { return true }
		d, renamed := r.startIdempotent(), r.startIdempotent()
		r.sendFailing(d, ms, kmsg.Produce, kerr.NotEnoughReplicas)
		renamed.Ledger().Inherit(d.Ledger(), all)
		r.sendFailing(renamed, ms, kmsg.Produce, kerr.NotEnoughReplicasAfterAppend)
		d.Ledger().Inherit(renamed.Ledger(), all)
		deliver(t, d, ms)
		ranges := d.Stats().Ranges
		if len(ranges) != 1 || ranges[0].From != 0 || ranges[0].To != 5 {
			t.Errorf("%d records are stored and %+v is reported, want [0, 5)", len(r.Records(orders.Topic)), ranges)
		}
	})
}
