package console_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/cmd/internal/console"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

// searchAll follows the cursors of a search, and returns the places of its messages.
func searchAll(v visitor, path string) (places []string, pages int) {
	v.t.Helper()
	for cursor := ""; pages == 0 || cursor != ""; pages++ {
		page := get[console.Messages](v, path+"&cursor="+cursor)
		for _, m := range page.Items {
			places = append(places, fmt.Sprint(m.Topic, m.Queue, m.Offset))
		}
		cursor = page.Cursor
	}
	return places, pages
}

func TestASearchContinuesToTheEndOfAllTopics(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	for _, index := range []string{"true", "false"} {
		v := startBroker(t, "broker.flush=async", "broker.store.index="+index)
		var want []string
		for _, topic := range []string{"b", "a"} {
			for i := range 70 {
				m := textIn(int32(i%2), "x")
				m.SetProperty(message.PropertyKeys, "other door")
				v.put(topic, m, textIn(2, "no key"))
				want = append(want, fmt.Sprint(topic, i%2, i/2))
			}
		}
		slices.Reverse(want)
		must(t, v.node.Broker().Topics().Update(topics.ReadWrite("b", 1))) // its former queues keep their messages
		for _, limit := range []string{"7", "200"} {
			if got, _ := searchAll(v, "broker/messages?key=door&limit="+limit); !slices.Equal(got, want) {
				t.Errorf("index %s, limit %s: got %v", index, limit, got)
			}
		}
		v.expect(api+"broker/messages", "", http.StatusBadRequest)
	}
}

func TestAScanIsBounded(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v, ordered := startBroker(t, "broker.flush=async"), textIn(0, "x")
	ordered.SetProperty(message.PropertyShardingKey, "pump-7")
	v.put("demo", ordered)
	for range 100 {
		_, err := v.node.Broker().Put(t.Context(), "demo", netip.MustParseAddrPort("127.0.0.1:1"), slices.Repeat([]message.Message{textIn(1, "x")}, 1000))
		must(t, err)
	}
	if got, pages := searchAll(v, "broker/topics/demo/messages?key=pump-7"); len(got) != 1 || pages < 2 {
		t.Errorf("%d pages have %v", pages, got)
	}
}
