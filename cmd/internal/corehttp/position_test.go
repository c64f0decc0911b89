package corehttp

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
)

func textOf(p position) string { return string(p.appendTo(nil, p.queues())) }

func TestPositionText(t *testing.T) {
	read := queueepoch.AfterStored(35, 36)
	read.Reset = 1
	want := position{since: 37, places: map[queue]place{
		{"a", 0}: {36, read}, {"a", 2}: {0, queueepoch.Epoch{Reset: 10}}, {"b,:\n", 1}: {5, queueepoch.Epoch{Reset: 1}},
	}}
	const text = "~11,a:10-10..0-0-a,b%2C%3A%0A:.5"
	if got := textOf(want); got != text {
		t.Errorf("the text is %q, want %q", got, text)
	}
	if got, err := parsePosition(text); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("parsed %+v, want %+v: %v", got, want, err)
	}
	full := strings.Repeat("0.", maxQueues-1) + "0"
	for _, bad := range []string{"", "~", "latest", "c0ffee00.1.2", "~0,a", "~0,:1", "~0,a:-1", "~0,a:1-2-3-4", "~0,a:zzzzzzzzzzzzzz", "~0,a:." + full, "~0,a:0,b:" + full} {
		if _, err := parsePosition(bad); err == nil {
			t.Errorf("%.40q is accepted", bad)
		}
	}
}

func FuzzPosition(f *testing.F) {
	f.Add("~11,a:10-10..0-0-a,b%2C:.5")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parsePosition(text)
		if err != nil {
			return
		}
		again, err := parsePosition(textOf(p))
		if err != nil || !reflect.DeepEqual(again, p) || strings.ContainsAny(textOf(p), "\r\n ") {
			t.Fatalf("%+v is written as %q, which is %+v: %v", p, textOf(p), again, err)
		}
	})
}

// Hosts of different releases serve the same keys.
func TestKeysKeepTheirGroups(t *testing.T) {
	brokers, got := []*lookup.Broker{{Name: "a"}, {Name: "b"}, {Name: "c"}}, ""
	for _, key := range "0123456789" {
		got += groupOfKey(brokers, string(key)).Name
	}
	if want := "caccccbbcc"; got != want {
		t.Errorf("the keys select %s, want %s", got, want)
	}
}
