package sidecar

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

func (i *instance) wantUndelivered(want string) {
	i.t.Helper()
	synctest.Wait()
	if got := fmt.Sprint(i.sidecar.Status().Remaining().Counts); got != want {
		i.t.Fatalf("undelivered: %s, want %s", got, want)
	}
}

// wantDrains checks that both drains end within a minute, with an error that has a text, or without one for "".
func (i *instance) wantDrains(upstream, text string) {
	i.t.Helper()
	ctx, cancel := context.WithTimeout(i.t.Context(), time.Minute)
	defer cancel()
	_, ofOne := i.sidecar.router.Lanes.Drain(ctx, upstream)
	_, ofAll := i.sidecar.Drain(ctx)
	for _, err := range []error{ofOne, ofAll} {
		if ctx.Err() != nil || (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
			i.t.Fatalf("the drain ends with %v, want %q", err, text)
		}
	}
}

func rejectAll(int, string, []message.Message) verdict {
	return verdict{err: &forward.RejectedError{Reason: "nothing pleases"}}
}

func offline(int, string, []message.Message) verdict { return verdict{err: errScripted} }

func TestDrainsFailForDeadLettersAndWhatTheyBlock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), core(newScript(rejectAll)), func(s *setup) {
			withPolicy(streams.Policy{Poison: streams.BlockKey})(s)
			s.DeadLetters.MaxMessages = 3
		})
		s.mustLines("orders", "till", numbered("order", 5)...) // two find no room
		s.wantDrains("core", "1 dead-letter for core")
		s.wantUndelivered("[1 dead-letter for core 4 blocked for core]")
		// The total is exact only at rest: a message counts twice while it moves from its queue to the dead letters.
		s.wantDrains("core", "5 undelivered. 1 dead-letter for core")
		if n := s.metric(`sluice_undelivered_messages{kind="blocked"}`); n != 4 {
			t.Errorf("the metric is %v", n)
		}
	})
}

func TestDrainsWaitForDelayedMessages(t *testing.T) {
	fixture.Slow(t)
	for name, send := range delayForms {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				up := newScript(nil)
				s := start(t, t.TempDir(), core(withoutTimer{up}), withPolicy(streams.Policy{}))
				send(s)
				time.Sleep(2 * time.Second)
				s.wantUndelivered("[1 delayed for core]")
				if _, err := s.sidecar.router.Lanes.Drain(t.Context(), "core"); err != nil || len(up.of("orders/0")) != 1 {
					t.Fatalf("the upstream has %v after the drain: %v", up.of("orders/0"), err)
				}
				s.wantDrains("core", "")
			})
		})
	}
}

func TestDrainOfAnUpstreamIgnoresOthersAndLaterMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		slow := newScript(offline)
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": slow, "other": withoutTimer{newScript(nil)}}, func(s *setup) {
			s.DefaultQueues = 1
			s.Lanes = []lanerule.Rule{{Topics: []string{"orders"}, Upstream: "core"}, {Topics: []string{"jobs"}, Upstream: "other"}}
		})
		s.must("jobs", "later", "X-Sluice-Delay", "1h")
		s.must("misspelt", "x", "X-Sluice-Delay", "1h")
		s.must("orders", "first")
		s.wantUndelivered("[1 backlog for core 1 delayed for other 1 unrouted]")
		drained := make(chan error)
		go func() { _, err := s.sidecar.router.Lanes.Drain(t.Context(), "core"); drained <- err }()
		synctest.Wait() // the drain has noted which messages it waits for
		s.must("orders", "second")
		slow.rejudge(func(_ int, _ string, batch []message.Message) verdict {
			if string(batch[0].Body) == "first" {
				return verdict{store: 1, accept: 1}
			}
			return verdict{err: errScripted}
		})
		if err := <-drained; err != nil {
			t.Fatal(err)
		}
		s.wantUndelivered("[1 backlog for core 1 delayed for other 1 unrouted]")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if n, err := s.sidecar.Drain(ctx); n != 3 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the drain of all leaves %d: %v", n, err)
		}
	})
}

func TestOpenTransactionsAreUndelivered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up := newScript(nil)
		s := start(t, t.TempDir(), core(up), withPolicy(streams.Policy{}))
		half := s.mustSendOrder("order", "TRAN_MSG=true PGROUP=p")
		s.wantUndelivered("[1 transaction]") // before the coordinator has read it
		s.wantDrains("core", "1 abandoned-transaction")
		_, offset, _ := message.ParseOffsetID(string(half.MsgID))
		end := &protocol.EndTransactionRequest{ProducerGroup: []byte("p"), CommitLogOffset: offset, CommitOrRollback: 8}
		if err := s.request(protocol.EndTransaction, end, nil).Err(); err != nil {
			t.Fatal(err)
		}
		s.wantDrains("core", "")
		up.has(t, "orders/0", 1)
	})
}

func TestMessagesOfARemovedUpstreamAreUndelivered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		s := start(t, dir, core(withoutTimer{newScript(offline)}), withPolicy(streams.Policy{}))
		s.must("orders", "now")
		s.must("orders", "later", "X-Sluice-Delay", "1h")
		s.wantUndelivered("[1 backlog for core 1 delayed for core]")
		s.stop()
		s = start(t, dir, nil, nil)
		s.wantUndelivered("[2 orphaned for core]")
		if n, err := s.sidecar.Drain(t.Context()); n != 2 || err == nil {
			t.Errorf("the drain leaves %d: %v", n, err)
		}
	})
}
