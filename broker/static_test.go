package broker

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker/internal/consume"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

type hostedQueues = map[int32][]protocol.LogicQueueMappingItem

func itemAt(gen int32, broker string, queue int32, logicOffset int64) protocol.LogicQueueMappingItem {
	return protocol.LogicQueueMappingItem{Gen: gen, BrokerName: broker, QueueID: queue, LogicOffset: logicOffset, EndOffset: -1, TimeOfStart: -1, TimeOfEnd: -1}
}

// mapTopic makes t a static topic with two physical queues on the peer's broker.
func (p *peer) mapTopic(broker string, epoch int64, hosted hostedQueues) {
	p.t.Helper()
	body, err := protocol.Marshal(protocol.TopicQueueMappingDetail{
		Topic: "t", BrokerName: broker, Scope: protocol.GlobalScope, TotalQueues: 6, Epoch: epoch, HostedQueues: hosted,
	})
	noError(p.t, err)
	p.must(protocol.UpdateAndCreateStaticTopic, topicHeader("t", 2), body)
}

func (p *peer) withLo(code protocol.RequestCode, h protocol.Header, lo string, body []byte) *protocol.Command {
	p.t.Helper()
	req := protocol.NewRequest(code, h, body)
	req.AddField(protocol.FieldLogical, lo)
	return p.ask(req)
}

// wantPull checks the response to a pull from logical queue 5, and the logical offsets of its messages.
func (p *peer) wantPull(offset int64, code protocol.ResponseCode, next int64, offsets ...int64) {
	p.t.Helper()
	got := p.pull(pullHeader("t", 5, offset, "*", 0))
	var found []int64
	for _, m := range got.messages {
		found = append(found, m.QueueOffset+got.header.OffsetDelta.Value)
	}
	if got.code != code || got.header.NextBeginOffset != next || !slices.Equal(found, offsets) {
		p.t.Errorf("pull at %d: %v, next %d, messages %v; want %v, %d, %v", offset, got.code, got.header.NextBeginOffset, found, code, next, offsets)
	}
}

// wantSent sends to logical queue 5, with a priority that must have no effect.
func (p *peer) wantSent(offset int64) {
	p.t.Helper()
	time.Sleep(time.Second) // for searches by time
	if got := p.mustSend("t", 5, "TAGS\x01a\x02"+message.PropertyPriority+"\x010\x02", "body"); got.QueueID != 5 || got.QueueOffset != offset {
		p.t.Errorf("sent to queue %d at %d, want 5 and %d", got.QueueID, got.QueueOffset, offset)
	}
	synctest.Wait()
}

// A staticCluster has the brokers a and b, and the static topic t whose logical queue 5 begins on a.
type staticCluster struct {
	names string
	a, b  *engine
	items []protocol.LogicQueueMappingItem
}

func (c *staticCluster) member(name string) func(*Options, *spool.Options) {
	return func(o *Options, _ *spool.Options) { o.Name, o.NameServers = name, []string{c.names} }
}

func startStatic(t *testing.T) *staticCluster {
	c := &staticCluster{names: startNameServer(t), items: []protocol.LogicQueueMappingItem{itemAt(0, "a", 1, 0)}}
	c.a, c.b = start(t, t.TempDir(), c.member("a")), start(t, t.TempDir(), c.member("b"))
	c.a.mapTopic("a", 0, hostedQueues{5: c.items})
	c.b.mapTopic("b", 0, nil)
	return c
}

// move moves the queue to the physical queue 0 of a broker, or decides the offset of the last move.
func (c *staticCluster) move(to string, logicOffset int64) {
	if last := len(c.items) - 1; c.items[last].LogicOffset < 0 {
		c.items = c.items[:last]
	}
	gen := int32(len(c.items))
	c.items = append(c.items, itemAt(gen, to, 0, logicOffset))
	c.b.mapTopic("b", int64(gen), hostedQueues{5: c.items})
	c.a.mapTopic("a", int64(gen), hostedQueues{5: c.items})
}

