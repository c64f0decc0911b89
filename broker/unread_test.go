package broker

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// keepUnread makes a core with default retention, whose messages stay for a minute after they are read.
func keepUnread(_ *Options, o *spool.Options) {
	o.Core, o.KeepUnread = true, true
	o.SegmentBytes = 64 << 10
	o.MaxAge = time.Minute
}

// keepUnreadInAMiB is keepUnread for a store that holds about a hundred messages of sendLarge, without an age limit.
func keepUnreadInAMiB(b *Options, o *spool.Options) {
	keepUnread(b, o)
	o.MaxBytes, o.MaxMessageBytes = 1<<20, 16<<10
	o.MaxAge = 1000 * time.Hour
}

// age lets retention delete all that it may. The topic that ends the segments is one that nobody is meant to read.
func (e *engine) age() {
	for range 12 {
		e.mustSend(message.TopicGaps, 0, "", string(filled(30<<10, "x")))
	}
	time.Sleep(3 * time.Minute)
	synctest.Wait()
}

func (e *engine) wantMin(topic string, want int64) {
	e.t.Helper()
	if got := e.spool.Queue(topic, 0).Min(); got != want {
		e.t.Errorf("%s begins at %d, want %d", topic, got, want)
	}
}

// sendLarge sends messages of 10 KB as a direct producer, and returns how many were accepted before the first rejection.
func (e *engine) sendLarge(topic string, count int) (sent int, rejection *protocol.Command) {
	for ; sent < count; sent++ {
		if response := e.send(topic, 0, "", string(filled(10_000, "x"))); response.Err() != nil {
			return sent, response
		}
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(6 * time.Second)
	return sent, nil
}

func (e *engine) wantUnread(want ...string) (found []health.Problem) {
	e.t.Helper()
	var got []string
	found = e.broker.unread.Problems()
	for _, p := range found {
		got = append(got, p.Code+" "+p.Subject)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		e.t.Fatalf("the problems are %q, want %q: %+v", got, want, found)
	}
	return found
}

func TestAgeSparesWhatAGroupHasNotRead(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		e := startWithTopic(t, keepUnread)
		e.sendTags(0, "a", "a", "a", "a")
		e.subscribeAs("slow", "*", 1)
		e.subscribeAs("fast", "*", 4)
		time.Sleep(10 * time.Second)
		e = e.reopen(t, crash, keepUnread)
		e.age()
		e.wantMin("t", 1)
		if p := e.wantUnread("unread-kept slow")[0]; p.Severity != health.Notice || p.Command != "sluice group reset slow --topic t --to last --broker broker-a" {
			t.Errorf("the notice is %+v", p)
		}

		e.want(e.commit("t", "slow", 0, 4), protocol.Success)
		time.Sleep(50 * time.Second)
		e.wantMin("t", 1)
		e.wantUnread()
		e.age()
		e.wantMin("t", 4)
		e.wantMissed()
	})
}

func TestTopicWithoutAReaderKeepsEverything(t *testing.T) {
	fixture.Slow(t)
	subscription := protocol.SubscriptionData{Topic: "t", SubString: "*"}
	for name, c := range map[string]struct {
		prepare func(e *engine)
		oldest  int64
		notices []string
	}{
		"nobody":               {func(*engine) {}, 0, []string{"unread-kept t"}},
		"a look":               {func(e *engine) { e.pullFor("look", "*", 0) }, 0, []string{"unread-kept t"}},
		"only a heartbeat":     {func(e *engine) { e.heartbeat("c", "new", subscription) }, 0, []string{"unread-kept t"}},
		"started at the end":   {func(e *engine) { e.subscribeAs("g", "*", 2) }, 2, nil},
		"passed by its filter": {func(e *engine) { e.subscribeAs("g", "z", 0); e.pullFor("g", "z", 0) }, 2, nil},
		"a new group beside an old one": {func(e *engine) {
			e.subscribeAs("g", "*", 2)
			e.heartbeat("c", "new", subscription)
		}, 0, []string{"unread-kept new"}},
		"a group that has committed only in another queue": {func(e *engine) {
			e.createGroup("g")
			e.want(e.commit("t", "g", 1, 0), protocol.Success)
		}, 0, []string{"unread-kept g"}},
		"a group that has pulled here, and committed only in another queue": {func(e *engine) {
			e.pullFor("g", "*", 1)
			e.want(e.commit("t", "g", 1, 0), protocol.Success)
		}, 1, []string{"unread-kept g"}},
		"a deleted group": {func(e *engine) {
			e.subscribeAs("g", "*", 2)
			e.must(protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: "g"}, nil)
		}, 0, []string{"unread-kept t"}},
		"only broadcasting": {func(e *engine) {
			e.beat(protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{
				GroupName: "all", MessageModel: protocol.Broadcasting, SubscriptionDataSet: []protocol.SubscriptionData{subscription},
			}}})
		}, 2, nil},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e := startWithTopic(t, keepUnread)
				e.sendTags(0, "a", "a")
				c.prepare(e)
				e = e.reopen(t, false, keepUnread)
				e.age()
				e.wantMin("t", c.oldest)
				e.wantUnread(c.notices...)
			})
		})
	}
}

