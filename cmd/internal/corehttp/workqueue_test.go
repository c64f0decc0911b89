package corehttp_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/web"
)

const (
	groupG   = "/v1/topics/t/groups/g"
	edgeHost = "http://127.0.0.1:9801"
)

// A worker is a user in the group g.
type worker struct {
	user
	host string
}

// receive makes one request, and requires exactly these bodies in any order. It returns the messages in the order of the bodies.
func (w worker) receive(query string, bodies ...string) []web.Event {
	w.t.Helper()
	var got struct{ Messages []web.Event }
	fixture.Must(w.t, json.Unmarshal([]byte(w.post(w.host+groupG+"/receive?"+query, "").want(http.StatusOK).text), &got))
	slices.SortFunc(got.Messages, func(a, b web.Event) int { return strings.Compare(*a.Body, *b.Body) })
	if !slices.EqualFunc(got.Messages, bodies, func(e web.Event, body string) bool { return *e.Body == body }) {
		text, _ := json.Marshal(got)
		w.t.Fatalf("received %.500s, want %.50q", text, bodies)
	}
	return got.Messages
}

func (w worker) do(action string, e web.Event, query string) response {
	w.t.Helper()
	return w.post(w.host+groupG+"/"+action+"/"+e.Handle+"?"+query, "")
}

// onCoreAndEdge runs a test with two workers: at the two hosts of a core, and at a sidecar whose RocketMQ input is disabled.
func onCoreAndEdge(t *testing.T, test func(t *testing.T, one, other worker)) {
	t.Helper()
	t.Run("core", func(t *testing.T) {
		run(t, func(t *testing.T, c *core) {
			c.createTopic("t", 1, brokerB)
			test(t, worker{c.user, hostA}, worker{c.user, hostB})
		})
	})
	t.Run("edge", func(t *testing.T) {
		run(t, func(t *testing.T, c *core) {
			c.start(t.TempDir(), "roles=sidecar", "sidecar.default_queues=1", "sidecar.inputs.rocketmq.listen=", "sidecar.inputs.http.listen=127.0.0.1:9801")
			test(t, worker{c.user, edgeHost}, worker{c.user, edgeHost})
		})
	})
}

func TestEachMessageIsAcknowledgedOrReturnedByItself(t *testing.T) {
	onCoreAndEdge(t, func(t *testing.T, one, other worker) {
		one.post(one.host+messages+"?split=lines&property.site=7", "done\nextended\nforgotten\nreturned\nsecond").want(http.StatusOK)
		got := one.receive("max=4&invisible=10s", "done", "extended", "forgotten", "returned")
		other.do("ack", other.receive("max=4", "second")[0], "").want(http.StatusNoContent)
		for range 2 {
			other.do("ack", got[0], "").want(http.StatusNoContent)
		}
		other.do("extend", got[1], "invisible=1m").want(http.StatusNoContent)
		other.do("return", got[3], "").want(http.StatusNoContent)
		began := time.Now()
		again := one.receive("", "returned")[0]
		if time.Since(began).Round(time.Second) != time.Second || again.Attempt != 2 || again.ID != got[3].ID || fmt.Sprint(again.Properties) != "map[site:7]" {
			t.Errorf("after %v came %+v", time.Since(began), again)
		}
		one.do("ack", again, "").want(http.StatusNoContent)
		one.do("ack", one.receive("", "forgotten")[0], "").want(http.StatusNoContent)
		one.do("ack", got[2], "").want(http.StatusConflict, "expired")
		one.do("extend", got[2], "").want(http.StatusConflict)
		one.receive("wait=40s")
		one.do("ack", got[1], "").want(http.StatusNoContent)
		one.receive("wait=50s")
	})
}