// movedTwice has the messages 0 and 1 on a, 10000 and 10001 on b, and 20000 on a again, a second apart.
func movedTwice(t *testing.T) *staticCluster {
	c := startStatic(t)
	c.a.wantSent(0)
	c.a.wantSent(1)
	c.move("b", 10000)
	c.b.wantSent(10000)
	c.b.wantSent(10001)
	c.move("a", 20000)
	c.a.wantSent(20000)
	return c
}

func TestStaticQueueIsReadAcrossMoves(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		c := movedTwice(t)
		c.a, c.b = c.a.reopen(t, crash, c.member("a")), c.b.reopen(t, crash, c.member("b"))
		time.Sleep(time.Second)
		c.a.wantPull(-1, protocol.PullOffsetMoved, 0)
		c.a.wantPull(0, protocol.Success, 2, 0, 1)
		c.a.wantPull(2, protocol.PullRetryImmediately, 10000)
		c.a.wantPull(9999, protocol.PullRetryImmediately, 10000)
		c.a.wantPull(10001, protocol.Success, 10002, 10001)
		c.a.wantPull(10002, protocol.PullRetryImmediately, 20000)
		c.a.wantPull(15000, protocol.PullRetryImmediately, 20000)
		c.a.wantPull(20000, protocol.Success, 20001, 20000)
		c.a.wantPull(20001, protocol.PullNotFound, 20001)
		c.a.wantPull(30000, protocol.PullOffsetMoved, 20001)
		c.b.wantPull(10000, protocol.NotLeaderForQueue, 10000)
		if got := c.a.pull(pullHeader("t", 5, 10000, "other", 0)); got.code != protocol.PullRetryImmediately || got.header.NextBeginOffset != 10002 {
			t.Errorf("a forwarded pull of another tag got %+v", got)
		}
		if first, end := c.a.offset(protocol.GetMinOffset, "t", 5), c.a.offset(protocol.GetMaxOffset, "t", 5); first != 0 || end != 20001 {
			t.Errorf("the queue reaches from %d to %d", first, end)
		}
		c.b.want(c.b.send("t", 5, "", "late"), protocol.NotLeaderForQueue)
		c.b.want(c.b.send("t", -1, "", "anywhere"), protocol.NotLeaderForQueue)
		c.b.want(c.b.commit("t", "g", 5, 1), protocol.NotLeaderForQueue)

		c.b.stop()
		c.a.wantPull(10000, protocol.SystemError, 10000)
		c.a.wantPull(20000, protocol.Success, 20001, 20000)
	})
}

func TestStaticGroupOffsets(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := movedTwice(t)
		c.a.createGroup("g")
		c.b.createGroup("g")
		if offset, ok := c.a.committed("t", "g", 5, protocol.Opt[bool]{}); ok {
			t.Errorf("a new group is at %d", offset)
		}
		for _, step := range [][2]int64{{1, 1}, {700, 2}, {10001, 10001}, {19999, 10002}, {20000, 20000}} {
			c.a.want(c.a.commit("t", "g", 5, step[0]), protocol.Success)
			if offset, _ := c.a.committed("t", "g", 5, protocol.Opt[bool]{}); offset != step[1] {
				t.Errorf("committed %d and read %d, want %d", step[0], offset, step[1])
			}
		}
		c.a.want(c.a.commit("t", "g", 5, 20002), protocol.InvalidParameter)
		for _, commit := range []int64{20001, 0} { // the second is in another item, and must not count in this one
			h := pullHeader("t", 5, 20001, "*", 0)
			h.SysFlag, h.CommitOffset = h.SysFlag|protocol.PullCommitOffset, commit
			c.a.pull(h)
			if offset, _ := c.a.committed("t", "g", 5, protocol.Opt[bool]{}); offset != 20001 {
				t.Errorf("a pull committed %d, and the group is at %d", commit, offset)
			}
		}
		var stats protocol.ConsumeStats
		c.b.unmarshal(c.b.must(protocol.GetConsumeStats, &protocol.GetConsumeStatsRequest{ConsumerGroup: "g", Topic: "t"}, nil), &stats)
		for id, want := range []int64{2, -1} {
			if got := stats.OffsetTable[protocol.MessageQueue{Topic: "t", BrokerName: "b", QueueID: int32(id)}].ConsumerOffset; got != want {
				t.Errorf("physical queue %d has the consumer offset %d, want %d", id, got, want)
			}
		}
	})
}

