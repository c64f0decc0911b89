package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// assigned asks which queues a client has, as "mode broker/queue".
func (p *peer) assigned(client, strategy string, model protocol.MessageModel) (list []string, ok bool) {
	p.t.Helper()
	body, err := protocol.Marshal(protocol.QueryAssignmentRequest{
		ClientID: client, ConsumerGroup: "g", MessageModel: model, StrategyName: strategy, Topic: "T",
	})
	if err != nil {
		p.t.Fatal(err)
	}
	var answer protocol.QueryAssignmentResponse
	p.unmarshal(p.must(protocol.QueryAssignment, nil, body), &answer)
	if answer.Assignments == nil {
		return nil, false
	}
	for _, a := range *answer.Assignments {
		list = append(list, fmt.Sprintf("%s %s/%d", a.Mode, a.MessageQueue.BrokerName, a.MessageQueue.QueueID))
	}
	return list, true
}

func (p *peer) setMode(topic string, mode protocol.RequestMode, share int32) *protocol.Command {
	p.t.Helper()
	body, err := protocol.Marshal(protocol.MessageRequestMode{ConsumerGroup: "g", Mode: mode, PopShareQueueNum: share, Topic: topic})
	if err != nil {
		p.t.Fatal(err)
	}
	return p.call(protocol.SetMessageRequestMode, nil, body)
}

// TestDeletedNamesLeaveNoMode: who takes the name of a topic or group that was deleted pulls, as
// everybody does at first, also after a start.
func TestDeletedNamesLeaveNoMode(t *testing.T) { simulate(t, testDeletedNamesLeaveNoMode) }

func testDeletedNamesLeaveNoMode(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	left := func(e *engine) string { return string(e.must(protocol.GetAllMessageRequestMode, nil, nil).Body) }
	for _, remove := range []func(){
		func() { e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "T"}, nil) },
		func() {
			e.must(protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: "g", CleanOffset: true}, nil)
		},
	} {
		e.createTopic("T", 1)
		e.want(e.setMode("T", protocol.ModePop, 0), protocol.Success)
		remove()
		if text := left(e); strings.Contains(text, "POP") {
			t.Errorf("left: %s", text)
		}
	}
	if text := left(start(t, e.crashCopy(t), nil)); strings.Contains(text, "POP") {
		t.Errorf("left after a start: %s", text)
	}
}

// TestAssignment: the broker divides the queues of all brokers among the members that it
// knows, and lets those pop that an operator wants to.
func TestAssignment(t *testing.T) { simulate(t, testAssignment) }

func testAssignment(t *testing.T) {
	server := startNameServer(t)
	onServer := func(name string) func(*Options, *spool.Options) {
		return func(o *Options, _ *spool.Options) { o.Name, o.NameServers = name, []string{server} }
	}
	dir := t.TempDir()
	e := start(t, dir, onServer("broker-a"))
	other := start(t, t.TempDir(), onServer("broker-b"))
	e.createTopic("T", 2)
	other.createTopic("T", 2)
	if list, ok := e.assigned("c1", "AVG", protocol.Clustering); ok {
		t.Errorf("a group without members has %q", list)
	}
	for _, client := range []string{"c1", "c2"} {
		e.join(t).heartbeat(client, "g", protocol.SubscriptionData{Topic: "T", SubString: "*", SubVersion: 1})
	}
	all := []string{"PULL broker-a/0", "PULL broker-a/1", "PULL broker-b/0", "PULL broker-b/1"}
	eventually(t, "the name server has both brokers", func() bool {
		list, _ := e.assigned("c1", "AVG", protocol.Broadcasting)
		return slices.Equal(list, all)
	})
	check := func(client, strategy string, want ...string) {
		t.Helper()
		if list, ok := e.assigned(client, strategy, protocol.Clustering); !ok || !slices.Equal(list, want) {
			t.Errorf("%s by %s: %q %v, want %q", client, strategy, list, ok, want)
		}
	}
	check("c1", "AVG", all[:2]...)
	check("c2", "AVG", all[2:]...)
	check("c2", "AVG_BY_CIRCLE", all[1], all[3])
	check("c3", "AVG")
	if list, ok := e.assigned("c1", "CONFIG", protocol.Clustering); ok {
		t.Errorf("by a strategy that is not known: %q", list)
	}
	e.want(e.setMode("%RETRY%g", protocol.ModePop, 0), protocol.NoPermission)
	e.want(e.setMode("nope", protocol.ModePop, 0), protocol.TopicNotExist)
	e.want(e.setMode("T", "PUSH", 0), protocol.InvalidParameter)
	e.want(e.setMode("T", protocol.ModePop, 0), protocol.Success)
	check("c1", "AVG", "POP broker-a/-1", "POP broker-b/-1")
	e.stop()
	again := start(t, dir, nil)
	if text := string(again.must(protocol.GetAllMessageRequestMode, nil, nil).Body); !strings.Contains(text, `"mode":"POP"`) {
		t.Errorf("after a restart: %s", text)
	}
}
