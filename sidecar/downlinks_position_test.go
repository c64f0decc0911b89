package sidecar

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

func copyOfStore(t *testing.T, dir string) string {
	copied := t.TempDir()
	fixture.Must(t, os.CopyFS(copied, os.DirFS(dir)))
	return copied
}

// startSubscribed starts an edge, and waits until its downlink has fetched what there is.
func (c commander) startSubscribed(t *testing.T, dir string) *instance {
	t.Helper()
	s := c.startEdge(t, dir)
	await(t, "the downlink", func() bool { return s.downlink().State == downlink.Online })
	time.Sleep(100 * time.Millisecond)
	return s
}

// wantGap checks that the only downlink-gap problem has a text, or that there is none if that is empty.
func (i *instance) wantGap(text string) {
	i.t.Helper()
	var causes []string
	for _, p := range i.sidecar.Status().Health {
		if p.Code == "downlink-gap" {
			causes = append(causes, p.Cause)
		}
	}
	if len(causes) != min(len(text), 1) || text != "" && !strings.Contains(causes[0], text) {
		i.t.Fatalf("the status has the gaps %q, want %q", causes, text)
	}
}

// newTaggedQueue returns an existing, empty queue, of which the edge wants the tag "mine".
func newTaggedQueue(t *testing.T) *commandQueue {
	q := newCommandQueue(t)
	q.setQueues("commands", 1)
	q.sub.Tags = "mine"
	return q
}

func (q *commandQueue) sendTagged(tag string, bodies ...string) {
	time.Sleep(10 * time.Millisecond) // store times differ from those of earlier calls
	var messages []message.Message
	for _, body := range bodies {
		messages = append(messages, message.Message{
			QueueID: q.queue.QueueID, Body: []byte(body), Properties: message.AppendProperty(nil, message.PropertyTags, tag),
		})
	}
	sure(q.broker.Put(deadline(q.t), "commands", q.address, messages))
}

// deleteAll has retention delete all commands.
func (q *commandQueue) deleteAll() {
	for range 18 { // more than a segment
		sure(q.broker.Put(deadline(q.t), "filler", q.address, []message.Message{{Body: make([]byte, 60<<10)}}))
	}
	before, queue := q.spool.Retention(), q.spool.Queue("commands", q.queue.QueueID)
	time.Sleep(10 * time.Millisecond)
	fixture.Must(q.t, q.spool.SetRetention(spool.Retention{MaxAge: time.Millisecond, MaxUsed: before.MaxUsed}))
	await(q.t, "the deletion", func() bool { return q.spool.Retain(deadline(q.t)) == nil && queue.Min() == queue.Max() })
	fixture.Must(q.t, q.spool.SetRetention(before))
}

func (q *commandQueue) wantCommitted(want int64) {
	q.t.Helper()
	if got, known := q.broker.Offsets().Query("commands", "edge", q.queue.QueueID); got != want || !known {
		q.t.Fatalf("the group's offset is %d (known: %v), want %d", got, known, want)
	}
}

// guardWith restarts the broker with a guard, which may be nil.
func (q *commandQueue) guardWith(g remoting.Guard) {
	if g != nil {
		q.stop()
		q.guard = func(*remoting.Conn) remoting.Guard { return g }
		q.start()
	}
}

func TestRestoredEdgeFetchesWhatItsStoreLacks(t *testing.T) {
	fixture.Slow(t)
	for _, before := range []int{0, 3} {
		t.Run(fmt.Sprint(before, " in the backup"), func(t *testing.T) {
			withCommanders(t, func(t *testing.T, c commander) {
				c.publish("expired", "1ns") // creates the topic or stream
				time.Sleep(time.Second)
				dir, old := t.TempDir(), c.publishAll(numbered("old", before))
				c.startSubscribed(t, dir).stop()
				backup, later := copyOfStore(t, dir), c.publishAll(numbered("later", 40))
				s := c.startSubscribed(t, dir)
				s.wantCommands(slices.Concat(old, later)...)
				s.stop()
				c.publish("last", "")
				s = c.startSubscribed(t, backup)
				s.wantCommands(slices.Concat(old, later, []string{"last"})...)
				s.wantGap("")
			})
		})
	}
}

