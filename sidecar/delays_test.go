package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// withTimer is an upstream that delays messages.
type withTimer struct{ *script }

func (u withTimer) Features() forward.Features {
	features := u.script.Features()
	features.CanDelay = func() bool { return true }
	return features
}

// withoutTimer is an upstream that rejects messages before they are due.
type withoutTimer struct{ *script }

func (u withoutTimer) Start(ctx context.Context, b forward.Batch) forward.Pending {
	return u.lockstep.Start(ctx, b, u.send)
}

func (u withoutTimer) send(ctx context.Context, b forward.Batch) (int, error) {
	for i := range b.Messages {
		if due, ok := duetime.Of(&b.Messages[i]); ok && time.Now().Before(due) {
			if b.Messages = b.Messages[:i]; i > 0 {
				if n, err := u.script.send(ctx, b); err != nil {
					return n, err
				}
			}
			return i, &forward.RejectedError{Reason: "not due", NotBefore: due}
		}
	}
	return u.script.send(ctx, b)
}

func upstreamWith(timer bool, up *script) forward.Sender {
	if timer {
		return withTimer{up}
	}
	return withoutTimer{up}
}

func core(up forward.Sender) map[string]forward.Sender {
	return map[string]forward.Sender{"core": up}
}

func withPolicy(p streams.Policy) func(*setup) {
	p.Name, p.Topics = "orders", []string{"orders"}
	return func(s *setup) { s.DefaultQueues, s.Streams.Policies = 1, []streams.Policy{p} }
}

// sendOrder sends to "orders" with properties written as "A=1 B=2".
func (i *instance) sendOrder(body, properties string) *protocol.Command {
	i.t.Helper()
	return i.request(protocol.SendMessage, &protocol.SendMessageRequest{
		ProducerGroup: []byte("p"), Topic: []byte("orders"), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1,
		Properties: []byte(strings.NewReplacer("=", "\x01", " ", "\x02").Replace(properties)),
	}, []byte(body))
}

func (i *instance) mustSendOrder(body, properties string) (r protocol.SendMessageResponse) {
	i.t.Helper()
	response := i.sendOrder(body, properties)
	if err := response.Err(); err != nil {
		i.t.Fatalf("%s: %v", properties, err)
	}
	if err := response.DecodeHeader(&r); err != nil {
		i.t.Fatal(err)
	}
	return r
}

// wantLocal checks what a pull and a pop of "orders" return from the beginning.
func (i *instance) wantLocal(want ...string) {
	i.t.Helper()
	synctest.Wait()
	group, topic := []byte(fmt.Sprint("g", time.Now().UnixNano())), []byte("orders")
	for code, header := range map[protocol.RequestCode]protocol.Header{
		protocol.PullMessage: &protocol.PullMessageRequest{
			ConsumerGroup: group, Topic: topic, MaxMsgNums: 32, SysFlag: protocol.PullSubscription, Subscription: []byte("*"),
		},
		protocol.PopMessage: &protocol.PopMessageRequest{ConsumerGroup: group, Topic: topic, MaxMsgNums: 32, InvisibleTime: 3_600_000},
	} {
		var got []string
		err := message.EachRecord(i.request(code, header, nil).Body, func(record []byte) bool {
			v, err := message.ViewOf(record)
			got = append(got, string(v.Body()))
			return err == nil
		})
		if err != nil || !slices.Equal(got, want) {
			i.t.Fatalf("%s returns %q (%v), want %q", code, got, err, want)
		}
	}
}

func (i *instance) wantDelayed(want routestatus.Delayed) {
	i.t.Helper()
	synctest.Wait()
	if r := i.sidecar.Status(); r.Delayed != want || r.Status != storestatus.OK || r.Drained() != (want.Upstream == 0) {
		i.t.Fatalf("delayed %+v, want %+v; status %s %q, drained %t", r.Delayed, want, r.Status, r.Reason, r.Drained())
	}
}

