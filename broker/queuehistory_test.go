package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// pullWith pulls from queue 0 of topic t as the SDK does, and returns the response's epoch and remark too.
func (p *peer) pullWith(epoch queueepoch.Epoch, offset int64, hold time.Duration) (pulled, queueepoch.Epoch, string) {
	p.t.Helper()
	req := protocol.NewRequest(protocol.PullMessage, pullHeader("t", 0, offset, "*", hold), nil)
	req.AddField(queueepoch.Field, epoch.String())
	resp := p.ask(req)
	next, err := queueepoch.Of(resp)
	if err != nil || !next.Present {
		p.t.Fatalf("the response %d %q has no epoch: %v", resp.Code, resp.Remark, err)
	}
	return p.decodePull(resp), next.Value, resp.Remark
}

func (p *peer) commitWith(epoch queueepoch.Epoch, offset int64, fields ...string) {
	p.t.Helper()
	req := protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: "g", Topic: "t", CommitOffset: offset}, nil)
	req.AddField(queueepoch.Field, epoch.String())
	for _, field := range fields {
		req.AddField(field, "1")
	}
	p.want(p.ask(req), protocol.Success)
}

func (p *peer) wantCommitted(want int64) {
	p.t.Helper()
	if got, ok := p.committed("t", "g", 0, protocol.Some(false)); !ok || got != want {
		p.t.Errorf("committed offset %d %v, want %d", got, ok, want)
	}
}

// pullAsJava pulls as Apache's push consumer does when it has consumed up to an offset.
func (p *peer) pullAsJava(offset, consumed int64) pulled {
	p.t.Helper()
	h := pullHeader("t", 0, offset, "*", 0)
	if h.CommitOffset = consumed; consumed > 0 {
		h.SysFlag |= protocol.PullCommitOffset
	}
	req := protocol.NewRequest(protocol.PullMessage, h, nil)
	req.Language = protocol.LanguageJava
	return p.decodePull(p.ask(req))
}

func wantRedirect(t *testing.T, got pulled, to int64) {
	t.Helper()
	if got.code != protocol.PullOffsetMoved || got.header.NextBeginOffset != to {
		t.Errorf("pull: %s to %d, want a redirect to %d", got.code, got.header.NextBeginOffset, to)
	}
}

func TestPullContinuesWhereHistoriesDiverge(t *testing.T) {
	fixture.Slow(t)
	yearAgo := func(o *Options, so *spool.Options) {
		so.Now = func() time.Time { return time.Now().AddDate(-1, 0, 0) }
	}
	for name, c := range map[string]struct {
		kept, added int // of 10 consumed messages; stored after the loss
		change      func(*Options, *spool.Options)
		restart     bool // again, before the consumer returns
	}{
		"wiped":                     {kept: 0, added: 0},
		"wiped and overfilled":      {kept: 0, added: 15},
		"restored":                  {kept: 6, added: 0},
		"restored and partly grown": {kept: 6, added: 2},
		"restored and refilled":     {kept: 6, added: 4},
		"restored and restarted":    {kept: 6, added: 9, restart: true},
		"restored with a bad clock": {kept: 6, added: 9, change: yearAgo},
		"nothing lost":              {kept: 10, added: 3, restart: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e := start(t, t.TempDir(), nil)
				e.createTopic("t", 1)
				e.createGroup("g")
				e.sendSome("t", 0, c.kept)
				backup := e.crashCopy(t)
				e.sendSome("t", 0, 10-c.kept)
				began := time.Now()
				_, epoch, _ := e.pullWith(queueepoch.Epoch{}, 10, time.Second)
				wantElapsed(t, "a pull without an epoch", began, 0)

				e = start(t, backup, c.change)
				if e.sendSome("t", 0, c.added); c.restart {
					e.stop()
					e = start(t, backup, nil)
				}
				e.commitWith(epoch, 10)
				e.wantCommitted(int64(c.kept))
				got, epoch, remark := e.pullWith(epoch, 10, 0)
				if c.kept < 10 {
					if wantRedirect(t, got, int64(c.kept)); remark != queueepoch.RemarkDiverged {
						t.Errorf("remark %q", remark)
					}
					got, _, _ = e.pullWith(epoch, int64(c.kept), 0)
				}
				if got.code == protocol.PullOffsetMoved || len(got.messages) != c.added {
					t.Errorf("then %s with %d messages, want %d", got.code, len(got.messages), c.added)
				}
			})
		})
	}
}

