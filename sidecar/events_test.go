package sidecar

import (
	"bufio"
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// events is a stream of server-sent events about "orders".
type events struct {
	t     testing.TB
	lines *bufio.Scanner
	id    string // the last
}

func (i *instance) events(query, lastID string) *events {
	i.t.Helper()
	req, err := http.NewRequest(http.MethodGet, i.http+"/v1/topics/orders/events"+query, http.NoBody)
	if err != nil {
		i.t.Fatal(err)
	}
	req.Header.Set("Last-Event-ID", lastID)
	resp, err := newHTTPClient().Do(req)
	if err != nil || resp.StatusCode != http.StatusOK {
		i.t.Fatalf("events%s: %v %v", query, resp, err)
	}
	i.t.Cleanup(func() { resp.Body.Close() })
	e := &events{t: i.t, lines: bufio.NewScanner(resp.Body)}
	e.id = e.field("id")
	return e
}

func (e *events) field(name string) string {
	e.t.Helper()
	for e.lines.Scan() {
		if value, ok := strings.CutPrefix(e.lines.Text(), name+": "); ok {
			return value
		}
	}
	e.t.Fatalf("the events end without %s: %v", name, e.lines.Err())
	return ""
}

func (e *events) next() (event web.Event) {
	e.t.Helper()
	e.id = e.field("id")
	if err := json.Unmarshal([]byte(e.field("data")), &event); err != nil {
		e.t.Fatal(err)
	}
	return event
}

// want reads messages and returns the id of the last.
func (e *events) want(bodies ...string) string {
	e.t.Helper()
	for _, body := range bodies {
		if got := e.next(); *got.Body != body {
			e.t.Fatalf("got %q, want %q", *got.Body, body)
		}
	}
	return e.id
}

func (i *instance) commitEvents(group, id string, want int) {
	i.t.Helper()
	if status, text := i.post("/v1/topics/orders/groups/"+group+"/position", "", id); status != want {
		i.t.Fatalf("commit of %s: %d %s, want %d", id, status, text, want)
	}
}

func TestEventsGoOnBehindTheLastEventID(t *testing.T) {
	fixture.Slow(t)
	bubble(t, testEventsGoOnBehindTheLastEventID)
}

func testEventsGoOnBehindTheLastEventID(t *testing.T) {
	dir := t.TempDir()
	s := start(t, dir, map[string]forward.Sender{"up": newScript(nil)}, nil)
	early := s.events("", "") // before there is a topic
	s.mustLines("orders", "JFK", "a", "b")
	early.want("a", "b")
	late := s.events("", "")
	beforeAny := late.id
	s.mustLines("orders", "SFO", "c", "d") // another queue
	id := late.want("c")
	s.stop()

	s = start(t, dir, map[string]forward.Sender{"up": newScript(nil)}, nil)
	s.events("", beforeAny).want("c", "d")
	resumed := s.events("?from=first", id)
	resumed.want("d")
	s.mustLines("orders", "JFK", "e")
	resumed.want("e")

	fresh, _ := upstreamOf(t, nil)
	fresh.mustLines("orders", "SFO", "x", "y")
	fresh.events("?from=first", "").want("x", "y")
	if first := fresh.events("", id).next(); *first.Body != "x" || first.Jumps[0].Cause != web.JumpRestored {
		t.Errorf("an id of another spool leads to %+v", first)
	}
	fresh.commitEvents("g", id, http.StatusConflict)
}

func TestEventsCarryAttributesAndPlainBodies(t *testing.T) {
	bubble(t, testEventsCarryAttributesAndPlainBodies)
}

func testEventsCarryAttributesAndPlainBodies(t *testing.T) {
	s, _ := upstreamOf(t, oneQueue(10))
	s.post("/v1/topics/orders/messages?id=I&key=K&tag=T&ordering_key=O&property.Site=7", "", "\xff\n")
	e := s.events("?from=first", "")
	got := e.next()
	want := web.Event{ID: "I", Key: "K", Tag: "T", OrderingKey: "O", Time: got.Time, Stored: got.Stored, Properties: map[string]string{"Site": "7"}, BodyBase64: []byte("\xff\n")}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	compressed := strings.Repeat("line\n\n", 1000)
	if _, err := signedProducer(t, s.sidecar.RocketMQAddr().String(), "", "").Send(t.Context(), &message.Message{Topic: "orders", Body: []byte(compressed)}); err != nil {
		t.Fatal(err)
	}
	e.want(compressed)
	for _, query := range []string{"from=yesterday", "form=first", "commit=auto", "group=a/b", "group=g&from=last"} {
		if status, text := s.get("/v1/topics/orders/events?" + query); status != http.StatusBadRequest {
			t.Errorf("%s: %d %s", query, status, text)
		}
	}
}

func TestGroupGoesOnFromWhatItCommitted(t *testing.T) { bubble(t, testGroupGoesOnFromWhatItCommitted) }

func testGroupGoesOnFromWhatItCommitted(t *testing.T) {
	s, _ := upstreamOf(t, oneQueue(10))
	s.mustLines("orders", "", "a", "b", "c")
	s.events("?group=g", "").want("a", "b", "c") // reading commits nothing
	e := s.events("?group=g", "")
	first, second := e.want("a"), e.want("b")
	s.commitEvents("g", second, http.StatusNoContent)
	s.commitEvents("g", first, http.StatusNoContent)
	s.commitEvents("g", second+"0", http.StatusConflict)
	s.events("?group=g", "").want("c")

	table := s.sidecar.engine.Offsets()
	if err := table.Reset("orders", "g", 0, 0); err != nil {
		t.Fatal(err)
	}
	s.commitEvents("g", second, http.StatusConflict)
	s.events("?group=g&commit=auto", second).want("a", "b", "c")
	await(t, "the commit", func() bool { offset, _ := table.Query("orders", "g", 0); return offset == 3 })
}

func TestEventsEndWithTheRightToRead(t *testing.T) { bubble(t, testEventsEndWithTheRightToRead) }

func testEventsEndWithTheRightToRead(t *testing.T) {
	s, _ := upstreamOf(t, oneQueue(10))
	s.must("orders", "public")
	e := s.events("?from=first", "")
	e.want("public")
	s.reloadDoors(ingest.DoorSettings{Users: map[string]ingest.User{"app": {Password: "p"}}})
	s.must("orders", "secret", "Authorization", basicAuth("app", "p"))
	if data := e.field("data"); !strings.Contains(data, "needs a login") {
		t.Errorf("a stranger reads %s", data)
	}
	s.commitEvents("g", e.id, http.StatusUnauthorized)
}

func TestStreamRetainsUntilAGroupOfEventsHasCommitted(t *testing.T) {
	bubble(t, testStreamRetainsUntilAGroupOfEventsHasCommitted)
}

func testStreamRetainsUntilAGroupOfEventsHasCommitted(t *testing.T) {
	s, _ := upstreamOf(t, func(s *setup) {
		s.Streams.Policies = []streams.Policy{{Name: "kept", Topics: []string{"orders"}, MaxMessages: 2, OrderingKey: "airport", RetainFor: []string{"g"}}}
	})
	send := func() int {
		status, _ := s.post("/v1/topics/orders/messages?property.airport=JFK", "", "x")
		return status
	}
	send()
	send()
	e := s.events("?group=g", "")
	if first, second := e.next(), e.next(); first.Queue != 3 || second.Queue != 3 {
		t.Errorf("the stream's key leads to queues %d and %d, want 3", first.Queue, second.Queue)
	}
	s.drained("up", "orders")
	if status := send(); status != http.StatusServiceUnavailable {
		t.Fatalf("before the commit: %d", status)
	}
	s.commitEvents("g", e.id, http.StatusNoContent)
	await(t, "room", func() bool { return send() == http.StatusOK })
}

func TestIDOfOtherMessagesSkipsNothing(t *testing.T) { bubble(t, testIDOfOtherMessagesSkipsNothing) }

func testIDOfOtherMessagesSkipsNothing(t *testing.T) {
	s, _ := upstreamOf(t, oneQueue(10))
	s.mustLines("orders", "", "old0", "old1")
	ids := []string{s.events("?from=first", "").want("old0", "old1"), s.events("", "").id}
	withoutTimes := ids[0][:strings.LastIndex(ids[0], ".")] // as earlier releases write it
	s.events("", withoutTimes)
	s.commitEvents("early", withoutTimes, http.StatusNoContent)
	s.drained("up", "orders")
	s.request(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "orders"}, nil)
	time.Sleep(time.Second)
	s.mustLines("orders", "", "new0", "new1", "new2")
	for _, id := range ids {
		s.commitEvents("g", id, http.StatusConflict)
		if got := s.events("", id).next(); *got.Body != "new0" || !slices.Equal(got.Jumps, []web.Jump{{Cause: web.JumpRestored, From: 2}}) {
			t.Errorf("the id %s leads to %+v", id, got)
		}
	}
}
