package broker

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestWhatWaitsOutlivesALowerLimit: a limit for new messages does not count for those that were
// accepted before it and come into their topics now.
func TestWhatWaitsOutlivesALowerLimit(t *testing.T) { simulate(t, testWhatWaitsOutlivesALowerLimit) }

func testWhatWaitsOutlivesALowerLimit(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 2)
	h := e.half("t", "half", "")
	e.mustSend("t", 1, "TIMER_DELAY_MS\x01500\x02", "delayed")
	e.stop()
	time.Sleep(500 * time.Millisecond) // it is due at the start
	e = start(t, dir, func(o *Options, so *spool.Options) { o.MaxMessageBytes, so.MaxMessageBytes = 4, 4 })
	e.awaitMax("t", 1, 1)
	e.must(protocol.EndTransaction, h, nil)
	e.awaitMax("t", 1, 2)
	if got := bodies(e.pullAll("t", 1, 0)); !slices.Equal(got, []string{"delayed", "body of half"}) {
		t.Errorf("came %q", got)
	}
}

// TestWhatWaitsOutlivesTheTopicTable: a topic that is known by nothing but messages that are
// still to come is not taken for a deleted one when the table of topics is lost.
func TestWhatWaitsOutlivesTheTopicTable(t *testing.T) {
	simulate(t, testWhatWaitsOutlivesTheTopicTable)
}

func testWhatWaitsOutlivesTheTopicTable(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 2)
	h := e.half("t", "half", "")
	e.mustSend("t", 1, "TIMER_DELAY_MS\x01500\x02", "delayed")
	e.stop()
	files, err := filepath.Glob(filepath.Join(dir, "config", "topics.json*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("files %v: %v", files, err)
	}
	for _, path := range files {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	e = start(t, dir, nil)
	e.awaitMax("t", 1, 1)
	e.must(protocol.EndTransaction, h, nil)
	e.awaitMax("t", 1, 2)
}

// TestReleaseWithoutLightQueues: a message that was accepted for a light queue for which there
// is no room when it is due comes into its topic. It would hold up all that is due after it.
func TestReleaseWithoutLightQueues(t *testing.T) { simulate(t, testReleaseWithoutLightQueues) }

func testReleaseWithoutLightQueues(t *testing.T) {
	e := start(t, t.TempDir(), light)
	e.createTopic("t", 1)
	e.broker.light.max = 0
	m := message.Message{Topic: "t", Body: []byte("x"), Properties: []byte(also("%LMQ%a"))}
	if err := e.broker.produce.release(t.Context(), []message.Message{m}); err != nil {
		t.Fatal(err)
	}
	e.awaitMax("t", 0, 1)
}

// TestReservedPutIsOfAnOlderLimit: a message that an upstream refuses is put aside though new
// ones may not be as large any more. All behind it wait for that.
func TestReservedPutIsOfAnOlderLimit(t *testing.T) { simulate(t, testReservedPutIsOfAnOlderLimit) }

func testReservedPutIsOfAnOlderLimit(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, so *spool.Options) { o.MaxMessageBytes, so.MaxMessageBytes = 4, 4 })
	large := []message.Message{{Body: []byte("large")}}
	if _, err := e.broker.Put(t.Context(), "t", somewhere, large); err == nil {
		t.Error("a new message is over the limit and taken")
	}
	noRoom := message.AppendProperty(nil, "k", strings.Repeat("v", message.MaxPropertiesLen-message.CRCSuffixLen-10)) // for a unique key
	for _, m := range []message.Message{large[0], {Properties: noRoom}} {
		if _, err := e.broker.PutReserved(t.Context(), "t", somewhere, []message.Message{m}); err != nil {
			t.Error(err)
		}
	}
}
