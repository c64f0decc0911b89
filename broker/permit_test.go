package broker

import (
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/spool"
)

// pullAs returns the code of a group's pull from the start of a topic, and the bodies that it gets.
func (p *peer) pullAs(group, topic string) (protocol.ResponseCode, string) {
	p.t.Helper()
	h := pullHeader(topic, 0, 0, "*", 0)
	h.ConsumerGroup = []byte(group)
	answer := p.call(protocol.PullMessage, h, nil)
	if answer.ResponseCode() != protocol.Success {
		return answer.ResponseCode(), ""
	}
	var bodies []string
	for _, m := range p.decodePull(answer).messages {
		bodies = append(bodies, string(m.Body))
	}
	return protocol.Success, strings.Join(bodies, " ")
}

// fail sends a message with the name of its topic as its body, and lets a group send it back.
func (p *peer) fail(group, topic, properties string, level int32) {
	p.t.Helper()
	sent := p.mustSend(topic, 0, "KEYS\x01k\x02"+properties, topic)
	m := p.pullAll(topic, 0, sent.QueueOffset)[0]
	p.want(p.sendBack(group, &m, func(h *protocol.ConsumerSendMsgBackRequest) { h.DelayLevel = level }), protocol.Success)
}

func TestCopiesNeedTheRightOnTheirOrigin(t *testing.T) {
	fixture.Slow(t)
	for topic, level := range map[string]int32{"%RETRY%billing": 0, "%DLQ%billing": -1, message.TopicSchedule: 0} {
		t.Run(topic, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e, root, spy := spied(t, func(o *Options, so *spool.Options) { soon(o, so); withIndex(o, so) })
				root.grant("Topic:*", "!Topic:secret", "Group:*", "Cluster:*")
				root.fail("billing", "secret", "RETRY_TOPIC\x01open\x02", level)
				root.fail("billing", "open", "RETRY_TOPIC\x01secret\x02", level)
				e.awaitMax(topic, 0, 2)
				for _, group := range []string{"billing", "spies"} {
					if _, got := spy.pullAs(group, topic); got != "open" {
						t.Errorf("group %s pulls %q, want only the message of open", group, got)
					}
				}
				found := spy.must(protocol.QueryMessage, &protocol.QueryMessageRequest{Topic: topic, Key: "k", MaxNum: 8, EndTimestamp: math.MaxInt64}, nil)
				if got := strings.Count(string(found.Body), "KEYS"); got != 1 {
					t.Errorf("a query finds %d messages, want 1", got)
				}
				for i, want := range []protocol.ResponseCode{protocol.NoPermission, protocol.Success} {
					m := root.pullAll(topic, 0, int64(i))[0]
					spy.want(spy.call(protocol.ViewMessageByID, &protocol.ViewMessageRequest{Topic: "open", Offset: m.PhysicalOffset}, nil), want)
					if topic != message.TopicSchedule {
						spy.want(spy.sendBack("spies", &m, nil), want)
					}
				}
			})
		})
	}
}

// The group spies_open has the retry topic that the group spies has for its pops of open.
func TestAmbiguousRetryTopic(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, root, spy := spied(t, soon)
		const shared = "%RETRY%spies_open"
		root.createTopic("open", 1)
		root.fail("spies_open", "secret", "", 0)
		root.mustSend(shared, 0, "", "without an origin")
		e.awaitMax(shared, 0, 2)
		if code, got := spy.pullAs("spies", shared); code != protocol.PullRetryImmediately {
			t.Errorf("pulled %v %q", code, got)
		}
		for _, m := range root.pullAll(shared, 0, 0) {
			spy.want(spy.sendBack("spies", &m, nil), protocol.NoPermission)
		}
		for _, topic := range []string{"open", shared} {
			h := popHeader(topic, 8, time.Minute, 0)
			h.ConsumerGroup = []byte("spies")
			if got := spy.pop(h); len(got.messages) > 0 {
				t.Errorf("popped %q from %s", got.messages[0].Body, topic)
			}
		}
	})
}

func TestRetryThatItsGroupWantsIsNotSkipped(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, root, spy := spied(t, soon)
		root.heartbeat("c", "spies", protocol.SubscriptionData{Topic: "secret", SubString: "*"})
		root.fail("spies", "secret", "", 0)
		e.awaitMax("%RETRY%spies", 0, 1)
		if code, _ := spy.pullAs("spies", "%RETRY%spies"); code != protocol.NoPermission {
			t.Errorf("the pull gets %v, want a denial", code)
		}
	})
}