// delayForms send the message "later" with a delay of 10 s.
var delayForms = map[string]func(*instance){
	"level":        func(s *instance) { s.mustSendOrder("later", "DELAY=3 TIMER_DELAY_SEC=1") },
	"seconds":      func(s *instance) { s.mustSendOrder("later", "TIMER_DELAY_SEC=10") },
	"milliseconds": func(s *instance) { s.mustSendOrder("later", "DELAY=0 TIMER_DELAY_MS=10000") },
	"time": func(s *instance) {
		s.mustSendOrder("later", fmt.Sprint("TIMER_DELIVER_MS=", time.Now().UnixMilli()+10_000))
	},
	"republished": func(s *instance) { s.mustSendOrder("later", "TIMER_DELAY_SEC=10 TIMER_OUT_MS=1 SLUICE_LOCAL=true") },
	"http":        func(s *instance) { s.must("orders", "later", "X-Sluice-Delay", "10s") },
	"transaction": func(s *instance) {
		half := s.mustSendOrder("later", "TRAN_MSG=true PGROUP=p DELAY=3")
		_, offset, _ := message.ParseOffsetID(string(half.MsgID))
		end := &protocol.EndTransactionRequest{ProducerGroup: []byte("p"), CommitLogOffset: offset, CommitOrRollback: 8}
		if err := s.request(protocol.EndTransaction, end, nil).Err(); err != nil {
			s.t.Fatal(err)
		}
	},
}

func TestNoConsumerGetsADelayedMessageEarly(t *testing.T) {
	fixture.Slow(t)
	for form, send := range delayForms {
		for _, timer := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, upstream timer %t", form, timer), func(t *testing.T) {
				bubble(t, func(t *testing.T) { testNoConsumerGetsItEarly(t, send, timer) })
			})
		}
	}
}

func testNoConsumerGetsItEarly(t *testing.T, send func(*instance), timer bool) {
	up, dir := newScript(nil), t.TempDir()
	sender, waiting := upstreamWith(timer, up), routestatus.Delayed{Upstream: 1}
	early, all := []string{"now"}, []string{"now", "later"}
	if timer {
		waiting = routestatus.Delayed{Local: 1}
		early, all = []string{"later", "now"}, []string{"later", "now"}
	}
	s := start(t, dir, core(sender), oneQueue(50))
	due := time.Now().Add(10 * time.Second)
	send(s)
	s.must("orders", "now")
	time.Sleep(5 * time.Second)
	s.stop()
	s = start(t, dir, core(sender), oneQueue(50))
	events := s.events("?from=first", "")
	events.want("now")

	time.Sleep(time.Until(due) - time.Millisecond)
	s.wantLocal("now")
	s.wantDelayed(waiting)
	up.wantBodies(t, "orders/0", 1, early)
	if first := up.of("orders/0")[0].props; timer {
		if first["TIMER_DELIVER_MS"] != strconv.FormatInt(due.UnixMilli(), 10) || first["DELAY"]+first["TIMER_DELAY_SEC"]+first["TIMER_OUT_MS"] != "" {
			t.Errorf("forwarded with %v, want only the time %d", first, due.UnixMilli())
		}
	}

	if events.want("later"); time.Now().Before(due) || time.Since(due) > 2*time.Millisecond {
		t.Errorf("the event came %v after the due time", time.Since(due))
	}
	time.Sleep(time.Second)
	s.wantLocal("now", "later")
	s.wantDelayed(routestatus.Delayed{})
	if up.wantBodies(t, "orders/0", 1, all); len(up.of("orders/0")) != 2 {
		t.Errorf("upstream has %v, want each message once", up.of("orders/0"))
	}
}

