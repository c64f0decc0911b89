package sidecar

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/upstream/forward"
)

// The backup of topics.json lacks the newest topic. HTTP consumers must still get its messages, and
// an MQTT feed must continue after them instead of publishing them again.
func TestLocalConsumersSurviveADamagedTopicTable(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		run := func() *instance {
			return start(t, dir, map[string]forward.Sender{"up": unreachable()}, func(s *setup) {
				s.MQTT.Listen, s.MQTT.Routes = "127.0.0.1:0", []mqtt.Route{{Filter: "orders/#", Topic: "orders"}}
				s.MQTT.Feeds = []mqtt.Feed{{Topic: "orders", Publish: "feed"}}
			})
		}
		s := run()
		s.mustLines("orders", "JFK", "a", "b")
		s.stop()
		if err := os.Truncate(filepath.Join(dir, "config", "topics.json"), 100); err != nil {
			t.Fatal(err)
		}

		s = run()
		_, next := connect5(t, s)
		synctest.Wait()
		if _, ok := s.sidecar.engine.Topics().Get("orders"); !ok {
			t.Fatal("the topic is missing")
		}
		s.events("?from=first", "").want("a", "b")
		s.mustLines("orders", "JFK", "c")
		if got := string(next().Payload); got != "c" {
			t.Errorf("the feed published %q, want c", got)
		}
	})
}
