package corehttp_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/web"
)

// acknowledge posts the handles of some messages in one request, and requires a status for each.
func (w worker) acknowledge(events []web.Event, statuses ...int) response {
	w.t.Helper()
	handles := []string{}
	for _, e := range events {
		handles = append(handles, e.Handle)
	}
	body, _ := json.Marshal(map[string]any{"handles": handles})
	resp := w.post(w.host+groupG+"/ack", string(body)).want(http.StatusOK)
	type result struct{ Status int }
	var got struct{ Results []result }
	fixture.Must(w.t, json.Unmarshal([]byte(resp.text), &got))
	transient := slices.Contains(statuses, http.StatusServiceUnavailable)
	if !slices.EqualFunc(got.Results, statuses, func(r result, status int) bool { return r.Status == status }) || resp.header.Get("Retry-After") != "" != transient {
		w.t.Fatalf("got %v %s, want %v", resp.header, resp.text, statuses)
	}
	return resp
}

func TestEachHandleOfARequestHasItsOwnResult(t *testing.T) {
	onCoreAndEdge(t, func(t *testing.T, one, other worker) {
		one.post(one.host+messages+"?split=lines", "a\nb\nc\nd\ne\nf").want(http.StatusOK)
		got := one.receive("max=6&invisible=10s", "a", "b", "c", "d", "e", "f")
		other.acknowledge(got[:2], 204, 204)
		other.acknowledge(got[:2], 204, 204)
		other.do("extend", got[3], "invisible=1m").want(http.StatusNoContent)
		other.do("extend", got[5], "invisible=1m").want(http.StatusNoContent)
		time.Sleep(20 * time.Second)
		other.acknowledge([]web.Event{got[3], got[2], {Handle: "nonsense"}}, 204, 409, 400).want(http.StatusOK, "expired", "want the handle")
		other.acknowledge(got[4:], 409, 204)
		other.acknowledge(one.receive("max=5", "c", "e"), 204, 204)
		one.receive("wait=50s")
		other.acknowledge(nil)
	})
}

func TestBrokerThatIsAwayFailsOnlyItsOwnHandles(t *testing.T) {
	run(t, func(_ *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		w := worker{c.user, hostA}
		c.sendTo("broker-b", "b1", "b2")
		got := w.receive("max=2&invisible=10m", "b1", "b2")
		c.sendTo("broker-a", "a")
		got = append(got, w.receive("invisible=10m", "a")...)
		c.network.lost.Store(brokerB)
		w.acknowledge(got, 503, 503, 204).want(http.StatusOK, "broker-b")
		c.network.lost.Store("")
		w.acknowledge(got, 204, 204, 204)
	})
}

func TestWrongRequestWithHandlesAcknowledgesNothing(t *testing.T) {
	onCoreAndEdge(t, func(_ *testing.T, w, _ worker) {
		w.post(w.host+messages, "a").want(http.StatusOK)
		handle := `"` + w.receive("invisible=1s", "a")[0].Handle + `"`
		list := func(count int) string {
			return `{"handles":[` + strings.Repeat(handle+",", count-1) + handle + "]}"
		}
		for _, body := range []string{"", "{}", "[" + handle + "]", `{"handle":[` + handle + "]}", `{"handles":[1]}`} {
			w.post(w.host+groupG+"/ack", body).want(http.StatusBadRequest, "handles")
		}
		w.post(w.host+groupG+"/ack", list(33)).want(http.StatusBadRequest, "at most 32")
		w.post(w.host+groupG+"/ack", list(1000)).want(http.StatusRequestEntityTooLarge)
		w.post(w.host+groupG+"/ack?max=1", list(1)).want(http.StatusBadRequest)
		w.post(w.host+"/v1/topics/t/groups/other/ack", list(32)).want(http.StatusOK, "group other")
		stranger := w
		stranger.password = "wrong"
		stranger.post(w.host+groupG+"/ack", list(1)).want(http.StatusForbidden)
		w.receive("", "a")
	})
}
