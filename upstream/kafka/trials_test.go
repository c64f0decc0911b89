package kafka

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// requestLimit is that of Azure Event Hubs.
const requestLimit = 1_046_528

// pad appends bytes that do not compress to a message's body.
func pad(m *message.Message, size int) {
	padding := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(m.QueueOffset)}).Read(padding)
	m.Body = append(m.Body, padding...)
}

// deliverFor is deliver with a pause after each failure, for a limited time. It also returns the messages that remain.
func deliverFor(t *testing.T, d *Driver, ms []message.Message, limit time.Duration) (rejected []int64, rest []message.Message) {
	t.Helper()
	for end := time.Now().Add(limit); len(ms) > 0 && time.Now().Before(end); {
		accepted, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
		ms = ms[accepted:]
		if forward.Rejection(err) != nil {
			rejected, ms = append(rejected, ms[0].QueueOffset), ms[1:]
		} else if err != nil {
			time.Sleep(time.Second)
		}
	}
	return rejected, ms
}

func TestLargeBatchIsSplitOverRequestsAndStoredOnce(t *testing.T) {
	inBothModes(t, func(t *testing.T, o Options) {
		r, ms := newRigWith(t, kafkatest.Options{}), keyed(forwardtest.Spooled(0, 600))
		for i := range ms {
			pad(&ms[i], 10_000)
		}
		requests := 0
		r.SetCloseRule(func(_, size int, _ [][]byte) bool {
			if size >= 1_000_000 {
				t.Errorf("a request has %d bytes", size)
			}
			requests++
			return requests == 3 // the others of its batch are stored
		})
		d := r.startNew(o)
		if rejected := deliver(t, d, ms); len(rejected) > 0 {
			t.Errorf("rejected %v", rejected)
		}
		r.requireOnce(ms)
		requireNoRanges(t, d)
	})
}

func TestRecordAtWhichTheBrokerClosesIsRejected(t *testing.T) {
	for name, c := range map[string]struct {
		limit int
		large []int64
		keyed bool
	}{
		"first":          {requestLimit, []int64{0}, false},
		"two in a row":   {requestLimit, []int64{5, 6}, false},
		"with keys":      {requestLimit, []int64{5, 12}, true},
		"within a batch": {50_000, []int64{5}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, o Options) {
				r, ms := newRigWith(t, kafkatest.Options{}), forwardtest.Spooled(0, 20)
				if c.keyed {
					ms = keyed(ms)
				}
				for _, offset := range c.large {
					pad(&ms[offset], c.limit)
				}
				r.SetCloseRule(func(_, size int, _ [][]byte) bool { return size > c.limit })
				d := r.startNew(o)
				rejected, rest := deliverFor(t, d, ms, 2*time.Minute)
				if !slices.Equal(rejected, c.large) || len(rest) > 0 {
					t.Fatalf("rejected %v, and %d remain", rejected, len(rest))
				}
				r.requireOnce(slices.DeleteFunc(ms, func(m message.Message) bool { return slices.Contains(c.large, m.QueueOffset) }))
				requireProblem(t, d, "")
				if len(c.large) == 1 && c.limit == requestLimit || !o.NoTransactions {
					requireNoRanges(t, d)
				}
			})
		})
	}
}

func TestProbeThatChangesTheOrderIsReported(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRigWith(t, kafkatest.Options{}), forwardtest.Spooled(0, 2)
		pad(&ms[0], requestLimit)
		probed := false
		r.SetCloseRule(func(_, size int, values [][]byte) bool {
			probed = probed || len(values) > 0 && size < requestLimit
			return size > requestLimit && !probed
		})
		d := r.startIdempotent()
		deliverFor(t, d, ms, time.Minute)
		r.requireBodies("orders", ms[1:], ms[:1])
		if ranges := d.Stats().Ranges; len(ranges) != 1 || ranges[0].Cause != forward.CauseReordered {
			t.Errorf("reported %+v", ranges)
		}
	})
}

func TestClosesOfAnOutageRejectNothing(t *testing.T) {
	for name, rule := range map[string]kafkatest.CloseRule{
		"all brokers":       func(int, int, [][]byte) bool { return true },
		"first broker":      func(broker, _ int, _ [][]byte) bool { return broker == 0 },
		"second broker":     func(broker, _ int, _ [][]byte) bool { return broker == 1 },
		"all with a record": func(_, _ int, values [][]byte) bool { return len(values) > 0 },
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, o Options) {
				r, ms := newRig(t), keyed(forwardtest.Spooled(0, 40))
				d := r.startNew(o)
				forwardtest.SendAll(t, d, ms[:10])
				r.SetCloseRule(rule)
				during, rest := deliverFor(t, d, ms[10:], time.Minute)
				r.SetCloseRule(nil)
				after, rest := deliverFor(t, d, rest, time.Minute)
				if len(during)+len(after)+len(rest) > 0 {
					t.Fatalf("rejected %v and %v, and %d remain", during, after, len(rest))
				}
				r.requireOnce(ms)
				if name != "all with a record" || !o.NoTransactions { // else the outcome of the probes is unknown
					requireNoRanges(t, d)
				}
			})
		})
	}
}
