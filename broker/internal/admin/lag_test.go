package admin

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

func TestRepeatedTopicsAreLookedAtOnce(t *testing.T) {
	l := Lag{}
	if got := l.asked(&protocol.GetConsumeStatsRequest{TopicList: "b;a;b;b;a"}); len(got) != 2 {
		t.Errorf("looks at %q", got)
	}
}

func TestTimeHasApachesFormat(t *testing.T) {
	if got := timeText(time.Date(2026, 11, 29, 18, 4, 34, 7_000_000, time.Local).UnixMilli()); got != "2026-11-29#18:04:34:007" {
		t.Errorf("a time as text: %s", got)
	}
}