func TestRelativeDelayIgnoresTheUpstreamsClock(t *testing.T) {
	fixture.Slow(t)
	const years = 40 * 365 * 24 * time.Hour
	for _, skew := range []time.Duration{years, -years} {
		bubble(t, func(t *testing.T) {
			c := startCluster(t)
			c.stop()
			up, err := rocketmq.New(rocketmq.Options{NameServers: []string{c.namesrv}, Network: network})
			if err != nil {
				t.Fatal(err)
			}
			s := start(t, t.TempDir(), core(up), slowRetries(oneQueue(50)))
			due := time.Now().Add(time.Minute)
			s.mustSendOrder("level", "DELAY=5")
			s.mustSendOrder("seconds", "TIMER_DELAY_SEC=60")
			s.must("orders", "http", "X-Sluice-Delay", "1m")
			time.Sleep(20 * time.Second)
			c.skew = skew
			c.start()
			time.Sleep(time.Minute)
			got := slices.Concat(slices.Collect(maps.Values(c.read("orders")))...)
			for _, m := range got {
				late := time.UnixMilli(m.StoreTimestamp).Sub(due.Add(skew))
				level, _ := m.Property("DELAY")
				if late < 0 || late > 100*time.Millisecond || (level == "5") != (string(m.Body) == "level") || strings.Contains(string(m.Properties), "NOT_BEFORE") {
					t.Errorf("skew %v: %s came %v late with %q", skew, m.Body, late, m.Properties)
				}
			}
			if len(got) != 3 {
				t.Errorf("skew %v: %d messages came, want 3", skew, len(got))
			}
		})
	}
}

func TestDelayFromAnotherHostKeepsItsLength(t *testing.T) {
	fixture.Slow(t)
	for ahead, left := range map[time.Duration]time.Duration{0: 40 * time.Second, 24 * time.Hour: time.Minute} {
		bubble(t, func(t *testing.T) {
			dir, down, up := t.TempDir(), newScript(nil), newScript(nil)
			clock := func() time.Time { return time.Now().Add(ahead) }
			s := start(t, dir, core(cutOff{down}), func(s *setup) { s.DefaultQueues, s.Spool.Now = 1, clock })
			s.must("orders", "now")
			m := message.Message{Topic: "orders", Body: []byte("later")}
			m.SetProperty(message.PropertyTimerDeliverMillis, fmt.Sprint(clock().Add(time.Minute).UnixMilli()))
			m.SetProperty(duetime.PropertyNotBefore, "other:1")
			var b spool.Batch
			_, err := b.Add(s.spool.Queue("orders", 0), &m)
			fixture.Must(t, err, s.spool.Append(&b), s.spool.Flush(t.Context()))
			promotion := time.After(20 * time.Second)
			s.stop()
			<-promotion
			start(t, dir, core(withoutTimer{up}), func(s *setup) { s.DefaultQueues = 1 })
			time.Sleep(left - time.Second)
			up.wantBodies(t, "orders/0", 1, []string{"now"})
			time.Sleep(2 * time.Second)
			up.wantBodies(t, "orders/0", 1, []string{"now", "later"})
		})
	}
}

// cutOff is an upstream that cannot be reached.
type cutOff struct{ *script }

func (cutOff) Start(context.Context, forward.Batch) forward.Pending {
	return forward.Result{Err: errors.New("no route")}
}

func TestLevelsOfTheSidecarApplyToStoredLevels(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		up, levels := newScript(nil), message.DelayLevels{time.Hour}
		s := start(t, t.TempDir(), core(withoutTimer{up}), func(s *setup) { s.DefaultQueues, s.DelayLevels, s.Spool.DelayLevels = 1, levels, levels })
		s.must("orders", "now")
		var b spool.Batch // as the first release stored it
		if _, err := b.Add(s.spool.Queue("orders", 0), &message.Message{Topic: "orders", Body: []byte("later"), Properties: []byte("DELAY\x011\x02")}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.spool.Append(&b), s.spool.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour - time.Second)
		up.wantBodies(t, "orders/0", 1, []string{"now"})
		time.Sleep(2 * time.Second)
		up.wantBodies(t, "orders/0", 1, []string{"now", "later"})
	})
}