func TestDeletedCommandsAreAGapUntilDismissed(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		tags, text string
		queue      int32
		count      int64
		guard      remoting.Guard
		reset      bool
	}{
		"after a reset":  {reset: true, text: "has missed 5 messages", count: 5},
		"all tags":       {text: "has missed 5 messages", count: 5},
		"some tags":      {tags: "mine", text: "up to 5 messages"},
		"an added queue": {queue: 1, text: "has missed 5 messages", count: 5},
		"Apache":         {guard: likeApache{}, text: "has missed 5 messages", count: 5},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q, dir := newTaggedQueue(t), t.TempDir()
				q.guardWith(c.guard)
				q.sub.Tags = c.tags
				q.startSubscribed(t, dir).stop()
				q.wantCommitted(0)
				q.setQueues("commands", c.queue+1)
				q.queue.QueueID = c.queue
				q.sendTagged("mine", numbered("gone", 5)...)
				q.deleteAll()
				q.sendTagged("mine", "kept")
				if c.reset {
					q.reset(5)
				}
				q.startSubscribed(t, dir).stop()

				s := q.startSubscribed(t, dir)
				s.wantCommands("kept")
				s.wantGap(c.text)
				if gaps := s.sidecar.router.Streams.Gaps().Gaps; len(gaps) != 1 || gaps[0].Count != c.count || gaps[0].Cause != "source-deleted" {
					t.Errorf("gap records: %+v", gaps)
				}
				if c.tags != "" {
					time.Sleep(fleet.MinInterval + time.Second)
					if e := q.onlyEdge(); e.Problem != "downlink-gap" {
						t.Errorf("the core lists %+v", e.Figures)
					}
				}
				sure(s.sidecar.checkpoints.DismissProblems("d"))
				s.stop()
				q.startSubscribed(t, dir).wantGap("")
			})
		})
	}
}

func TestNewEdgeHasMissedNothingOfAnOldTopic(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q := newTaggedQueue(t)
		q.sendTagged("mine", "gone")
		q.deleteAll()
		q.startSubscribed(t, t.TempDir()).wantGap("")
		q.wantCommitted(1)
	})
}

func TestCommandsForOthersAreNoGap(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q, dir := newTaggedQueue(t), t.TempDir()
		s := q.startSubscribed(t, dir)
		q.sendTagged("other", numbered("c", 2000)...)
		time.Sleep(2 * time.Second)
		q.wantCommitted(2000)
		s.stop()
		q.deleteAll()

		s = q.startSubscribed(t, dir)
		q.sendTagged("mine", "first")
		time.Sleep(time.Minute) // so that a new pull may skip for 15 s
		q.sendTagged("mine", "second")
		q.sendTagged("other", "skipped")
		time.Sleep(2 * time.Second)
		q.wantCommitted(2002)
		q.deleteAll()
		time.Sleep(100 * time.Millisecond)
		q.wantCommitted(2003)
		s.stop()
		q.startSubscribed(t, dir).wantGap("")
	})
}

func TestAnAbsentEdgeHasAGapOnlyIfADeletedCommandWasItsOwn(t *testing.T) {
	fixture.Slow(t)
	for tags, gap := range map[string]string{"other other": "", "mine other": "up to 2", "other mine": "up to 2"} {
		t.Run(tags, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q, dir := newTaggedQueue(t), t.TempDir()
				q.startSubscribed(t, dir).stop()
				for tag := range strings.FieldsSeq(tags) {
					q.sendTagged(tag, "gone")
					q.deleteAll()
					q.stop()
					q.start()
				}
				q.sendTagged("mine", "kept")
				s := q.startSubscribed(t, dir)
				s.wantCommands("kept")
				s.wantGap(gap)
			})
		})
	}
}

func TestStoreWithoutCheckpointsContinuesAtItsGroupsOffset(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q, dir := newTaggedQueue(t), t.TempDir()
		q.sendTagged("mine", "first")
		q.sendTagged("other", "a", "b")
		s := q.startSubscribed(t, dir)
		time.Sleep(2 * time.Second)
		s.stop()
		for _, file := range sure(filepath.Glob(filepath.Join(dir, "lanes", "downlinks.json*"))) {
			fixture.Must(t, os.Remove(file))
		}
		q.deleteAll()
		q.sendTagged("mine", "last")
		s = q.startSubscribed(t, dir)
		s.wantCommands("first", "last")
		s.wantGap("")
	})
}

func TestGroupAheadOfTheStoreAtABrokerWithoutEpochs(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		guard remoting.Guard
		gap   string
		want  []string
	}{
		"Sluice": {noEpochs{}, "", []string{"a", "b", "c"}},
		"Apache": {likeApache{}, "2 messages of commands that its group had passed", []string{"c"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q, dir := newTaggedQueue(t), t.TempDir()
				q.guardWith(c.guard)
				q.startSubscribed(t, dir).stop()
				q.sendTagged("mine", "a", "b", "c")
				q.commit(2)
				s := q.startSubscribed(t, dir)
				s.wantCommands(c.want...)
				s.wantGap(c.gap)
			})
		})
	}
}