func TestStaticSearchByTime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		began := time.Now().UnixMilli()
		c := movedTwice(t)
		var earliest protocol.GetEarliestMsgStoreTimeResponse
		c.a.decode(c.a.must(protocol.GetEarliestMsgStoreTime, &protocol.GetEarliestMsgStoreTimeRequest{Topic: "t", QueueID: 5}, nil), &earliest)
		if age := earliest.Timestamp - began; age < 1000 || age >= 2000 {
			t.Fatalf("the first message was stored after %d ms", age)
		}
		for boundary, wants := range map[string][]int64{"LOWER": {0, 1, 10000, 10001, 20000, 20001}, "UPPER": {0, 0, 1, 10000, 10001, 20000}} {
			for i, want := range wants { // half a second before each message, and after the last
				var got protocol.OffsetResponse
				h := &protocol.SearchOffsetRequest{Topic: "t", QueueID: 5, Timestamp: earliest.Timestamp + int64(i)*1000 - 500, BoundaryType: boundary}
				if c.a.decode(c.a.must(protocol.SearchOffsetByTimestamp, h, nil), &got); got.Offset != want {
					t.Errorf("%s before message %d: got %d, want %d", boundary, i, got.Offset, want)
				}
			}
		}
	})
}

func TestStaticQueueDuringAMove(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		c.a.wantSent(0)
		held := c.a.later(protocol.PullMessage, pullHeader("t", 5, 1, "*", time.Minute), nil)
		synctest.Wait()
		began := time.Now()
		c.move("b", -1)
		if c.a.want(c.a.await(held), protocol.PullRetryImmediately); time.Since(began) > time.Second {
			t.Error("the old leader kept a long poll")
		}
		c.b.wantSent(-1)
		if end := c.b.offset(protocol.GetMaxOffset, "t", 5); end != 1 {
			t.Errorf("the queue ends at %d", end)
		}
		began = time.Now()
		if got := c.b.pull(pullHeader("t", 5, 1, "*", time.Minute)); got.code != protocol.PullNotFound || got.header.NextBeginOffset != 1 {
			t.Errorf("a pull at the end got %+v", got)
		}
		wantElapsed(t, "a long poll during a move", began, consume.MaxWaitDuringMove)
		c.move("b", 10000)
		c.b.wantPull(1, protocol.PullRetryImmediately, 10000)
		c.b.wantPull(10000, protocol.Success, 10001, 10000)
	})
}

func TestStaticItemWithBounds(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.Name = "a" })
		e.createTopic("t", 2)
		e.sendSome("t", 1, 6)
		old := itemAt(1, "a", 1, 100)
		old.StartOffset, old.EndOffset = 2, 4
		e.mapTopic("a", 1, hostedQueues{5: {old, itemAt(2, "a", 0, 200)}})
		e.wantPull(0, protocol.PullOffsetMoved, 100)
		e.wantPull(100, protocol.Success, 102, 100, 101)
		e.wantPull(102, protocol.PullRetryImmediately, 200)
		if first := e.offset(protocol.GetMinOffset, "t", 5); first != 100 {
			t.Errorf("the queue begins at %d", first)
		}
	})
}