// A delayed message that is forwarded early leaves a copy for local consumers, which enters the queue when it is due.
// A gap that covers the copy counts it, although the upstream has the message. This overcount is accepted.
func TestGapCountsALocalCopy(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		up := newScript(func(call int, topic string, batch []message.Message) verdict {
			if string(batch[0].Body) == "later" {
				return verdict{accept: 1}
			}
			return down(call, topic, batch)
		})
		s := start(t, t.TempDir(), core(withTimer{up}), slowRetries(withPolicy(streams.Policy{Ack: protocol.LevelUpstream, AckTimeout: time.Second, TTL: time.Minute})))
		if _, text := s.post("/v1/topics/orders/messages?delay=2s", "", "later"); !strings.Contains(text, `"upstream"`) {
			t.Errorf("the forwarded message: %s", text)
		}
		time.Sleep(1500 * time.Millisecond) // the copy is released while the next send waits
		if _, text := s.post("/v1/topics/orders/messages", "", "lost"); strings.Contains(text, `"level":"upstream"`) {
			t.Errorf("the message that is not forwarded: %s", text)
		}
		time.Sleep(5 * time.Minute)
		if g := s.sidecar.router.Streams.Gaps().Gaps; len(g) != 1 || g[0].From != 1 || g[0].Count != 2 {
			t.Errorf("gaps %+v, want one of the lost message and the copy", g)
		}
	})
}

func TestMalformedDelayIsRejected(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), core(withTimer{newScript(nil)}), oneQueue(50))
		for properties, want := range map[string]string{
			"DELAY=soon": `DELAY is "soon"`, "TIMER_DELAY_SEC=1.5": "TIMER_DELAY_SEC", "TIMER_DELAY_MS=5s": "TIMER_DELAY_MS",
			"TIMER_DELIVER_MS=noon": "TIMER_DELIVER_MS", "TIMER_DELAY_SEC=9223372036854775807": "max delay",
			"TRAN_MSG=true PGROUP=p DELAY=soon": `DELAY is "soon"`,
		} {
			if r := s.sendOrder("x", properties); r.ResponseCode() != protocol.MessageIllegal || !strings.Contains(r.Remark, want) {
				t.Errorf("%s: %v, want code 13 with %q", properties, r.Err(), want)
			}
		}
		if code, text := s.post("/v1/topics/orders/messages?delay=200000h", "", "x"); code != http.StatusBadRequest {
			t.Errorf("a delay of 22 years: %d %s", code, text)
		}
		s.mustSendOrder("overdue", "TIMER_DELIVER_MS=1 TIMER_ENQUEUE_MS=1")
		s.wantLocal("overdue")
		s.wantDelayed(routestatus.Delayed{})
	})
}

func TestDelayLevelsOfTheSidecar(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		up, levels := newScript(nil), message.DelayLevels{time.Second, time.Hour}
		s := start(t, t.TempDir(), core(withTimer{up}), func(s *setup) { s.DelayLevels, s.Spool.DelayLevels = levels, levels })
		due := time.Now().Add(time.Hour)
		s.mustSendOrder("later", "DELAY=9")
		up.has(t, "orders/0", 1)
		if got := up.of("orders/0")[0].props["TIMER_DELIVER_MS"]; got != fmt.Sprint(due.UnixMilli()) {
			t.Errorf("due at %s, want %d", got, due.UnixMilli())
		}
	})
}

