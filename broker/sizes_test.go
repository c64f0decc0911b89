package broker

import (
	"bytes"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestMessageSizeLimit (fault F52): a body of exactly the limit is taken, with
// the longest properties too, and one byte more is not.
func TestMessageSizeLimit(t *testing.T) { simulate(t, testMessageSizeLimit) }

func testMessageSizeLimit(t *testing.T) {
	const limit = 4 << 20
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.SegmentBytes = 16 << 20 })
	e.createTopic("t", 1)
	body := filled(limit+1, "large")
	h := sendHeader("t", 0, propertiesOf(32767, true))
	e.want(e.call(protocol.SendMessageV2, h, body), protocol.MessageIllegal)
	e.must(protocol.SendMessageV2, h, body[:limit])
	e.mustSend("t", 0, "", "small")
	// Far above what one answer holds, it comes alone.
	got := e.pull(pullHeader("t", 0, 0, "*", 0))
	if len(got.messages) != 1 || !bytes.Equal(got.messages[0].Body, body[:limit]) || got.header.NextBeginOffset != 1 {
		t.Errorf("code %d, %d messages, next %d", got.code, len(got.messages), got.header.NextBeginOffset)
	}
	// A batch is measured as a whole.
	whole := batchBody(t, message.Message{Body: body[:limit/2]}, message.Message{Body: body[:limit/2]})
	e.want(e.sendBatch("t", 0, whole), protocol.MessageIllegal)
	if got := e.offset(protocol.GetMaxOffset, "t", 0); got != 2 {
		t.Errorf("the queue ends at %d, want 2", got)
	}
}

// TestFullMessagesComeOnEveryWay (fault F52): what waits or comes again gets more properties. A
// message that has no room for them is refused when it is sent, or arrives whole.
func TestFullMessagesComeOnEveryWay(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testFullMessagesComeOnEveryWay)
}

func testFullMessagesComeOnEveryWay(t *testing.T) {
	const most = 100_000
	e := start(t, t.TempDir(), func(o *Options, so *spool.Options) { soon(o, so); o.MaxMessageBytes = most })
	body := string(filled(most, "full"))
	for way, props := range map[string]string{
		"level": "DELAY\x011\x02", "time": "TIMER_DELAY_MS\x011\x02", "transaction": halfProperties + "k\x02",
		"transaction-level": halfProperties + "k\x02DELAY\x011\x02", "transaction-time": halfProperties + "k\x02TIMER_DELAY_MS\x011\x02",
	} {
		e.createTopic(way, 1)
		taken := int64(0)
		for free := 0; free <= 600; free += 20 {
			full := props + propertiesOf(message.MaxPropertiesLen-free-len(props), !strings.HasPrefix(way, "transaction"))
			answer := e.send(way, 0, full, body)
			if answer.ResponseCode() == protocol.MessageIllegal && free < 400 {
				continue // its sender knows
			}
			e.want(answer, protocol.Success)
			taken++
			if strings.HasPrefix(way, "transaction") {
				e.must(protocol.EndTransaction, committing(e.peer, way, answer), nil)
			}
			e.awaitMax(way, 0, taken)
		}
		for _, m := range e.pullAll(way, 0, 0) {
			if len(m.Body) != most || len(property(&m, "long")) < message.MaxPropertiesLen-1000 {
				t.Errorf("%s: %d bytes with properties of %d come", way, len(m.Body), len(m.Properties))
			}
		}
	}
}

// TestPullAnswerSize: answers are bounded by messages and by bytes, and go on
// where they ended.
func TestPullAnswerSize(t *testing.T) { simulate(t, testPullAnswerSize) }

func testPullAnswerSize(t *testing.T) {
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.Flush = spool.FlushAsync })
	e.createTopic("t", 2)
	for range 50 {
		e.mustSend("t", 0, "", "x")
	}
	for range 8 {
		e.mustSend("t", 1, "", string(filled(60<<10, "y")))
	}
	for asked, want := range map[int32]int{-1: 1, 0: 1, 1: 1, 5: 5, 32: 32, 1000: 32} {
		h := pullHeader("t", 0, 0, "*", 0)
		h.MaxMsgNums = asked
		if got := e.pull(h); len(got.messages) != want || got.header.NextBeginOffset != int64(want) {
			t.Errorf("asked for %d: %d messages, next %d; want %d", asked, len(got.messages), got.header.NextBeginOffset, want)
		}
	}
	if got := e.pull(pullHeader("t", 1, 0, "*", 0)); len(got.messages) != 4 || got.header.NextBeginOffset != 4 {
		t.Errorf("large messages: %d in one answer, next %d; want 4", len(got.messages), got.header.NextBeginOffset)
	}
	if all := e.pullAll("t", 1, 0); len(all) != 8 {
		t.Errorf("%d large messages in all, want 8", len(all))
	}
}

// TestCompressedBodyIsKept (fault F52): the broker neither unpacks nor packs, and
// keeps the flag that says how.
func TestCompressedBodyIsKept(t *testing.T) { simulate(t, testCompressedBodyIsKept) }

func testCompressedBodyIsKept(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	for i, kind := range []message.SysFlag{message.CompressionZlib, message.CompressionLZ4, message.CompressionZstd} {
		packed, err := message.Compress(kind, filled(5000, "text"))
		if err != nil {
			t.Fatal(err)
		}
		h := sendHeader("t", 0, "")
		h.SysFlag = int32(message.Compressed | kind)
		e.must(protocol.SendMessageV2, h, packed)
		m := e.pullAll("t", 0, int64(i))[0]
		if !bytes.Equal(m.Body, packed) || m.SysFlag != message.Compressed|kind {
			t.Errorf("kind %#x: body of %d bytes, flag %#x; want %d, %#x", kind, len(m.Body), m.SysFlag, len(packed), message.Compressed|kind)
		}
		if text, err := message.Decompress(m.SysFlag, m.Body, 1<<20); err != nil || !bytes.Equal(text, filled(5000, "text")) {
			t.Errorf("kind %#x: %v", kind, err)
		}
	}
}
