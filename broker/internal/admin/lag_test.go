package admin

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

func TestRepeatedTopicsAreReadOnce(t *testing.T) {
	l := Lag{}
	if got := l.requestedTopics(&protocol.GetConsumeStatsRequest{TopicList: "b;a;b;b;a"}); len(got) != 2 {
		t.Errorf("got topics %q, want two", got)
	}
}

func TestTimeHasApachesFormat(t *testing.T) {
	if got := formatTime(time.Date(2026, 11, 29, 18, 4, 34, 7_000_000, time.Local).UnixMilli()); got != "2026-11-29#18:04:34:007" {
		t.Errorf("formatted time: %s", got)
	}
}
