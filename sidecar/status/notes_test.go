package status

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestViewSaysWhyStatisticsDiffer(t *testing.T) {
	for _, tt := range []struct {
		report, want string
		notes        int
	}{
		{`{"spool":{"bytes":1024,"reserved_bytes":1000,"max_bytes":2048},"streams":[{"max_bytes":2048}]}`, " 24 B of messages", 0},
		{`{"spool":{"max_bytes":10},"streams":[{"max_bytes":41}]}`, "before compression", 1},
		{`{"lanes":[{"topic":"a","backlog":1},{"topic":"a","backlog":1}]}`, "once for each upstream", 1},
		{`{"lanes":[{"topic":"a","backlog":1},{"topic":"a"},{"topic":"b","backlog":1}]}`, "TOPIC", 0},
		{`{"spool":{"bytes":9},"streams":[{"bytes":5,"max_bytes":2}]}`, "more than its limit", 1},
		{`{"streams":[{"rejected":4}]}`, "not at their input", 1},
		{`{"streams":[{"messages":5,"accepted":2}]}`, "since the last start", 1},
	} {
		var r Report
		err := json.Unmarshal([]byte(tt.report), &r)
		screen := new(View).Render(&r)
		if err != nil || !strings.Contains(screen, tt.want) || len(r.Notes()) != tt.notes {
			t.Errorf("want %q and %d notes, got %v and\n%s", tt.want, tt.notes, err, screen)
		}
	}
}
