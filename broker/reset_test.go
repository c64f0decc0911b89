package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// byTime is a reset as Java's admin client asks for it.
func byTime(group, topic string, at int64) *protocol.ResetOffsetRequest {
	return &protocol.ResetOffsetRequest{
		Group: group, Topic: topic, QueueID: protocol.Some[int32](-1), Offset: protocol.Some[int64](-1), Timestamp: at, IsForce: true,
	}
}

func toOffset(group, topic string, queue int32, offset int64) *protocol.ResetOffsetRequest {
	h := byTime(group, topic, 0)
	h.QueueID, h.Offset = protocol.Some(queue), protocol.Some(offset)
	return h
}

// readTo has group g read queue 0 of a topic of five messages to its end.
func readTo(t *testing.T, e *engine) {
	t.Helper()
	e.createTopic("t", 1)
	e.sendSome("t", 0, 5)
	e.pull(pullHeader("t", 0, 0, "*", 0))
	e.want(e.commit("t", "g", 0, 5), protocol.Success)
}

// TestResetMovesConsumers: a member learns of a reset by its next pull, whatever it asks
// for, and what it commits before does not undo it.
func TestResetMovesConsumers(t *testing.T) { simulate(t, testResetMovesConsumers) }

func testResetMovesConsumers(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	readTo(t, e)
	if got, want := e.text(protocol.InvokeBrokerToResetOffset, byTime("g", "t", 0)),
		`{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"t"}:0}}`; got != want {
		t.Errorf("answer %s, want %s", got, want)
	}
	if answer := e.commit("t", "g", 0, 5); answer.ResponseCode() != protocol.Success || answer.Remark != "Offset has been previously reset" {
		t.Errorf("commit from before the reset: %d %q", answer.Code, answer.Remark)
	}
	if got, ok := e.committed("t", "g", 0, protocol.Some(false)); !ok || got != 0 {
		t.Errorf("offset %d %v, want 0", got, ok)
	}
	if lag := e.lag(&protocol.GetConsumeStatsRequest{ConsumerGroup: "g", Topic: "t"}); !strings.Contains(fmt.Sprint(lag.OffsetTable), "{5 0 0 0}") {
		t.Errorf("lag after the reset: %v", lag.OffsetTable)
	}
	h := pullHeader("t", 0, 5, "*", 0)
	h.SysFlag, h.CommitOffset = h.SysFlag|protocol.PullCommitOffset, 5
	if got := e.pull(h); got.code != protocol.PullOffsetMoved || got.header.NextBeginOffset != 0 {
		t.Errorf("pull: %s, go on from %d; want 21 and 0", got.code, got.header.NextBeginOffset)
	}
	if got := e.pull(pullHeader("t", 0, 0, "*", 0)); got.code != protocol.Success || len(got.messages) != 5 {
		t.Errorf("next pull: %s, %d messages", got.code, len(got.messages))
	}
	e.want(e.commit("t", "g", 0, 3), protocol.Success)
	if got, _ := e.committed("t", "g", 0, protocol.Some(false)); got != 3 {
		t.Errorf("committed since: %d, want 3", got)
	}
}

// TestResetReachesWhoWaits: a consumer at the queue's end, which waits for messages, is
// told at once. One of another group waits on.
func TestResetReachesWhoWaits(t *testing.T) { simulate(t, testResetReachesWhoWaits) }

func testResetReachesWhoWaits(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	readTo(t, e)
	e.createGroup("other")
	other := pullHeader("t", 0, 5, "*", time.Minute)
	other.ConsumerGroup = []byte("other")
	consumers := e.join(t)
	waits := consumers.later(protocol.PullMessage, other, nil)
	held := consumers.later(protocol.PullMessage, pullHeader("t", 0, 5, "*", time.Minute), nil)
	consumers.offset(protocol.GetMaxOffset, "t", 0) // answered when the pulls have been read
	e.must(protocol.InvokeBrokerToResetOffset, toOffset("g", "t", 0, 2), nil)
	if got := e.decodePull(e.await(held)); got.code != protocol.PullOffsetMoved || got.header.NextBeginOffset != 2 {
		t.Errorf("held pull: %s, go on from %d; want 21 and 2", got.code, got.header.NextBeginOffset)
	}
	e.mustSend("t", 0, "", "new")
	if got := e.decodePull(e.await(waits)); got.code != protocol.Success || len(got.messages) != 1 {
		t.Errorf("pull of the other group: %s", got.code)
	}
}

