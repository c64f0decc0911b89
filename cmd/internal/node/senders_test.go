package node

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/configs"
)

func TestSharesStream(t *testing.T) {
	hub := configs.Upstream{Kind: configs.KindNATS, Stream: "EDGE", Subject: "{stream}.{topic}"}
	for name, tt := range map[string]struct {
		stream, subject string
		lane            configs.Lane
		want            bool
	}{
		"other stream":   {"COPY", "x.{topic}", configs.Lane{Upstream: "second", Rename: "b"}, false},
		"failover":       {"EDGE", hub.Subject, configs.Lane{Upstream: "hub", Failover: []string{"second"}}, false},
		"other subject":  {"EDGE", "x.{topic}", configs.Lane{Upstream: "second"}, true},
		"renamed topic":  {"EDGE", hub.Subject, configs.Lane{Upstream: "second", Rename: "b"}, true},
		"changed body":   {"EDGE", hub.Subject, configs.Lane{Upstream: "hub", Body: "[{body}]"}, true},
		"unrelated lane": {"EDGE", hub.Subject, configs.Lane{Upstream: "core", Rename: "b"}, false},
	} {
		s := configs.Forwarding{
			Upstreams: map[string]configs.Upstream{"hub": hub, "second": {Kind: configs.KindNATS, Stream: tt.stream, Subject: tt.subject}},
			Routes:    []configs.Lane{tt.lane},
		}
		if got := sharesStream(s, "hub"); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestEveryUpstreamKindHasAConstructor(t *testing.T) {
	key, _ := reflect.TypeFor[configs.Upstream]().FieldByName("Kind")
	for kind := range strings.SplitSeq(key.Tag.Get("oneof"), ",") {
		if senderConstructors[kind] == nil {
			t.Errorf("senderConstructors has no row for %q", kind)
		}
	}
}