func TestAckUpstreamWithDelayedMessages(t *testing.T) {
	fixture.Slow(t)
	for timer, want := range map[bool]string{true: "upstream", false: "flushed"} {
		bubble(t, func(t *testing.T) {
			sender := upstreamWith(timer, newScript(nil))
			s := start(t, t.TempDir(), core(sender), withPolicy(streams.Policy{Ack: protocol.LevelUpstream}))
			code, text := s.post("/v1/topics/orders/messages", "application/x-ndjson", `{"body":"a"}`+"\n"+`{"body":"b","delay":"1h"}`)
			var got web.Receipt
			if err := json.Unmarshal([]byte(text), &got); err != nil || code != http.StatusOK {
				t.Fatalf("%d %s", code, text)
			}
			if got.Level.String() != want {
				t.Errorf("upstream timer %t: level %s, want %s", timer, got.Level, want)
			}
			if _, text := s.post("/v1/topics/orders/messages?delay=1h", "", "d"); !strings.Contains(text, want) {
				t.Errorf("upstream timer %t: %s, want level %s", timer, text, want)
			}
			if r := s.mustSendOrder("c", "DELAY=3"); len(r.RecallHandle) > 0 {
				t.Error("a recall handle, which a sidecar cannot use")
			}
		})
	}
}

func TestWaitingMessagesAreBoundedByTheirStream(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up := newScript(nil)
		s := start(t, t.TempDir(), core(up), withPolicy(streams.Policy{MaxMessages: 2}))
		s.mustSendOrder("a", "DELAY=2")
		s.mustSendOrder("b", "DELAY=3")
		synctest.Wait()
		if r := s.sendOrder("c", "DELAY=3"); r.ResponseCode() != protocol.ServiceNotAvailable || !strings.Contains(r.Remark, "2 delayed messages") {
			t.Errorf("a third delayed message: %v", r.Err())
		}
		s.must("orders", "now")
		s.must("other", "x", "X-Sluice-Delay", "1s")
		time.Sleep(6 * time.Second)
		s.mustSendOrder("c", "DELAY=3")
		time.Sleep(time.Minute)
		up.wantBodies(t, "orders/0", 1, []string{"now", "a", "b", "c"})
	})
}

func TestRejectedMessageLeavesNoLocalCopy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), core(withTimer{newScript(down)}), withPolicy(streams.Policy{MaxMessages: 1}))
		s.mustSendOrder("a", "DELAY=1")
		if r := s.sendOrder("b", "DELAY=1"); r.ResponseCode() != protocol.ServiceNotAvailable {
			t.Errorf("a send to a full stream: %v", r.Err())
		}
		if code, text := s.post("/v1/topics/orders/messages?delay=1s", "", "c"); code < http.StatusBadRequest {
			t.Errorf("a post to a full stream: %d %s", code, text)
		}
		time.Sleep(2 * time.Second)
		s.wantLocal("a")
	})
}

func TestMessageTooLargeForACopyWaitsInTheSidecar(t *testing.T) {
	bubble(t, func(t *testing.T) {
		up, body := newScript(nil), strings.Repeat("x", 40<<10)
		s := start(t, t.TempDir(), core(withTimer{up}), func(s *setup) { s.Spool.SegmentBytes, s.Spool.MaxMessageBytes = 64<<10, 48<<10 })
		s.mustSendOrder(body, "DELAY=1")
		s.wantDelayed(routestatus.Delayed{Upstream: 1})
		up.has(t, "orders/0", 1)
		s.wantLocal(body)
	})
}

func TestBacklogWaitsForAnUpstreamThatLostItsTimer(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		dir, up := t.TempDir(), newScript(nil)
		s := start(t, dir, core(withTimer{newScript(down)}), oneQueue(50))
		due := time.Now().Add(time.Minute)
		s.mustSendOrder("later", "DELAY=5")
		s.must("orders", "now")
		s.stop()
		s = start(t, dir, core(withoutTimer{up}), oneQueue(50))
		time.Sleep(time.Until(due) - time.Millisecond)
		up.wantBodies(t, "orders/0", 1, []string{"now"})
		s.wantDelayed(routestatus.Delayed{Upstream: 1, Local: 1})
		time.Sleep(time.Second)
		up.wantBodies(t, "orders/0", 1, []string{"now", "later"})
		s.wantDelayed(routestatus.Delayed{})
		s.wantLocal("now", "later")
	})
}