func TestRestoredCoreWithAnEarlierDateIsALoss(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q, dir := newTaggedQueue(t), t.TempDir()
		restore := q.cluster.backup()
		q.sendTagged("mine", "lost")
		q.startSubscribed(t, dir).stop()
		q.skew = -time.Hour
		restore()
		q.sendTagged("mine", "a", "b")
		s := q.startSubscribed(t, dir)
		s.wantCommands("lost", "a", "b")
		s.wantGap("the upstream has lost")
	})
}

func TestBrokerThatIsBehindIsNoLoss(t *testing.T) {
	fixture.Slow(t)
	t.Run("a starting master", func(t *testing.T) { testBrokerThatIsBehind(t, 0, protocol.PullNotFound) })
	t.Run("a slave", func(t *testing.T) { testBrokerThatIsBehind(t, 1, protocol.PullOffsetMoved) })
}

// testBrokerThatIsBehind gives a broker an id, a shorter queue and a response to pulls for a second.
func testBrokerThatIsBehind(t *testing.T, id int, code protocol.ResponseCode) {
	bubble(t, func(t *testing.T) {
		hub, dir := clienttest.NewOn(t, network, 1, 1), t.TempDir()
		hub.Broker("broker-a").CreateTopic("commands", 1)
		producer := newProducer(t, hub.NameServers()[0])
		c := commander{
			sub: downlink.Subscription{Upstream: "core", From: "commands"},
			sender: func() forward.Sender {
				return sure(rocketmq.New(rocketmq.Options{NameServers: hub.NameServers(), Network: network}))
			},
			publish: func(body, _ string) {
				sure(producer.Send(deadline(t), &client.Message{Topic: "commands", Body: []byte(body)}))
			},
		}
		bodies := c.publishAll(numbered("c", 5))
		c.startSubscribed(t, dir).stop()
		caughtUp := time.Now().Add(time.Second)
		route := fmt.Appendf(nil, `{"brokerDatas":[{"brokerName":"broker-a","brokerAddrs":{"%d":%q}}],
			"queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":1,"writeQueueNums":1}]}`, id, hub.Broker("broker-a").Addr())
		hub.Control(protocol.GetRouteInfoByTopic, func(clienttest.Request) (v clienttest.Verdict) {
			if time.Now().Before(caughtUp) {
				v.Answer = protocol.NewResponse(protocol.Success, "", nil, route)
			}
			return v
		})
		hub.Control(protocol.PullMessage, func(clienttest.Request) (v clienttest.Verdict) {
			if time.Now().Before(caughtUp) {
				v.Answer = protocol.NewResponse(code, "", &protocol.PullMessageResponse{NextBeginOffset: 2, MaxOffset: 2}, nil)
			}
			return v
		})
		s := c.startSubscribed(t, dir)
		c.publish("last", "")
		s.wantCommands(append(bodies, "last")...)
		s.wantGap("")
	})
}

func TestDownlinkReportsWhatItsStreamHasDeleted(t *testing.T) {
	fixture.Slow(t)
	for from, gap := range map[string]string{"sluice.>": "has missed 3 messages", "sluice.other": ""} {
		bubble(t, func(t *testing.T) {
			hub, dir := restrictedHub(t, server.Options{}, jetstream.StreamConfig{MaxMsgs: 2}, "sluice.>"), t.TempDir()
			hub.sub.From = from
			hub.publishAll(numbered("old", 5))
			s := hub.startSubscribed(t, dir)
			s.wantGap("")
			s.stop()
			hub.publishAll(numbered("new", 5))
			hub.startSubscribed(t, dir).stop()
			hub.startSubscribed(t, dir).wantGap(gap)
		})
	}
}

func TestRestoredStreamCausesNoRepeats(t *testing.T) {
	fixture.Slow(t)
	for _, c := range []struct {
		lost, added int
		gap         string
	}{{0, 1, ""}, {3, 1, "has lost"}, {3, 5, "has lost"}} {
		bubble(t, func(t *testing.T) {
			hub, dir := restrictedHub(t, server.Options{}, jetstream.StreamConfig{}, "sluice.>"), t.TempDir()
			hub.startSubscribed(t, dir).stop()
			kept := hub.publishAll(numbered("kept", 3))
			restore := hub.server.BackUp()
			hub.reconnect()
			lost := hub.publishAll(numbered("lost", c.lost))
			hub.startSubscribed(t, dir).stop()
			restore()
			hub.reconnect()
			added := hub.publishAll(numbered("added", c.added))
			s := hub.startSubscribed(t, dir)
			s.wantCommands(slices.Concat(kept, lost, added)...)
			s.wantGap(c.gap)
		})
	}
}