func TestEachDeliveryHasTheTimeOfTheSend(t *testing.T) {
	onCoreAndEdge(t, func(t *testing.T, w, _ worker) {
		w.post(w.host+messages+"?delay=10s", "door").want(http.StatusOK)
		sent := time.Now()
		check := func(e web.Event) {
			t.Helper()
			if age := sent.Sub(time.UnixMilli(e.Time)); age < 0 || age > time.Second || e.Stored < e.Time+9000 {
				t.Errorf("sent at %d: %+v", sent.UnixMilli(), e)
			}
		}
		check(w.receive("invisible=1s", "door")[0]) // and forgotten
		for range 16 {
			e := w.receive("", "door")[0]
			check(e)
			w.do("return", e, "delay=1s").want(http.StatusNoContent)
		}
		w.receive("")
		check(w.open(w.host + "/v1/topics/t/events?from=first").want("door").events[0])
		check(w.open(w.host + "/v1/topics/%25DLQ%25g/events?from=first").want("door").events[0])
	})
}

func TestWaitingReceiveGetsALargeMessageAtOnce(t *testing.T) {
	onCoreAndEdge(t, func(t *testing.T, one, other worker) {
		body, began := strings.Repeat("é\u0085", 1<<14), time.Now()
		sent := make(chan response, 1)
		time.AfterFunc(7*time.Second, func() { sent <- other.post(other.host+messages, body) })
		one.receive("", body)
		(<-sent).want(http.StatusOK)
		if time.Since(began) > 7600*time.Millisecond {
			t.Errorf("it came after %v", time.Since(began))
		}
	})
}

// Each receive takes several pops, into memory that earlier ones have used.
func TestReceiveOfLargeMessagesEndsAtItsLimits(t *testing.T) {
	onCoreAndEdge(t, func(_ *testing.T, w, _ worker) {
		var bodies []string
		for letter := 'a'; letter <= 'z'; letter++ {
			bodies = append(bodies, strings.Repeat(string(letter), 50_000))
		}
		w.post(w.host+messages+"?split=lines", strings.Join(bodies, "\n")).want(http.StatusOK)
		w.receive("max=3", bodies[:3]...)
		w.receive("max=32", bodies[3:23]...)
		w.receive("max=32", bodies[23:]...)
	})
}

func TestMistakesOfWorkersNameTheirCause(t *testing.T) {
	onCoreAndEdge(t, func(_ *testing.T, w, _ worker) {
		w.post(w.host+"/v1/topics/misspelt/groups/g/receive?wait=0s", "").want(http.StatusOK, `"messages":[]`, "topic misspelt does not exist")
		w.post(w.host+messages, "\xff").want(http.StatusOK)
		for query, cause := range map[string]string{"wait=20": "unit", "max=33": "1 to 32", "invisible=0s": "from 1s", "hide=1m": "known are", "max=1&max=2": "different"} {
			w.post(w.host+groupG+"/receive?"+query, "").want(http.StatusBadRequest, cause)
		}
		w.post(w.host+groupG+"/receive", `{"max":5}`).want(http.StatusBadRequest, "query")
		_, handle, _ := strings.Cut(w.post(w.host+groupG+"/receive", "{}").want(http.StatusOK, `"body_base64":"/w=="`).text, `"handle":"`)
		handle, _, _ = strings.Cut(handle, `"`)
		w.post(w.host+"/v1/topics/t/groups/other/ack/"+handle, "").want(http.StatusBadRequest, "group other")
		w.post(w.host+groupG+"/ack/"+handle[:len(handle)-4], "").want(http.StatusBadRequest, "handle")
		w.password = "wrong"
		w.post(w.host+groupG+"/ack/"+handle, "").want(http.StatusForbidden)
	})
}

func TestOrderedGroupSetsOnlyTheFailingMessageAside(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		c.manage(protocol.UpdateAndCreateSubscriptionGroup, nil, `{"groupName":"g","consumeEnable":true,"consumeMessageOrderly":true,"retryQueueNums":1,"retryMaxTimes":2}`, brokerA, brokerB)
		c.sendTo("broker-a", "bad", "next", "last")
		w := worker{c.user, hostB}
		for attempt := range int32(3) {
			bad := w.receive("max=32", "bad")[0]
			w.receive("wait=1s")
			if bad.Attempt != attempt+1 {
				t.Errorf("attempt %d has the number %d", attempt+1, bad.Attempt)
			}
			w.do("return", bad, "").want(http.StatusNoContent)
		}
		for _, body := range []string{"next", "last"} {
			got := w.receive("max=32", body)[0]
			w.do("ack", got, "").want(http.StatusNoContent)
			if got.Attempt != 1 {
				t.Errorf("%s has had %d attempts", body, got.Attempt)
			}
		}
		c.open(hostA + "/v1/topics/%25DLQ%25g/events?from=first").want("bad")
	})
}