func TestDeletedTopicLeavesGapsOnlyForItsReaders(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		timer  bool
		groups []string
		want   string
	}{
		"not forwarded yet":    {false, nil, "2 topic-deleted ;"},
		"forwarded":            {true, nil, ""},
		"retained for a group": {true, []string{"g"}, "2 topic-deleted g;"},
	} {
		bubble(t, func(t *testing.T) {
			s := start(t, t.TempDir(), core(upstreamWith(c.timer, newScript(nil))), withPolicy(streams.Policy{RetainFor: c.groups}))
			s.mustSendOrder("later", "DELAY=3")
			s.mustSendOrder("later", "DELAY=3")
			time.Sleep(time.Second)
			if err := s.request(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "orders"}, nil).Err(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			got := ""
			for _, g := range s.sidecar.router.Streams.Gaps().Gaps {
				got += fmt.Sprintf("%d %s %s;", g.Count, g.Cause, g.Group)
			}
			if got != c.want {
				t.Errorf("%s: gaps %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestWaitingMessageDoesNotEnterANewTopicOfTheSameName(t *testing.T) {
	fixture.Slow(t)
	for timer, lost := range map[bool]int{false: 1, true: 0} {
		bubble(t, func(t *testing.T) {
			s := start(t, t.TempDir(), core(upstreamWith(timer, newScript(nil))), oneQueue(50))
			s.mustSendOrder("old", "DELAY=3")
			time.Sleep(time.Second)
			if err := s.request(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "orders"}, nil).Err(); err != nil {
				t.Fatal(err)
			}
			s.mustSendOrder("new", "DELAY=3")
			time.Sleep(time.Minute)
			s.wantLocal("new")
			if gaps := s.sidecar.router.Streams.Gaps().Gaps; len(gaps) != lost {
				t.Errorf("upstream timer %t: gaps %+v, want %d", timer, gaps, lost)
			}
		})
	}
}

func TestHiddenRecordsAreNotRetainedForAGroup(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), core(withTimer{newScript(nil)}), withPolicy(streams.Policy{RetainFor: []string{"g"}, TTL: time.Minute}))
		s.mustSendOrder("a", "TIMER_DELAY_SEC=600")
		s.mustSendOrder("b", "TIMER_DELAY_SEC=600")
		time.Sleep(601 * time.Second)
		if orders := s.sidecar.Status().Streams[0]; orders.Messages != 2 || len(orders.Lost) > 0 {
			t.Errorf("%+v, want the two copies retained and nothing lost", orders)
		}
		s.wantLocal("a", "b")
	})
}

func TestWaitingMessagesOutliveTheirLogFiles(t *testing.T) {
	fixture.Slow(t)
	for _, timer := range []bool{true, false} {
		bubble(t, func(t *testing.T) {
			up := newScript(nil)
			s := start(t, t.TempDir(), core(upstreamWith(timer, up)), func(s *setup) {
				s.DefaultQueues, s.Spool.SegmentBytes, s.Spool.MaxBytes, s.Spool.MaxMessageBytes = 1, 64<<10, 512<<10, 32<<10
			})
			s.mustSendOrder("later", "TIMER_DELAY_SEC=600")
			for range 80 {
				s.must("bulk", strings.Repeat("x", 15<<10))
				time.Sleep(2 * time.Second)
			}
			if begin, _, _ := s.spool.Extent(); begin == 0 {
				t.Fatal("the first log file is still there")
			}
			time.Sleep(441 * time.Second)
			s.events("?from=first", "").want("later")
			s.wantDelayed(routestatus.Delayed{})
			if got := up.of("orders/0"); len(got) != 1 || (got[0].props["SLUICE_NOT_BEFORE"] != "") != timer { // a sender converts the mark
				t.Errorf("upstream timer %t: it has %v", timer, got)
			}
		})
	}
}