func TestRetriesAndDeadLettersOutlastMaxAge(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := startWithTopic(t, keepUnread)
		e.sendTags(0, "a", "a")
		e.subscribeAs("g", "*", 2)
		originals := e.pullAll("t", 0, 0)
		for i, level := range []int32{-1, 1} {
			e.want(e.sendBack("g", &originals[i], func(h *protocol.ConsumerSendMsgBackRequest) { h.DelayLevel = level }), protocol.Success)
		}
		time.Sleep(5 * time.Second)
		e.age()
		e.wantMin("t", 2)
		e.wantMin("%RETRY%g", 0)
		e.wantMin("%DLQ%g", 0)
		if p := e.wantUnread("unread-kept %DLQ%g", "unread-kept g"); !slices.ContainsFunc(p, func(p health.Problem) bool {
			return strings.Contains(p.Cause, "of dead letters")
		}) {
			t.Errorf("no notice names the dead letters: %+v", p)
		}

		fixture.Must(t, e.broker.Offsets().Commit(offsets.Committer{}, "%DLQ%g", query.RedeliveryGroup, 0, 1))
		e.want(e.commit("%RETRY%g", "g", 0, 1), protocol.Success)
		e.age()
		e.wantMin("%DLQ%g", 1)
	})
}

func TestAbsentEdgeKeepsOnlyItsOwnUnexpiredCommands(t *testing.T) {
	fixture.Slow(t)
	for name, hasRead := range map[string]bool{"it has read before": true, "it has only joined": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e := start(t, t.TempDir(), keepUnread)
				e.createTopic("commands", 1)
				subscribe := func(edge string, offset int64) {
					h := pullHeader("commands", 0, offset, "all || "+edge, 0)
					h.ConsumerGroup = []byte("sluice-" + edge + "-commands")
					e.pull(h)
					e.want(e.commit("commands", string(h.ConsumerGroup), 0, offset), protocol.Success)
				}
				for _, edge := range []string{"ship", "shop"} {
					id := enroll.Identity{Edge: edge, Token: edge, Enrollment: edge, Generation: 1, Key: enroll.Fingerprint(edge), Receive: []string{"commands"}}
					e.want(e.callJSON(protocol.EnrollEdge, enroll.Request{Identity: id, Uses: 1, Named: true}), protocol.Success)
				}
				if hasRead {
					subscribe("ship", 0)
				}
				for _, c := range [][2]string{{"shop", "1h"}, {"ship", "30s"}, {"shop", "1h"}, {"ship", "1h"}} {
					properties := message.AppendProperty(message.AppendProperty(nil, message.PropertyTags, c[0]), outcome.PropertyTTL, c[1])
					e.mustSend("commands", 0, string(properties), "x")
				}
				subscribe("shop", 4)
				e.age()
				e.wantMin("commands", 3)
				if len(e.broker.unread.Problems()) != 1 {
					t.Errorf("the problems are %+v, want one about the ship", e.broker.unread.Problems())
				}
				time.Sleep(time.Hour)
				e.wantMin("commands", 4)
				e.wantUnread()
				e.wantMissed()
			})
		})
	}
}

func TestEdgesWaitForTheLargestTopicsAndProducersAreRejectedLast(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := startWithTopic(t, keepUnreadInAMiB)
		e.subscribeAs("billing", "*", 0)
		forward := func(topic string) error {
			h := e.openLanding(topic)
			return e.call(protocol.LandMessages, h, landEntry(h.After, "", "from an edge")).Err()
		}
		e.sendLarge("small", 3)
		e.sendLarge("t", 25)
		e.wantUnread()
		e.sendLarge("t", 35)
		e.wantUnread("backlog-at-risk billing")
		fixture.Must(t, forward("t"))

		e.sendLarge("t", 10)
		if err := forward("t"); errcode.ReasonOf(err) != errcode.ShortOfSpace {
			t.Fatalf("with two thirds unread, an edge gets %v, want that it waits", err)
		}
		fixture.Must(t, forward("small"))
		if p := e.wantUnread("edges-waiting billing")[0]; !strings.Contains(p.Cause, "group billing has not read 6") {
			t.Errorf("the problem is %+v", p)
		}

		sent, rejection := e.sendLarge("t", 100)
		if sent < 10 || rejection == nil || !errcode.Is(rejection.Err(), protocol.ServiceNotAvailable) {
			t.Fatalf("a producer has sent %d more, and got %v", sent, rejection)
		}
		all := e.pullAll("t", 0, 0)
		if len(all) != 71+sent {
			t.Fatalf("the topic has %d messages, want %d", len(all), 71+sent)
		}
		e.want(e.sendBack("billing", &all[0], nil), protocol.Success)
		e.want(e.commit("t", "billing", 0, int64(len(all))), protocol.Success)
		time.Sleep(10 * time.Second)
		fixture.Must(t, forward("t"))
		if sent, rejection := e.sendLarge("t", 20); rejection != nil {
			t.Errorf("after the group has read, a producer gets %v after %d messages", rejection.Err(), sent)
		}
		e.wantUnread()
		e.wantMin("small", 0)
	})
}

