package console_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/cmd/internal/console"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
)

func startBroker(t *testing.T, settings ...string) visitor {
	return start(t, append(settings, "roles=namesrv,broker")...).at(node.Admin)
}

func TestPagingThroughTenThousandTopics(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v := startBroker(t)
	var want, got []string
	var configs []protocol.TopicConfig
	for i := range 10_000 {
		want = append(want, fmt.Sprintf("t%05d", i))
		configs = append(configs, topics.ReadWrite(want[i], 1))
	}
	must(t, v.node.Broker().Topics().Update(configs...))
	for offset := 0; offset <= len(want); offset += 500 {
		page := get[console.Page[console.Topic]](v, "broker/topics?limit=9999&offset="+strconv.Itoa(offset))
		if page.Total != len(want) || page.Items == nil {
			t.Fatalf("at %d: total %d, %d items", offset, page.Total, len(page.Items))
		}
		for _, topic := range page.Items {
			got = append(got, topic.Name)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pages have %d topics, or another order", len(got))
	}
	v.expect(api+"broker/topics?q=T0999", "", http.StatusOK, `"total":10,`)
	v.expect(api+"broker/topics?q=TBW", "", http.StatusOK, `"total":0,`)
	v.expect(api+"broker/topics?q=TBW&system=1", "", http.StatusOK, `"total":1,`)
	for _, params := range []string{"limit=0", "offset=-1", "limit=x", "q=%zz"} {
		v.expect(api+"broker/topics?"+params, "", http.StatusBadRequest)
	}
	if _, text := v.expect(api+"overview", "", http.StatusOK); len(text) > 2048 {
		t.Errorf("the overview has %d bytes", len(text))
	}
}

func TestBrowsingIsNewestFirstAndChangesNothing(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v := startBroker(t, "broker.flush=async")
	var want, got []string
	var messages []message.Message
	for i := range 150 {
		want = append(want, strconv.Itoa(i))
		messages = append(messages, textIn(int32(i*i%3), want[i]))
	}
	v.put("demo", messages...)
	slices.Reverse(want)
	for cursor := ""; len(got) <= len(want); {
		page := get[console.Messages](v, "broker/topics/demo/messages?limit=70&cursor="+cursor)
		for _, m := range page.Items {
			got = append(got, m.Preview)
		}
		if cursor = page.Cursor; cursor == "" {
			break
		}
		v.put("demo", textIn(3, "later"))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	if page := get[console.Messages](v, "broker/topics/demo/messages?queue=0"); len(page.Items) != 50 || page.Items[0].Preview != "147" || page.Cursor != "" {
		t.Errorf("queue 0: %+v", page)
	}
	v.expect(api+"broker/topics/demo/messages?queue=4", "", http.StatusBadRequest)
	v.expect(api+"broker/topics/demo/messages?cursor=gA", "", http.StatusBadRequest)
	for _, path := range []string{"topics/demo/messages/0/50", "topics/demo/messages/9/0", "topics/absent/messages", "topics/absent", "groups/absent"} {
		v.expect(api+"broker/"+path, "", http.StatusNotFound)
	}
	v.expect(api+"broker/topics", "", http.StatusOK, `"total":1,`)
	v.expect(api+"broker/groups", "", http.StatusOK, `"total":0,`)
	v.expect(api+"broker/topics/demo", "", http.StatusOK, `"groups":[]`, `"forwarding":[]`, `"messages":152`)
}

func TestMessagesAreFilteredByTheirFirstEdge(t *testing.T) {
	t.Parallel()
	v := startBroker(t, "broker.flush=async", "broker.store.index=true")
	from := func(edge, body string) message.Message {
		m := textIn(0, body)
		m.SetProperty(cargo.PropertyEdge, edge)
		m.SetProperty(message.PropertyKeys, body)
		return m
	}
	relayed := from("relay", "relayed")
	relayed.SetProperty(origin.Property, "shop-1")
	v.put("demo", from("shop-1", "first"), from("shop-10", "first"), relayed, from("shop-1", "last"), textIn(0, "local"))
	const messages = "broker/topics/demo/messages?edge=shop-1"
	page := get[console.Messages](v, messages+"&limit=2")
	if len(page.Items) != 2 || page.Items[1].Preview != "relayed" || page.Items[1].Edge != "shop-1" {
		t.Errorf("first page: %+v", page)
	}
	for _, rest := range []string{"&cursor=" + page.Cursor, "&key=first"} {
		if got := get[console.Messages](v, messages+rest); len(got.Items) != 1 || got.Items[0].Offset != 0 || got.Cursor != "" {
			t.Errorf("%s: %+v", rest, got)
		}
	}
}

func TestBodiesAndSearch(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v := startBroker(t, "broker.store.index=true")
	packed, err := message.Compress(message.CompressionZlib, []byte(strings.Repeat("€", 1<<20)))
	must(t, err)
	keyed := textIn(0, "keyed")
	keyed.SetProperty(message.PropertyKeys, "order-1")
	keyed.BornTimestamp = time.Date(2020, 1, 3, 8, 0, 0, 0, time.UTC).UnixMilli()
	v.put("demo", keyed, textIn(0, "\xff\x00"), message.Message{Body: packed, SysFlag: message.Compressed | message.CompressionZlib}, keyed)
	v.put("other", textIn(0, "other"))
	const messages = "broker/topics/demo/messages"
	v.expect(api+messages+"/0/1", "", http.StatusOK, `"body":"/wA="`, `"encoding":"base64"`, `"binary":true`)
	if m := get[console.MessageDetail](v, messages+"/0/2"); m.Body != strings.Repeat("€", 256<<10/3) || !m.Truncated || m.Preview != strings.Repeat("€", 85) {
		t.Errorf("%d bytes of %s, truncated %v, preview %q", len(m.Body), m.Encoding, m.Truncated, m.Preview)
	}
	if h, body := v.expect(api+messages+"/0/2/body", "", http.StatusOK); string(body) != strings.Repeat("€", 1<<20) ||
		h.Get("Content-Disposition") != "attachment; filename=demo-0-2.bin" || h.Get("Content-Type") != "application/octet-stream" {
		t.Errorf("the download has %d bytes and the headers %v", len(body), h)
	}
	found := get[console.Messages](v, messages+"?key=order-1").Items
	if len(found) != 2 || found[0].Offset != 3 {
		t.Fatalf("found %+v", found)
	}
	v.expect(api+messages+"?key="+found[0].ID, "", http.StatusOK, `"offset":3`, `"time":"2020-01-03T08:00:00Z"`)
	v.expect(api+messages+"?key=absent", "", http.StatusOK, `"items":[]`)
	var offsetID string
	_, err = v.node.Broker().Queries().Visit("demo", query.Location{}, func(m *message.Message) { offsetID = message.OffsetID(m.StoreHost, m.PhysicalOffset) })
	must(t, err)
	v.expect(api+messages+"?key="+offsetID, "", http.StatusOK, `"preview":"keyed"`)
	v.expect(api+"broker/messages?key="+offsetID, "", http.StatusOK, `"topic":"demo"`)
	v.expect(api+"broker/topics/other/messages?key="+offsetID, "", http.StatusOK, `"items":[]`)
}

func TestGroupsAndLag(t *testing.T) {
	t.Parallel()
	v := startBroker(t)
	v.put("a", textIn(0, "1"), textIn(0, "2"), textIn(3, "3"))
	v.put("b", textIn(0, "1"))
	v.commit("fast", "a", 2)
	v.commit("slow", "a", 1)
	v.commit("slow", "b", 0)
	if list := get[console.Page[console.Group]](v, "broker/groups").Items; len(list) != 2 || list[0].Name != "slow" || list[0].Lag != 3 || list[1].Lag != 1 {
		t.Errorf("groups %+v", list)
	}
	if o := get[console.Overview](v, "overview"); o.Sidecar != nil || o.Namesrv == nil || o.Broker.Stored != 4 || o.Broker.Lag != 4 {
		t.Errorf("overview %+v of broker %+v", o, o.Broker)
	}
	want := []console.GroupQueue{{Topic: "a", Queue: 3, Max: 1, Lag: 1}, {Topic: "b", Max: 1, Lag: 1}}
	if d := get[console.GroupDetail](v, "broker/groups/slow?offset=3&limit=2"); d.Queues.Total != 8 || !slices.Equal(d.Queues.Items, want) || d.Clients == nil {
		t.Errorf("group %+v", d)
	}
}

func TestDeadLettersGapsAndEdges(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v := start(t, "broker.max_message=4KiB")
	large := strings.Repeat("x", 5000)
	for _, body := range []string{large, large, "small"} {
		v.with("Content-Type", "text/plain").expect("/v1/topics/demo/messages", body, http.StatusOK)
	}
	letters := await(v, "dead-letters", func(p console.DeadLetters) bool { return p.Total == 2 }).Items
	await(v, "overview", func(o console.Overview) bool { return o.Sidecar.DeadLetters == 2 && o.Sidecar.Forwarded == 1 })
	v.expect(api+"sidecar/topics/demo", "", http.StatusOK, `"backlog":`, `"upstream":`)
	v.expect(api+"edges", "", http.StatusOK, `"total":1,`, `"edges":1,`)
	v.expect(api+"edge?id=absent", "", http.StatusNotFound)
	first := strconv.FormatInt(letters[0].ID, 10)
	v.expect(api+"dead-letters/"+first, "", http.StatusOK, large)
	v.expect(api+"dead-letters/"+first+"/body", "", http.StatusOK, large)
	v.expect(api+"dead-letters/replay", `{"ids":[99]}`, http.StatusNotFound)
	v.expect(api+"dead-letters/replay", `{"ids":[`+first+`]}`, http.StatusOK, `"count":1`)
	await(v, "dead-letters", func(p console.DeadLetters) bool {
		return p.Items[0].Refusals > letters[0].Refusals && p.Items[0].State == "refused"
	})

	v.expect(api+"dead-letters/drop", `{"all":true}`, http.StatusOK, `"count":2`)
	v.expect(api+"dead-letters", "", http.StatusOK, `"items":[]`)
	await(v, "gaps?q=dead-letter", func(p console.Gaps) bool { return p.Total > 0 })
}

func TestDropAllSparesDelayedMessages(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v := start(t, "roles=sidecar")
	letters, m := v.node.Sidecar().ConsoleSource().Letters, &message.Message{Topic: "demo", Body: []byte("x")}
	must(t, letters.Defer(t.Context(), "core", m, time.Now().Add(time.Hour)))
	m.QueueOffset++
	must(t, letters.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: "rejected"}))
	v.expect(api+"dead-letters", "", http.StatusOK, `"total":1,`)
	v.expect(api+"dead-letters/drop", `{"all":true}`, http.StatusOK, `"count":1`)
	if left, err := letters.List(deadletters.Selection{}); err != nil || len(left) != 1 || left[0].State != deadletters.Delayed {
		t.Errorf("left %+v, %v", left, err)
	}
}

