package broker

import (
	"errors"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/protocol"
)

// TestNewGroupBegins (fault F46): where a group has no offset it begins at 0
// while the queue's first message is at hand, so that nothing falls between its
// questions; else, or when it says so, it decides itself.
func TestNewGroupBegins(t *testing.T) { simulate(t, testNewGroupBegins) }

func testNewGroupBegins(t *testing.T) {
	e := start(t, t.TempDir(), limited)
	e.createTopic("empty", 1)
	e.createTopic("young", 1)
	e.createTopic("rolled", 1)
	for range 10 {
		e.mustSend("young", 0, "", "x")
	}
	absent := protocol.Opt[bool]{}
	for _, topic := range []string{"empty", "young"} {
		if got, ok := e.committed(topic, "new", 0, absent); !ok || got != 0 {
			t.Errorf("%s: %d %v, want 0", topic, got, ok)
		}
		if got, ok := e.committed(topic, "new", 0, protocol.Some(true)); !ok || got != 0 {
			t.Errorf("%s, asking for 0: %d %v, want 0", topic, got, ok)
		}
		if got, ok := e.committed(topic, "new", 0, protocol.Some(false)); ok {
			t.Errorf("%s, asking for none: %d, want code 22", topic, got)
		}
	}
	// More queues while consumers run: they begin at 0 too, nothing is missed.
	e.createTopic("young", 2)
	if got, ok := e.committed("young", "new", 1, absent); !ok || got != 0 {
		t.Errorf("added queue: %d %v, want 0", got, ok)
	}
	first, _ := rollOff(e, "rolled")
	if got, ok := e.committed("rolled", "new", 0, absent); ok {
		t.Errorf("queue that begins at %d: %d, want code 22", first, got)
	}
	e.createGroup("new")
	e.want(e.commit("rolled", "new", 0, 3), protocol.Success)
	if got, ok := e.committed("rolled", "new", 0, absent); !ok || got != 3 {
		t.Errorf("committed: %d %v, want 3", got, ok)
	}
}

// TestCommitChecks: only offsets of groups, topics and queues that exist are
// kept.
func TestCommitChecks(t *testing.T) { simulate(t, testCommitChecks) }

func testCommitChecks(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	e.createGroup("g")
	e.sendSome("t", 1, 5)
	for name, c := range map[string]struct {
		topic, group string
		queue        int32
		offset       int64
		code         protocol.ResponseCode
	}{
		"good":           {"t", "g", 1, 5, protocol.Success},
		"no such group":  {"t", "none", 0, 5, protocol.SubscriptionGroupNotExist},
		"no such topic":  {"none", "g", 0, 5, protocol.TopicNotExist},
		"queue too high": {"t", "g", 2, 5, protocol.InvalidParameter},
		"queue negative": {"t", "g", -1, 5, protocol.InvalidParameter},
		"beyond the end": {"t", "g", 1, 6, protocol.InvalidParameter},
		"offset below 0": {"t", "g", 0, -1, protocol.InvalidParameter},
	} {
		if got := e.commit(c.topic, c.group, c.queue, c.offset); got.ResponseCode() != c.code {
			t.Errorf("%s: code is %d %q, want %d", name, got.Code, got.Remark, c.code)
		}
	}
	if got, ok := e.committed("t", "g", 1, protocol.Some(false)); !ok || got != 5 {
		t.Errorf("committed: %d %v, want 5", got, ok)
	}
	// Groups may go back.
	e.want(e.commit("t", "g", 1, 2), protocol.Success)
	if got, _ := e.committed("t", "g", 1, protocol.Some(false)); got != 2 {
		t.Errorf("committed: %d, want 2", got)
	}
}

// TestOffsetQueries: 29 to 32 answer for queues with and without messages.
func TestOffsetQueries(t *testing.T) { simulate(t, testOffsetQueries) }