func TestReceiveSaysThatABrokerGroupIsAway(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		c.sendTo("broker-b", "b")
		w := worker{c.user, hostA}
		held := w.receive("", "b")[0]
		c.sendTo("broker-a", "a")
		c.network.lost.Store(brokerB)
		w.do("ack", w.receive("", "a")[0], "").want(http.StatusNoContent)
		w.post(hostA+groupG+"/receive?wait=1s", "").want(http.StatusOK, `"warning"`, "broker-b")
		w.do("ack", held, "").want(http.StatusServiceUnavailable, "broker-b")
		c.network.lost.Store("")
		w.receive("wait=50s", "b")
	})
}

func TestReceiveFailsOnlyIfNoBrokerAcceptsTheUser(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		c.addAlice("[]", brokerA, brokerB)
		c.sendTo("broker-b", "b")
		w := worker{c.login("alice", "secret", "127.0.0.1", nil), hostA}
		setPassword := func(password, broker string) {
			c.manage(protocol.AuthUpdateUser, &protocol.UserRequest{Username: "alice"}, `{"password":"`+password+`"}`, broker)
		}
		setPassword("former", brokerB)
		w.post(hostA+groupG+"/receive?wait=1s", "").want(http.StatusOK, `"warning"`, "broker-b", "alice")
		setPassword("secret", brokerB)
		w.receive("", "b")
		setPassword("new", brokerA)
		setPassword("new", brokerB)
		w.post(hostA+groupG+"/receive?wait=1s", "").want(http.StatusForbidden)
	})
}

func TestReadersAreListedButGetNoQueues(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerB)
		clients := c.b.Broker().Queries().Clients
		wantMode := func(want protocol.ConsumeType) {
			t.Helper()
			if got, _ := clients.Consumers("g"); got.ConsumeType != want || len(clients.Members("g")) > 0 || (clients.Count("g") == 1) != (want != "") {
				t.Fatalf("the group has %+v, want %q", got, want)
			}
		}
		s := c.open(hostA + events + "?group=g").want()
		wantMode(protocol.ConsumeActively)
		s.close()
		time.Sleep(time.Second)
		wantMode("")
		worker{c.user, hostA}.receive("wait=1s")
		wantMode(protocol.ConsumePop)
		time.Sleep(16 * time.Second)
		wantMode("")
	})
}

func TestGroupThatBecomesOrderedKeepsItsRetriesAndTheirAttempts(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA)
		c.sendTo("broker-a", "bad", "good")
		w := worker{c.user, hostA}
		w.receive("max=2&invisible=1s", "bad", "good")
		time.Sleep(2 * time.Second)
		c.manage(protocol.UpdateAndCreateSubscriptionGroup, nil, `{"groupName":"g","consumeEnable":true,"consumeMessageOrderly":true,"retryQueueNums":1,"retryMaxTimes":2}`, brokerA)
		time.Sleep(time.Minute) // the host has cached the group's settings
		for _, attempt := range []int32{2, 3} {
			bad := w.receive("max=32", "bad")[0]
			if bad.Attempt != attempt {
				t.Errorf("attempt %d has the number %d", attempt, bad.Attempt)
			}
			w.do("return", bad, "").want(http.StatusNoContent)
		}
		w.do("ack", w.receive("max=32", "good")[0], "").want(http.StatusNoContent)
		w.receive("wait=50s")
		c.open(hostA + "/v1/topics/%25DLQ%25g/events?from=first").want("bad")
	})
}