func TestPullNoticesARecreatedTopic(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		readTo(t, e)
		_, epoch, _ := e.pullWith(queueepoch.Epoch{}, 0, 0)
		e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "t"}, nil)
		e.createTopic("t", 1)
		e.sendSome("t", 0, 8)
		got, _, _ := e.pullWith(epoch, 5, 0)
		wantRedirect(t, got, 0)
	})
}

func TestEpochOfAnExpiredMessageNoticesAWipe(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		readTo(t, e)
		e.spool.Queue("t", 0).GiveUp(5)
		_, epoch, _ := e.pullWith(queueepoch.Epoch{}, 5, 0)
		e.stop()
		if got, _, _ := start(t, e.dir, nil).pullWith(epoch, 5, 0); !epoch.Expired || got.code != protocol.PullNotFound {
			t.Errorf("epoch %+v; once the message is readable again: %s", epoch, got.code)
		}
		time.Sleep(time.Second)
		e = start(t, t.TempDir(), nil)
		e.sendSome("t", 0, 8)
		got, _, _ := e.pullWith(epoch, 5, 0)
		wantRedirect(t, got, 0)
	})
}

func TestPushConsumerBeyondTheEndSkipsNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.sendSome("t", 0, 3)
		wantRedirect(t, e.pullAsJava(10, 10), 0)
		if got, ok := e.committed("t", "g", 0, protocol.Some(false)); ok {
			t.Errorf("offset %d is committed", got)
		}
	})
}

func TestResetReachesAConsumerThatPullsFromThere(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		readTo(t, e)
		e.heartbeat("java", "g", subscription("t", "*"))
		_, before, _ := e.pullWith(queueepoch.Epoch{}, 0, 0)
		e.must(protocol.InvokeBrokerToResetOffset, toOffset("g", "t", 0, 5), nil)
		for _, consumed := range []int64{0, 2} {
			wantRedirect(t, e.pullAsJava(5, consumed), 5)
		}
		for range 2 { // a response may be lost
			got, _, _ := e.pullWith(before, 5, 0)
			wantRedirect(t, got, 5)
		}
		if got := e.pullAsJava(5, 5); got.code != protocol.PullNotFound {
			t.Errorf("after following the reset: %s", got.code)
		}
	})
}

func TestCommitFromBeforeAResetIsIgnored(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		readTo(t, e)
		_, before, _ := e.pullWith(queueepoch.Epoch{}, 0, 0)
		e.must(protocol.InvokeBrokerToResetOffset, toOffset("g", "t", 0, 1), nil)
		_, after, _ := e.pullWith(before, 5, 0)
		_, after, _ = e.pullWith(after, 1, 0)
		e.commitWith(before, 5)
		e.wantCommitted(1)
		e.commitWith(after, 3)
		e.wantCommitted(3)
	})
}

func TestLateCommitDoesNotRewind(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		readTo(t, e)
		e.commitWith(queueepoch.Epoch{}, 2)
		e.wantCommitted(5)
		e.commitWith(queueepoch.Epoch{}, 2, queueepoch.FieldRewind)
		e.wantCommitted(2)

		former, owner := e.join(t), e.join(t)
		former.heartbeat("former", "g", subscription("t", "*"))
		owner.heartbeat("owner", "g", subscription("t", "*"))
		for _, step := range []struct {
			by           *peer
			offset, want int64
		}{{owner, 5, 5}, {former, 3, 5}, {owner, 4, 4}, {e.peer, 1, 1}} {
			e.want(step.by.commit("t", "g", 0, step.offset), protocol.Success)
			e.wantCommitted(step.want)
		}
	})
}