func TestRedeliveredDeadLettersAreNotCounted(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	v, topic := startBroker(t), message.DeadLetterTopic("g")
	v.put(topic, textIn(0, "1"), textIn(0, "2"), textIn(0, "3"))
	v.commit("g", topic, 0)
	for _, c := range []struct{ offset, want int64 }{{0, 3}, {2, 1}, {3, 0}, {4, 3}} { // the last is from a deleted topic
		v.commit(query.RedeliveryGroup, topic, c.offset)
		v.expect(api+"broker/groups/g", "", http.StatusOK, fmt.Sprintf(`"dead_letters":%d`, c.want))
		v.expect("/metrics", "", http.StatusOK, fmt.Sprintf(`sluice_broker_group_dead_letter_messages{group="g"} %d`, c.want))
	}
}

func TestTheNodeKeepsAQuarterOfAnHourForTheCharts(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		v := start(t)
		time.Sleep(10 * time.Minute)
		v.put("orders", textIn(0, "one"))
		time.Sleep(10 * time.Minute)
		samples := get[[]console.Sample](v, "history")
		first, last := samples[0], samples[len(samples)-1]
		if len(samples) != 91 || last.Uptime-first.Uptime != 15*time.Minute || first.Broker.Stored != 0 || last.Broker.Stored != 1 || last.Sidecar == nil {
			t.Errorf("%d samples from %+v to %+v", len(samples), first, last)
		}
	})
}