func TestDownlinkFollowsAConsumerThatAnOperatorHasRecreated(t *testing.T) {
	fixture.Slow(t)
	for policy, want := range map[jetstream.DeliverPolicy]string{jetstream.DeliverAllPolicy: "a a b c", jetstream.DeliverNewPolicy: "a c"} {
		bubble(t, func(t *testing.T) {
			hub, dir := restrictedHub(t, server.Options{}, jetstream.StreamConfig{}), t.TempDir()
			hub.publish("a", "")
			hub.startSubscribed(t, dir).stop()
			hub.publish("b", "")
			fixture.Must(t, hub.js.DeleteConsumer(deadline(t), "S", "edge"))
			sure(hub.js.CreateConsumer(deadline(t), "S", jetstream.ConsumerConfig{Durable: "edge", DeliverPolicy: policy}))
			hub.startSubscribed(t, dir).stop()
			hub.publish("c", "")
			s := hub.startSubscribed(t, dir)
			s.wantCommands(strings.Fields(want)...)
			s.wantGap("")
		})
	}
}

// A commandModel predicts what an edge stores and reports.
type commandModel struct {
	queue  []string // all that the core has had in its present history
	first  int      // the offset of the oldest that it still has
	passed []string // the history that the edge has read
	stored []string
}

func isMine(body string) bool { return strings.HasPrefix(body, "mine") }

// fetch lets the edge catch up, and returns the text of the gap that it must report.
func (m *commandModel) fetch() (gap string) {
	next := 0
	for next < min(len(m.passed), len(m.queue)) && m.passed[next] == m.queue[next] {
		next++
	}
	if next < len(m.passed) {
		gap = "the upstream has lost"
	} else if next < m.first && slices.ContainsFunc(m.queue[next:m.first], isMine) {
		gap = fmt.Sprintf("up to %d messages", m.first-next)
	}
	for _, body := range m.queue[max(next, m.first):] {
		if isMine(body) {
			m.stored = append(slices.Clip(m.stored), body)
		}
	}
	m.passed = m.queue
	return gap
}

var commandSeeds = flag.Uint64("command-seeds", 4, "number of seeds of the model test of downlinks")

func TestCommandsAreStoredOnceOrReported(t *testing.T) {
	fixture.Slow(t)
	for seed := range *commandSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T) { runCommandModel(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runCommandModel(t *testing.T, rng *rand.Rand) {
	q, dir, m, sent := newTaggedQueue(t), t.TempDir(), commandModel{}, 0
	s := q.startSubscribed(t, dir)
	send := func() {
		for range rng.IntN(3) {
			tag := []string{"mine", "other"}[rng.IntN(2)]
			sent++
			bodies := numbered(fmt.Sprint(tag, sent), 1+rng.IntN(40))
			q.sendTagged(tag, bodies...)
			m.queue = slices.Concat(m.queue, bodies)
		}
	}
	check := func() {
		gap := m.fetch()
		time.Sleep(time.Second)
		await(t, "the commit", func() bool {
			offset, _ := q.broker.Offsets().Query("commands", "edge", 0)
			return offset == int64(len(m.queue)) && s.downlink().State == downlink.Online
		})
		s.wantCommands(m.stored...)
		s.wantGap(gap)
		sure(s.sidecar.checkpoints.DismissProblems(""))
	}
	whileStopped := func(fault func()) {
		s.stop()
		send()
		fault()
		send()
		s = q.startEdge(t, dir)
	}
	deleteAll := func() {
		q.deleteAll()
		m.first = len(m.queue)
	}
	faults := []func(){
		send,
		deleteAll,
		func() { whileStopped(deleteAll) },
		func() { whileStopped(func() { q.commit(rng.Int64N(int64(len(m.queue)) + 1)) }) },
		func() {
			m.passed = m.queue[:m.first+rng.IntN(len(m.queue)-m.first+1)]
			q.reset(int64(len(m.passed)))
		},
		func() { // the edge is restored
			then, backup := m, ""
			whileStopped(func() { backup = copyOfStore(t, dir) })
			check()
			whileStopped(func() { dir, m.passed, m.stored = backup, then.passed, then.stored })
		},
		func() { // the core is restored
			then, restore := m, q.cluster.backup()
			send()
			check()
			whileStopped(func() {
				restore()
				m.queue = then.queue
			})
		},
	}
	for range 12 {
		fault := rng.IntN(len(faults))
		t.Log("fault", fault)
		faults[fault]()
		check()
	}
}