// TestResetOutlivesTheBroker: the answer to a reset is a promise; a power cut right after
// it leaves the new offset, and consumers that come back are still told.
func TestResetOutlivesTheBroker(t *testing.T) { simulate(t, testResetOutlivesTheBroker) }

func testResetOutlivesTheBroker(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	readTo(t, e)
	e.must(protocol.InvokeBrokerToResetOffset, toOffset("g", "t", 0, 1), nil)
	again := start(t, e.crashCopy(t), nil)
	again.want(again.commit("t", "g", 0, 5), protocol.Success)
	if got, ok := again.committed("t", "g", 0, protocol.Some(false)); !ok || got != 1 {
		t.Errorf("offset %d %v, want 1", got, ok)
	}
	if got := again.pull(pullHeader("t", 0, 5, "*", 0)); got.code != protocol.PullOffsetMoved || got.header.NextBeginOffset != 1 {
		t.Errorf("pull: %s, go on from %d; want 21 and 1", got.code, got.header.NextBeginOffset)
	}
}

// TestResetTargets: by time, to the end, to an offset; and what cannot be.
func TestResetTargets(t *testing.T) { simulate(t, testResetTargets) }

func testResetTargets(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	readTo(t, e)
	last := e.storedAt("t", 0, 4)
	for _, c := range []struct {
		what string
		ask  *protocol.ResetOffsetRequest
		code protocol.ResponseCode
		want int64
	}{
		{"the beginning", byTime("g", "t", 0), protocol.Success, 0},
		{"now", byTime("g", "t", -1), protocol.Success, 5},
		{"later than all", byTime("g", "t", last+1), protocol.Success, 5},
		{"an offset", toOffset("g", "t", 0, 3), protocol.Success, 3},
		{"beyond the end", toOffset("g", "t", 0, 6), protocol.SystemError, 3},
		{"no such queue", toOffset("g", "t", 1, 0), protocol.InvalidParameter, 3},
		{"no such topic", byTime("g", "none", 0), protocol.TopicNotExist, 3},
		{"no such group", byTime("none", "t", 0), protocol.SubscriptionGroupNotExist, 3},
	} {
		e.want(e.call(protocol.InvokeBrokerToResetOffset, c.ask, nil), c.code)
		if got, _ := e.committed("t", "g", 0, protocol.Some(false)); got != c.want {
			t.Errorf("to %s: offset %d, want %d", c.what, got, c.want)
		}
	}
}

// TestResetByClients: with useServerSideResetOffset=false the members are sent their new
// offsets and move themselves. Without force no queue goes forward.
func TestResetByClients(t *testing.T) { simulate(t, testResetByClients) }