func TestFullCoreRecoversWhileAConsumerReturnsMessagesAndAnotherStaysAway(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		change := func(b *Options, o *spool.Options) {
			keepUnreadInAMiB(b, o)
			o.MaxBytes = 4 << 20
		}
		e := startWithTopic(t, change)
		e.subscribeAs("g", "*", 0)
		for topics, n := []string{"t", "forgotten"}, 0; e.send(topics[n%2], 0, "", string(filled(10_000, "x"))).Err() == nil; n++ {
			synctest.Wait()
		}
		for i, m := range e.pullAll("t", 0, 0) {
			for began := time.Now(); i%4 == 0 && e.sendBack("g", &m, func(h *protocol.ConsumerSendMsgBackRequest) { h.DelayLevel = -1 }).Err() != nil; {
				time.Sleep(time.Second)
				if time.Since(began) > time.Minute {
					t.Fatalf("message %d cannot be returned", i)
				}
			}
			e.want(e.commit("t", "g", 0, int64(i+1)), protocol.Success)
		}
		time.Sleep(10 * time.Second)
		e.mustSend("t", 0, "", "again")
		e.wantMin("forgotten", 0)
	})
}

func TestCrashAfterADeletionTakesNoCommitBack(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := startWithTopic(t, keepUnreadInAMiB)
		e.subscribeAs("g", "*", 0)
		sent, _ := e.sendLarge("t", 200)
		time.Sleep(time.Minute)
		e.want(e.commit("t", "g", 0, int64(sent)), protocol.Success)
		for began := time.Now(); e.spool.Queue("t", 0).Min() == 0; synctest.Wait() {
			time.Sleep(10 * time.Millisecond)
			if time.Since(began) > 10*time.Second {
				t.Fatal("a full store has not deleted what was read")
			}
		}
		e = e.reopen(t, true, keepUnreadInAMiB)
		if at, _ := e.committed("t", "g", 0, protocol.Some(false)); at != int64(sent) {
			t.Errorf("the group is at %d, want %d", at, sent)
		}
		e.wantMissed()
	})
}

func TestEdgesCannotFillAStoreWhileItsDispatcherStalls(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := startWithTopic(t, keepUnreadInAMiB)
		defer e.holdDispatcher()()
		var err error
		h := e.openLanding("t")
		for ; err == nil && h.After < 75; h.After++ {
			err = e.call(protocol.LandMessages, h, landEntry(h.After, "", string(filled(10_000, "x")))).Err()
		}
		if !errcode.Is(err, protocol.SystemBusy) {
			t.Errorf("with three quarters of the store used, an edge gets %v", err)
		}
	})
}

func TestDeletionsWorkOnADiskWithoutAFreeByte(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		disk, err := faultfs.New(dir)
		fixture.Must(t, err)
		disk.SetFree(1 << 30)
		e := start(t, dir, func(b *Options, o *spool.Options) {
			keepUnread(b, o)
			b.FS, o.FS = disk, disk
		})
		e.sendLarge("t", 3)
		e.subscribeAs("g", "*", 0)
		for _, remove := range []func(){
			func() {
				e.must(protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: "g", CleanOffset: true}, nil)
			},
			func() { e.deleteTopic("t") },
		} {
			time.Sleep(time.Minute)
			disk.SetFree(0)
			remove()
			disk.SetFree(1 << 30)
		}
		e.wantMax("t", 0, 0)
	})
}

func TestMessagesOfAnInterruptedDeletionCanBeReleased(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := startWithTopic(t, keepUnread)
		e.sendTags(0, "a")
		_, err := e.broker.Topics().Delete("t")
		fixture.Must(t, err)
		e.age()
		const want = "sluice topic create t --broker broker-a && sluice topic delete t --broker broker-a"
		if got := e.wantUnread("unread-kept t")[0].Command; got != want {
			t.Errorf("the command is %q, want %q", got, want)
		}
	})
}