func TestEveryInputUsesLogicalQueues(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		c.move("b", 10000)
		b := c.b
		var sent protocol.SendMessageResponse
		if b.decode(b.sendBatch("t", 5, batchOf(t, "x", "y")), &sent); sent.QueueID != 5 || sent.QueueOffset != 10000 {
			t.Errorf("a batch got %+v", sent)
		}
		put, err := b.broker.Put(t.Context(), "t", netip.MustParseAddrPort("127.0.0.1:1"), []message.Message{{QueueID: -1, Body: []byte("x")}, {QueueID: -1, Body: []byte("y")}})
		if err != nil || put[1].QueueID != 5 || put[1].QueueOffset != 10003 {
			t.Errorf("Put returned %+v, %v", put, err)
		}
		if _, err := b.broker.Put(t.Context(), "t", netip.AddrPort{}, []message.Message{{Body: []byte("x")}}); !errcode.Is(err, protocol.NotLeaderForQueue) {
			t.Errorf("Put to a queue of another broker returned %v", err)
		}
		landing := b.openLanding("t")
		landing.QueueID = 5
		b.must(protocol.LandMessages, landing, landEntry(0, "", "forwarded"))
		if b.decode(b.withLo(protocol.SendMessageV2, sendHeader("t", 0, ""), "false", []byte("x")), &sent); sent.QueueID != 0 || sent.QueueOffset != 5 {
			t.Errorf("a physical send got %+v", sent)
		}
		b.must(protocol.EndTransaction, committing(b.peer, "t", b.send("t", 5, "TRAN_MSG\x01true\x02PGROUP\x01p\x02UNIQ_KEY\x01K\x02", "x")), nil)
		b.awaitMax("t", 0, 7)
		b.wantPull(10004, protocol.Success, 10007, 10004, 10005, 10006)

		var locked protocol.LockBatchResponse
		queues := []protocol.MessageQueue{{Topic: "t", QueueID: 0}, {Topic: "t", QueueID: 5}}
		b.unmarshal(b.callJSON(protocol.LockBatchMQ, protocol.LockBatchRequest{ConsumerGroup: "g", ClientID: "c", MQSet: queues}), &locked)
		if !slices.Equal(locked.LockOKMQSet, queues[1:]) {
			t.Errorf("locked %v", locked.LockOKMQSet)
		}
	})
}

func TestDelayedMessageLeavesAMovedQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		c.a.mustSend("t", 5, "TIMER_DELAY_MS\x015000\x02", "later")
		c.a.mapTopic("a", 1, hostedQueues{5: append(c.items, itemAt(1, "b", 0, 10000)), 2: {itemAt(0, "a", 0, 0)}})
		c.a.awaitMax("t", 0, 1)
		if got := bodies(c.a.pullAll("t", 2, 0)); !slices.Equal(got, []string{"later"}) {
			t.Errorf("the remaining queue has %q", got)
		}
	})
}

func TestDelayedMessageFollowsTheLastQueueOfItsBroker(t *testing.T) {
	fixture.Slow(t)
	for name, delay := range map[string]string{"timer": "TIMER_DELAY_MS\x015000\x02", "level": "DELAY\x012\x02"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := startStatic(t)
				c.a.mustSend("t", 5, delay, "later")
				c.move("b", 10000)
				time.Sleep(7 * time.Second)
				if got := bodies(c.b.pullAll("t", 5, 10000)); !slices.Equal(got, []string{"later"}) {
					t.Errorf("the new leader has %q", got)
				}
				if end, problems := c.a.spool.Queue("t", 1).Max(), c.a.spool.State().Problems(); end != 0 || len(problems) > 0 {
					t.Errorf("the old queue has %d messages, and the problems are %v", end, problems)
				}
			})
		})
	}
}

