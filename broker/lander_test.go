package broker

import (
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func landingTo(topic string) protocol.OpenLandingRequest {
	return protocol.OpenLandingRequest{Topic: topic, Edge: "site-7", Source: "s"}
}

// openLanding returns the header of the next request that can land.
func (p *peer) openLanding(topic string) *protocol.LandMessagesRequest {
	p.t.Helper()
	origin := landingTo(topic)
	var c protocol.OpenLandingResponse
	p.decode(p.must(protocol.OpenLanding, &origin, nil), &c)
	return &protocol.LandMessagesRequest{OpenLandingRequest: origin, Ticket: c.Ticket, After: c.Next}
}

func landEntry(sequence int64, props, body string) []byte {
	return cargo.AppendEntry(nil, &message.Message{QueueOffset: sequence, BornTimestamp: 1000 + sequence, Properties: []byte(props), Body: []byte(body)}, 0)
}

func TestLandingAdmitsLikeASendAndStopsAtTheFirstRefusal(t *testing.T) {
	simulate(t, testLandingAdmitsLikeASendAndStopsAtTheFirstRefusal)
}

func testLandingAdmitsLikeASendAndStopsAtTheFirstRefusal(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	body := slices.Concat(landEntry(0, "", "a"), landEntry(2, "", "b"), landEntry(5, "DELAY\x0118\x02", "later"), landEntry(6, "DELAY\x01x\x02", "bad"), landEntry(7, "", "c"))
	answer := e.call(protocol.LandMessages, e.openLanding("t"), body)
	e.want(answer, protocol.MessageIllegal)
	var h protocol.LandMessagesResponse
	e.decode(answer, &h)
	e.wantMax(message.TopicSchedule, 17, 1)
	e.wantMax("t", 0, 2)
	got := e.pullAll("t", 0, 0)
	if h.Landed != 3 || len(got) != 2 || got[1].BornTimestamp != 1002 || property(&got[1], cargo.PropertyEdge) != "site-7" {
		t.Errorf("%d landed: %+v", h.Landed, got)
	}
	for _, bad := range [][]byte{landEntry(5, "", "old"), landEntry(9, "", "cut")[:41]} {
		e.want(e.call(protocol.LandMessages, e.openLanding("t"), bad), protocol.InvalidParameter)
	}
	e.want(e.call(protocol.LandMessages, e.openLanding(message.TopicSchedule), landEntry(9, "", "x")), protocol.NoPermission)
	e.stop()
	if next := start(t, e.dir, nil).openLanding("t").After; next != 6 {
		t.Errorf("cursor at %d", next)
	}
}

func TestALandingLargerThanASegmentIsStoredInPieces(t *testing.T) {
	simulate(t, testALandingLargerThanASegmentIsStoredInPieces)
}

func testALandingLargerThanASegmentIsStoredInPieces(t *testing.T) {
	e := start(t, t.TempDir(), func(_ *Options, o *spool.Options) { o.SegmentBytes = 64 << 10 })
	var body []byte
	for i := range int64(100) {
		body = append(body, landEntry(i, "", string(filled(2000, "x")))...)
	}
	e.must(protocol.LandMessages, e.openLanding("t"), body)
	e.wantMax("t", 0, 100)
}

func TestNobodyMovesAnotherUsersCursor(t *testing.T) { simulate(t, testNobodyMovesAnotherUsersCursor) }

func testNobodyMovesAnotherUsersCursor(t *testing.T) {
	_, root, spy := spied(t, light)
	h := root.openLanding("open")
	spy.want(spy.call(protocol.LandMessages, h, landEntry(99, "", "x")), protocol.LandingStale)
	spy.must(protocol.LandMessages, spy.openLanding("open"), landEntry(99, "", "x"))
	root.must(protocol.LandMessages, h, landEntry(0, "", "x"))

	h = spy.openLanding("open")
	spy.want(spy.call(protocol.LandMessages, h, landEntry(100, also("%LMQ%a"), "x")), protocol.NoPermission)
	h.Topic = "secret"
	for _, code := range []protocol.RequestCode{protocol.OpenLanding, protocol.LandMessages, protocol.TallyLanded} {
		spy.want(spy.call(code, h, landEntry(100, "", "x")), protocol.NoPermission)
	}
}