func TestSendBackNamesItsMessage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), soon)
		sent := e.mustSend("ns%t", 0, "UNIQ_KEY\x01u\x02", "body")
		m := e.next("ns%t", 0)
		for _, c := range []struct {
			id, topic string
			want      protocol.ResponseCode
		}{
			{"u", "ns%t", protocol.Success}, {"u", "t", protocol.Success}, {sent.MsgID, "", protocol.Success},
			{"other", "ns%t", protocol.SystemError}, {"u", "other", protocol.SystemError},
		} {
			e.want(e.sendBack("g", m, func(h *protocol.ConsumerSendMsgBackRequest) { h.OriginMsgID, h.OriginTopic = c.id, c.topic }), c.want)
		}
		earlier := queueepoch.After(m)
		earlier.Stored--
		req := protocol.NewRequest(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Group: "g", Offset: m.PhysicalOffset}, nil)
		req.AddField(queueepoch.Field, earlier.String())
		e.want(e.ask(req), protocol.SystemError)
		retried := e.next(message.RetryTopic("g"), 0)
		e.want(e.sendBack("g", retried, func(h *protocol.ConsumerSendMsgBackRequest) { h.OriginTopic = "ns%t" }), protocol.Success)
	})
}

func TestFirstPopFixesTheStartInAllQueues(t *testing.T) {
	for _, queue := range []int32{protocol.AnyQueue, 0} {
		simulate(t, func(t *testing.T) {
			e := start(t, t.TempDir(), nil)
			e.createTopic("t", 3)
			for id := range int32(2) { // the last queue is empty
				e.sendSome("t", id, 4)
				e.spool.Queue("t", id).GiveUp(1)
			}
			h := popHeader("t", 1, time.Hour, 0)
			h.InitMode, h.QueueID = protocol.PopFromLast, queue
			e.pop(h)
			e.createTopic("t", 4)
			var want []string
			for i := range int32(12) {
				want = append(want, fmt.Sprintf("new %02d", i))
				e.mustSend("t", i%4, "", want[i])
			}
			for id := range int32(2) {
				e.wantMax("t", 2+id, 3)
				e.spool.Queue("t", 2+id).GiveUp(1)
			}
			want = append(slices.Delete(want, 2, 4), "x")
			h.QueueID, h.MaxMsgNums = protocol.AnyQueue, 32
			if got := sortedBodies(e.pop(h).messages); !slices.Equal(got, want) {
				t.Errorf("popped %q, want %q", got, want)
			}
		})
	}
}

func TestResetToTheEndDropsPoppedMessages(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("t", 1)
		e.sendSome("t", 0, 3)
		h := popHeader("t", 32, time.Second, 0)
		e.pop(h)
		e.must(protocol.InvokeBrokerToResetOffset, byTime("g", "t", -1), nil)
		time.Sleep(5 * time.Second)
		if got := e.pop(h); len(got.messages) != 0 {
			t.Errorf("%d skipped messages came again", len(got.messages))
		}
	})
}

func TestDifferentSubscriptionsAreAProblem(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		other := e.join(t)
		e.heartbeat("one", "g", subscription("t", "a || b"))
		for i, c := range []struct {
			subs     []protocol.SubscriptionData
			problems int
		}{
			{[]protocol.SubscriptionData{subscription("t", "a")}, 1},
			{[]protocol.SubscriptionData{subscription("t", "a||b"), subscription("u", "*")}, 1},
			{[]protocol.SubscriptionData{subscription("t", "b||a"), subscription("%RETRY%g", "*")}, 0},
		} {
			other.heartbeat("two", "g", c.subs...)
			if got := e.broker.Problems(); len(got) != c.problems {
				t.Errorf("step %d: problems %v", i, got)
			}
		}
	})
}
