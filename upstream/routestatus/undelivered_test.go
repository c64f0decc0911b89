package routestatus

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestUndeliveredMessagesAreCountedByWhatTheyWaitFor(t *testing.T) {
	var r Report
	err := json.Unmarshal([]byte(`{
		"upstreams": [{"name": "core", "unreplayable": 1, "sender": {"ranges": [{"from": 5, "to": 9, "unresolved": true}, {"from": 0, "to": 2}]}}],
		"lanes": [{"upstream": "core", "backlog": 7}], "gaps": {"waiting": 1},
		"dead_letters": {"upstreams": [{"upstream": "core", "delayed": 2, "replaying": 1}, {"upstream": "old", "replaying": 4}]}}`), &r)
	r.Undelivered = new(r.countUndelivered(Upcoming{Delayed: []DelayedTopic{{Upstreams: []string{""}, Messages: 3}}}, false))
	const want = "[7 backlog for core 1 replaying for core 1 gap-record 3 delayed 2 delayed for core 4 orphaned for old 3 possibly-lost for core]"
	if got := r.Remaining(); err != nil || fmt.Sprint(got.Counts) != want || got.Total != 21 {
		t.Errorf("got %v, %v", got, err)
	}
	if text := new(View).Render(&r); !strings.Contains(text, "4 orphaned for old: Restore their route") {
		t.Errorf("the view is\n%s", text)
	}
}