func testOffsetQueries(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	for range 3 {
		e.mustSend("t", 0, "", "x")
		time.Sleep(time.Millisecond) // each message has its own store time
	}
	stored := e.pullAll("t", 0, 0)
	byTime := func(queue int32, ms int64, boundary string) int64 {
		var h protocol.OffsetResponse
		e.decode(e.must(protocol.SearchOffsetByTimestamp, &protocol.SearchOffsetRequest{
			Topic: "t", QueueID: queue, Timestamp: ms, BoundaryType: boundary,
		}, nil), &h)
		return h.Offset
	}
	earliest := func(queue int32) int64 {
		var h protocol.GetEarliestMsgStoreTimeResponse
		e.decode(e.must(protocol.GetEarliestMsgStoreTime, &protocol.GetEarliestMsgStoreTimeRequest{Topic: "t", QueueID: queue}, nil), &h)
		return h.Timestamp
	}
	newest := stored[2].StoreTimestamp
	for what, c := range map[string]struct{ got, want int64 }{
		"first":                    {e.offset(protocol.GetMinOffset, "t", 0), 0},
		"last":                     {e.offset(protocol.GetMaxOffset, "t", 0), 3},
		"first of an empty one":    {e.offset(protocol.GetMinOffset, "t", 1), 0},
		"last of an empty one":     {e.offset(protocol.GetMaxOffset, "t", 1), 0},
		"before all":               {byTime(0, 0, ""), 0},
		"after all":                {byTime(0, newest+1, "LOWER"), 3},
		"after all, from above":    {byTime(0, newest+1, "UPPER"), 2},
		"of an empty one":          {byTime(1, newest, ""), 0},
		"earliest":                 {earliest(0), stored[0].StoreTimestamp},
		"earliest of an empty one": {earliest(1), -1},
	} {
		if c.got != c.want {
			t.Errorf("%s: %d, want %d", what, c.got, c.want)
		}
	}
	for _, code := range []protocol.RequestCode{protocol.GetMaxOffset, protocol.GetMinOffset, protocol.GetEarliestMsgStoreTime} {
		e.want(e.call(code, &protocol.GetMaxOffsetRequest{Topic: "none"}, nil), protocol.TopicNotExist)
		e.want(e.call(code, &protocol.GetMaxOffsetRequest{Topic: "t", QueueID: 2}, nil), protocol.InvalidParameter)
	}
}

// A group that has read what the log lost since reads what takes its place, also when
// it asks only after another crash.
func TestOffsetBeyondTheQueue(t *testing.T) { simulate(t, testOffsetBeyondTheQueue) }

func testOffsetBeyondTheQueue(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	e.createGroup("g")
	e.mustSend("t", 0, "", "kept")
	if err := errors.Join(e.broker.offsets.Commit(offsets.Committer{}, "t", "g", 0, 5), e.broker.offsets.Save()); err != nil {
		t.Fatal(err)
	}
	e = start(t, e.crashCopy(t), nil)
	for range 9 {
		e.mustSend("t", 0, "", "new")
	}
	again := start(t, e.crashCopy(t), nil)
	if at, _ := again.committed("t", "g", 0, protocol.Some(false)); at != 1 {
		t.Errorf("the group goes on at %d, want 1", at)
	}
}

// TestAllOffsets: 43 has every group's offsets in the form of consumerOffset.json.
func TestAllOffsets(t *testing.T) { simulate(t, testAllOffsets) }

func testAllOffsets(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	e.createGroup("g")
	e.sendSome("t", 1, 7)
	e.want(e.commit("t", "g", 1, 7), protocol.Success)
	var all protocol.ConsumerOffsetSerializeWrapper
	e.unmarshal(e.must(protocol.GetAllConsumerOffset, nil, nil), &all)
	if len(all.OffsetTable) != 1 || len(all.OffsetTable["t@g"]) != 1 || all.OffsetTable["t@g"][1] != 7 || all.DataVersion == nil {
		t.Errorf("offsets %+v", all)
	}
}

// A group that lost its first offset would start again at the queue's end.
func TestFirstOffsetSurvivesACrash(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("orders", 1)
		e.createGroup("new")
		e.want(e.commit("orders", "new", 0, 0), protocol.Success)
		e.mustSend("orders", 0, "", "x")
		e = start(t, e.crashCopy(t), nil)
		if got, ok := e.committed("orders", "new", 0, protocol.Some(false)); !ok || got != 0 {
			t.Errorf("got %d, %v after the crash; want 0", got, ok)
		}
	})
}