func testResetByClients(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.set("useServerSideResetOffset=false")
	readTo(t, e)
	answer := e.call(protocol.InvokeBrokerToResetOffset, byTime("g", "t", 0), nil)
	if e.want(answer, protocol.ConsumerNotOnline); !strings.HasPrefix(answer.Remark, "Consumer not online, so can not reset offset, Group: g Topic: t") {
		t.Errorf("without a member: %q", answer.Remark)
	}
	told := make(chan *protocol.Command, 1)
	member := e.join(t, answering(protocol.ResetConsumerClientOffset, func(req *protocol.Command) (*protocol.Command, error) {
		told <- req.Clone()
		return nil, nil
	}))
	member.heartbeat("c", "g", subscription("t", "*"))
	const object = `{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"t"}:`
	for _, c := range []struct {
		committed, at int64
		force         bool
		language      protocol.Language
		want          string
	}{
		{5, 0, false, protocol.LanguageJava, object + "0}}"},
		{2, -1, false, protocol.LanguageJava, object + "2}}"},
		{2, -1, true, protocol.LanguageJava, object + "5}}"},
		{5, 0, true, protocol.LanguageCPP, `{"offsetTable":[{"brokerName":"broker-a","offset":0,"queueId":0,"topic":"t"}]}`},
	} {
		e.want(e.commit("t", "g", 0, c.committed), protocol.Success)
		h := byTime("g", "t", c.at)
		h.IsForce = c.force
		req := protocol.NewRequest(protocol.InvokeBrokerToResetOffset, h, nil)
		req.Language = c.language
		e.want(e.ask(req), protocol.Success)
		push := receive(t, told, "push")
		var header protocol.ResetOffsetRequest
		member.decode(push, &header)
		if string(push.Body) != c.want || header.Group != "g" || header.Topic != "t" || !push.IsOneWay() {
			t.Errorf("%+v: told %s, header %+v", c, push.Body, header)
		}
		if got, _ := e.committed("t", "g", 0, protocol.Some(false)); got != c.committed {
			t.Errorf("the broker moved the offset to %d", got)
		}
	}
}

// TestCloneOffsets: a group goes on where another is, in one topic or in all.
func TestCloneOffsets(t *testing.T) { simulate(t, testCloneOffsets) }

func testCloneOffsets(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	readTo(t, e)
	e.createTopic("u", 1)
	e.sendSome("u", 0, 2)
	e.want(e.commit("u", "g", 0, 2), protocol.Success)
	clone := func(h protocol.CloneGroupOffsetRequest) {
		t.Helper()
		e.must(protocol.CloneGroupOffset, &h, nil)
	}
	offsets := func(group string) (at [2]int64) {
		for i, topic := range []string{"t", "u"} {
			if offset, ok := e.committed(topic, group, 0, protocol.Some(false)); ok {
				at[i] = offset
			} else {
				at[i] = -1
			}
		}
		return at
	}
	clone(protocol.CloneGroupOffsetRequest{SrcGroup: "g", DestGroup: "one", Topic: "t", Offline: true})
	clone(protocol.CloneGroupOffsetRequest{SrcGroup: "g", DestGroup: "all", Offline: true})
	e.heartbeat("c", "g", subscription("u", "*"))
	clone(protocol.CloneGroupOffsetRequest{SrcGroup: "g", DestGroup: "subscribed"})
	for group, want := range map[string][2]int64{"one": {5, -1}, "all": {5, 2}, "subscribed": {-1, 2}} {
		if got := offsets(group); got != want {
			t.Errorf("offsets of %s: %v, want %v", group, got, want)
		}
	}
	// It begins there, and what it commits then counts.
	h := pullHeader("t", 0, 5, "*", 0)
	h.ConsumerGroup = []byte("one")
	if got := e.pull(h); got.code != protocol.PullNotFound {
		t.Errorf("first pull of the new group: %s", got.code)
	}
	e.want(e.commit("t", "one", 0, 4), protocol.Success)
	if got := offsets("one"); got[0] != 4 {
		t.Errorf("committed since: %d, want 4", got[0])
	}
}

// TestResetSurvivesALostAnswer: a member whose connection ends while it is told is told
// again, and what it commits meanwhile undoes nothing.
func TestResetSurvivesALostAnswer(t *testing.T) { simulate(t, testResetSurvivesALostAnswer) }

func testResetSurvivesALostAnswer(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	readTo(t, e)
	e.must(protocol.InvokeBrokerToResetOffset, toOffset("g", "t", 0, 2), nil)
	for range 2 {
		if got := e.pull(pullHeader("t", 0, 5, "*", time.Minute)); got.code != protocol.PullOffsetMoved || got.header.NextBeginOffset != 2 {
			t.Errorf("%s, go on from %d; want 21 and 2", got.code, got.header.NextBeginOffset)
		}
		e.want(e.commit("t", "g", 0, 5), protocol.Success)
		if offset, _ := e.committed("t", "g", 0, protocol.Some(false)); offset != 2 {
			t.Errorf("committed %d, want 2", offset)
		}
	}
}
