package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// TestCleaningOnRequest: what may go is gone when the answer comes, and no more than that.
func TestCleaningOnRequest(t *testing.T) {
	for _, code := range []protocol.RequestCode{protocol.DeleteExpiredCommitLog, protocol.CleanExpiredConsumeQueue} {
		t.Run(code.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e := start(t, t.TempDir(), func(_ *Options, o *spool.Options) { o.SegmentBytes = 64 << 10 })
				e.createTopic("t", 1)
				for range 10 {
					e.mustSend("t", 0, "", string(filled(20_000, "x")))
				}
				e.wantMax("t", 0, 10)
				e.must(code, nil, nil)
				if first := e.offset(protocol.GetMinOffset, "t", 0); first != 0 {
					t.Fatalf("messages below %d went before their time", first)
				}
				time.Sleep(3 * time.Millisecond) // ages are whole ms
				if err := e.spool.SetRetention(spool.Retention{MaxAge: time.Nanosecond}); err != nil {
					t.Fatal(err)
				}
				e.must(code, nil, nil)
				if first, segments := e.offset(protocol.GetMinOffset, "t", 0), e.spool.Stats().Segments; first == 0 || segments != 1 {
					t.Errorf("the queue begins at %d, the log has %d files", first, segments)
				}
			})
		})
	}
}

// TestMessagesWithoutTopicAreCleaned: a power cut while a topic is deleted leaves messages
// that nobody reaches.
func TestMessagesWithoutTopicAreCleaned(t *testing.T) {
	simulate(t, testMessagesWithoutTopicAreCleaned)
}

func testMessagesWithoutTopicAreCleaned(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	for _, topic := range []string{"kept", "gone"} {
		e.createTopic(topic, 1)
		e.mustSend(topic, 0, "", "x")
	}
	if _, err := e.broker.topics.Delete("gone"); err != nil {
		t.Fatal(err)
	}
	e = start(t, e.crashCopy(t), nil)
	queues := func() string {
		dirs, err := filepath.Glob(filepath.Join(e.dir, "consumequeue", "*"))
		if err != nil {
			t.Fatal(err)
		}
		for i := range dirs {
			dirs[i] = filepath.Base(dirs[i])
		}
		return fmt.Sprint(dirs)
	}
	if got := queues(); got != "[gone kept]" {
		t.Fatalf("queues of %s", got)
	}
	e.must(protocol.CleanUnusedTopic, nil, nil)
	if got := queues(); got != "[kept]" {
		t.Errorf("queues of %s are left", got)
	}
	if got := e.pullAll("kept", 0, 0); len(got) != 1 {
		t.Errorf("%d messages of a topic in use", len(got))
	}
	if _, err := os.Stat(filepath.Join(e.dir, "config", "topics.json")); err != nil {
		t.Error(err)
	}
}