func TestRetriesCannotClaimAnotherOrigin(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, root, spy := spied(t, nil)
		root.grant("Group:ns%spies", "Topic:ns%orders")
		spy.want(spy.send("%RETRY%spies", 0, "RETRY_TOPIC\x01open\x02", "x"), protocol.Success)
		spy.want(spy.send("%RETRY%spies", 0, "RETRY_TOPIC\x01secret\x02", "x"), protocol.NoPermission)
		spy.want(spy.send("%RETRY%spies", 0, "1ST_POP_TIME\x011\x02", "x"), protocol.NoPermission)
		spy.want(spy.send("%RETRY%ns%spies", 0, "RETRY_TOPIC\x01orders\x02", "x"), protocol.Success)
		spy.want(spy.send("%RETRY%spies", 0, "RETRY_TOPIC\x01orders\x02", "x"), protocol.NoPermission)
	})
}

// revocations are the ways in which spy loses the right to read open.
var revocations = map[string]func(root *peer){
	"deleted": func(root *peer) { root.manage(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "spy"}, nil) },
	"disabled": func(root *peer) {
		root.manage(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "spy"}, protocol.UserInfo{UserStatus: "disable"})
	},
	"new password": func(root *peer) {
		root.manage(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "spy"}, protocol.UserInfo{Password: "new"})
	},
	"denied": func(root *peer) { root.grant("!Topic:open") },
}

func TestWaitingRequestsEndWithTheRight(t *testing.T) {
	fixture.Slow(t)
	for name, revoke := range revocations {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				_, root, spy := spied(t, nil)
				root.createTopic("open", 1)
				pull, pop := pullHeader("open", 0, 0, "*", 5*time.Second), popHeader("open", 1, time.Minute, 5*time.Second)
				pull.ConsumerGroup, pop.ConsumerGroup = []byte("spies"), []byte("spies")
				notification := &protocol.NotificationRequest{ConsumerGroup: pop.ConsumerGroup, Topic: pop.Topic, QueueID: pop.QueueID, PollTime: 5000}
				pulled, popped := spy.later(protocol.PullMessage, pull, nil), spy.later(protocol.PopMessage, pop, nil)
				notified := spy.later(protocol.Notification, notification, nil)
				time.Sleep(time.Second)
				next := root.later(protocol.PopMessage, pop, nil)
				synctest.Wait()
				revoke(root)
				began := time.Now()
				root.mustSend("open", 0, "", "x")
				spy.want(spy.await(pulled), protocol.PullRetryImmediately)
				spy.want(spy.await(popped), protocol.PollingTimeout)
				root.want(root.await(next), protocol.Success)
				if waited := time.Since(began); waited > time.Second {
					t.Errorf("the next pop in the line has waited for %v", waited)
				}
				var notice protocol.NotificationResponse
				if spy.decode(spy.await(notified), &notice); notice.HasMsg {
					t.Error("the user is told of the message")
				}
			})
		})
	}
}

func TestPushesEndWithTheRight(t *testing.T) {
	fixture.Slow(t)
	for name, revoke := range revocations {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e, root, _ := spied(t, nil)
				accept := func(*protocol.Command) (*protocol.Command, error) {
					return protocol.NewResponse(protocol.Success, "", nil, nil), nil
				}
				spy := e.join(t, answering(protocol.PushReplyMessageToClient, accept), answering(protocol.ConsumeMessageDirectly, accept))
				spy.signer.Set(signature.Credentials{AccessKey: "spy", SecretKey: "s"})
				spy.heartbeat("asker", "spies")
				sent := spy.mustSend("open", 0, "REPLY_TO_CLIENT\x01asker\x02", "request")
				consume := &protocol.ConsumeMessageDirectlyRequest{ConsumerGroup: "spies", ClientID: "asker", MsgID: sent.MsgID}
				root.must(protocol.SendReplyMessageV2, replyHeader("asker"), []byte("reply"))
				root.must(protocol.ConsumeMessageDirectly, consume, nil)
				revoke(root)
				root.want(root.call(protocol.SendReplyMessageV2, replyHeader("asker"), []byte("reply")), protocol.SystemError)
				root.want(root.call(protocol.ConsumeMessageDirectly, consume, nil), protocol.NoPermission)
			})
		})
	}
}