func TestDelayedMessageThatCannotFollowItsQueueIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		c.a.mustSend("t", 5, "TIMER_DELAY_MS\x015000\x02", "later")
		c.a.mapTopic("a", 1, hostedQueues{5: append(c.items, itemAt(1, "gone", 0, 10000))})
		c.a.awaitMax("t", 1, 1)
		if problems := c.a.spool.State().Problems(); len(problems) != 1 || problems[0].Code != messagesStranded.Code {
			t.Errorf("the problems are %v", problems)
		}
	})
}

func TestStaticTopicInRoutesAndTables(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		names := connect(t, c.names)
		check := func(static bool) {
			t.Helper()
			var route protocol.TopicRouteData
			var config protocol.TopicConfigAndQueueMapping
			var table protocol.TopicConfigSerializeWrapper
			names.unmarshal(names.must(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "t"}, nil), &route)
			c.a.unmarshal(c.a.withLo(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: "t"}, "true", nil), &config)
			c.a.unmarshal(c.a.must(protocol.GetAllTopicConfig, nil, nil), &table)
			got := []bool{route.TopicQueueMappingByBroker["a"].CurrIDMap[5] == 1, config.MappingDetail != nil, table.TopicQueueMappingDetailMap["t"] != nil}
			if slices.Contains(got, !static) {
				t.Errorf("route, 351 and 21 have the mapping: %v, want %t", got, static)
			}
		}
		check(true)
		c.a.createTopic("t", 3)
		time.Sleep(time.Second)
		check(true)
		c.a.deleteTopic("t")
		c.a.createTopic("t", 2)
		time.Sleep(time.Second)
		check(false)
	})
}

func TestSlaveServesStaticTopics(t *testing.T) {
	m, slave := startPair(t, func(o *Options, _ *spool.Options) { o.Name = "a" })
	m.mapTopic("a", 1, hostedQueues{5: {itemAt(1, "a", 1, -1)}})
	m.createGroup("g")
	m.mustSend("t", 5, "", "body")
	m.mapTopic("a", 1, hostedQueues{5: {itemAt(1, "a", 1, 100)}})
	eventually(t, "the slave has the message and its offset", func() bool { return slave.pull(pullHeader("t", 5, 100, "*", 0)).code == protocol.Success })
	slave.wantPull(100, protocol.Success, 101, 100)
}

func TestSDKFollowsAStaticQueue(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		newClient := func(interval time.Duration) *client.Client {
			sdk, err := client.New(client.Options{NameServers: []string{c.names}, Network: network, RouteInterval: interval})
			noError(t, err)
			background(t, "client", sdk.Run)
			return sdk
		}
		producer, err := newClient(time.Hour).NewProducer(client.ProducerOptions{Group: "p"})
		noError(t, err)
		send := func(want int64) {
			m := &client.Message{Topic: "t", Body: []byte("body")}
			m.SetProperty(message.PropertyShardingKey, "key")
			if sent, err := producer.Send(t.Context(), m); err != nil || sent.Queue.QueueID != 5 || sent.QueueOffset != want {
				t.Fatalf("got %+v, %v; want offset %d", sent, err, want)
			}
		}
		send(0)
		c.move("b", 10000)
		send(10000)

		got := make(chan string, 8)
		options := client.ConsumerOptions{Group: "g", Subscriptions: []client.Subscription{{Topic: "t"}}, FromWhere: client.FromFirst, Concurrency: 1}
		consumer, err := newClient(time.Second).Consume(t.Context(), options, func(_ context.Context, m *client.Message) error {
			got <- fmt.Sprint(m.QueueID, "@", m.QueueOffset)
			return nil
		})
		noError(t, err)
		defer func() { noError(t, consumer.Close()) }()
		want := func(position string) {
			if found := receive(t, got, position); found != position {
				t.Errorf("got message %s, want %s", found, position)
			}
		}
		want("5@0")
		want("5@10000")
		time.Sleep(time.Minute) // for the commit
		c.move("a", 20000)
		send(20000)
		time.Sleep(time.Minute)
		want("5@20000")
	})
}
