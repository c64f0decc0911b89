package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/spool"
)

// TestMessagesAreNotReadByTheirPlace (fault F62): who may read one topic gets no message of
// another by its place in the log, nor by sending it back to the own group.
func TestMessagesAreNotReadByTheirPlace(t *testing.T) {
	simulate(t, testMessagesAreNotReadByTheirPlace)
}

func testMessagesAreNotReadByTheirPlace(t *testing.T) {
	e, root, spy := spied(t, nil)
	root.want(root.send("secret", 0, "", "x"), protocol.Success) // at the log's start
	root.want(root.send("open", 0, "", "y"), protocol.Success)
	first := e.spool.Stats().MinOffset

	view := &protocol.ViewMessageRequest{Topic: "open", Offset: first}
	spy.want(spy.call(protocol.ViewMessageByID, view, nil), protocol.NoPermission)
	root.want(root.call(protocol.ViewMessageByID, view, nil), protocol.Success)
	spy.want(spy.call(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Group: "spies", Offset: first}, nil), protocol.NoPermission)
	spy.want(spy.call(protocol.SendMessageV2, sendHeader("secret", 0, ""), []byte("z")), protocol.NoPermission)
	spy.want(spy.send("open", 0, "", "z"), protocol.Success)

	// The retries of a group are for those who may read with it, whatever a field says that
	// no rule is asked about.
	e.wantMax("open", 0, 2)
	from := e.spool.Stats().MaxOffset
	root.want(root.send("%RETRY%victims", 0, "", "x"), protocol.Success)
	req := protocol.NewRequest(protocol.ViewMessageByID, &protocol.ViewMessageRequest{Topic: "open", Offset: from}, nil)
	req.AddField("group", "victims")
	root.want(root.ask(req), protocol.Success)
	spy.want(spy.ask(req), protocol.NoPermission)
}

// TestMessagesReachNoOtherTopic: the right to send to one topic is none to put messages into light
// queues, nor to decide about other topics' transactions.
func TestMessagesReachNoOtherTopic(t *testing.T) { simulate(t, testMessagesReachNoOtherTopic) }

func testMessagesReachNoOtherTopic(t *testing.T) {
	_, root, spy := spied(t, light)
	root.want(root.send("open", 0, also("%LMQ%a"), "x"), protocol.Success)
	spy.want(spy.send("open", 0, also("%LMQ%a"), "x"), protocol.NoPermission)

	root.createTopic("secret", 2)
	end := root.half("secret", "k", "")
	for _, topic := range []string{"", "open"} {
		end.Topic = []byte(topic)
		spy.want(spy.call(protocol.EndTransaction, end, nil), protocol.NoPermission)
	}
	root.want(root.call(protocol.EndTransaction, end, nil), protocol.Success)

	// Where there are none, there may be some upstream.
	_, root, spy = spied(t, nil)
	batch := batchBody(t, message.Message{Body: []byte("x"), Properties: []byte(also("%LMQ%a"))})
	root.want(root.sendBatch("open", 0, batch), protocol.Success)
	spy.want(spy.sendBatch("open", 0, batch), protocol.NoPermission)
}

// TestHalfMessagesAreNotShownToStrangers: whoever calls itself a producer of a group is not told
// what others of it have sent to topics of theirs.
func TestHalfMessagesAreNotShownToStrangers(t *testing.T) {
	simulate(t, testHalfMessagesAreNotShownToStrangers)
}

func testHalfMessagesAreNotShownToStrangers(t *testing.T) {
	_, root, spy := spied(t, func(o *Options, _ *spool.Options) {
		o.Transactions.Timeout, o.Transactions.CheckInterval = time.Millisecond, time.Millisecond
	})
	root.createTopic("secret", 2)
	root.createTopic("open", 2)
	for _, p := range []*peer{spy, root} {
		p.want(p.beat(protocol.HeartbeatData{ClientID: "c", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}, ConsumerDataSet: []protocol.ConsumerData{}}), protocol.Success)
	}
	root.half("secret", "k", "")
	for range 3 { // they are asked in turn
		receive(t, root.pushed, "question")
	}
	if len(spy.pushed) > 0 {
		t.Error("a stranger has been asked about the message")
	}
	root.half("open", "k2", "")
	receive(t, spy.pushed, "question about a topic that it may send to")
}

func TestLagOfOtherTopicsIsNotTold(t *testing.T) { simulate(t, testLagOfOtherTopicsIsNotTold) }

func testLagOfOtherTopicsIsNotTold(t *testing.T) {
	_, root, spy := spied(t, nil)
	root.createTopic("secret", 1)
	root.createTopic("open", 1)
	spy.want(spy.call(protocol.GetConsumeStats, &protocol.GetConsumeStatsRequest{ConsumerGroup: "spies", Topic: "open", TopicList: "secret"}, nil), protocol.NoPermission)
	spy.want(spy.call(protocol.GetConsumeStats, &protocol.GetConsumeStatsRequest{ConsumerGroup: "spies", TopicList: "open;open"}, nil), protocol.Success)
}

// grant saves rules of the form "Topic:open" or "!Topic:secret" for all actions of spy.
func (p *peer) grant(resources ...string) {
	p.t.Helper()
	var policy protocol.PolicyInfo
	for _, resource := range resources {
		e := protocol.PolicyEntryInfo{Resource: resource, Actions: []string{"All"}, Decision: "Allow"}
		if denied, ok := strings.CutPrefix(resource, "!"); ok {
			e.Resource, e.Decision = denied, "Deny"
		}
		policy.Entries = append(policy.Entries, e)
	}
	p.manage(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:spy"}, protocol.ACLInfo{Policies: []protocol.PolicyInfo{policy}})
}

// manage sends a request about users that must succeed.
func (p *peer) manage(code protocol.RequestCode, h protocol.Header, body any) {
	p.t.Helper()
	text, err := protocol.Marshal(body)
	if err != nil {
		p.t.Fatal(err)
	}
	p.must(code, h, text)
}

// spied is an engine whose users are root and spy, who may do everything with the topic open and
// the group spies.
func spied(t *testing.T, change func(*Options, *spool.Options)) (e *engine, root, spy *peer) {
	dir := t.TempDir()
	users, err := access.Open(dir+"/users", access.Options{Settings: access.Settings{
		Authentication: true, Authorization: true, Supers: []access.Login{{Name: "root", Password: "r"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	e = start(t, dir, func(o *Options, so *spool.Options) {
		if o.Access = users; change != nil {
			change(o, so)
		}
	})
	as := func(name, secret string) *peer {
		p := e.join(t)
		p.signer.Set(signature.Credentials{AccessKey: name, SecretKey: secret})
		return p
	}
	root, spy = as("root", "r"), as("spy", "s")
	root.manage(protocol.AuthCreateUser, &protocol.UserRequest{Username: "spy"}, protocol.UserInfo{Password: "s"})
	root.grant("Topic:open", "Group:spies")
	return e, root, spy
}
