package corehttp_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/web"
)

func TestKeyIsStoredOnceWhicheverHostsAndGroupsThereAre(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		first := map[string]web.Receipt{}
		repeat := func(host, key string) {
			t.Helper()
			r := c.post(host+messages, key, "Idempotency-Key: "+key)
			if got := r.receipt(); got != first[key] || r.header.Get("Idempotent-Replayed") != "true" {
				t.Fatalf("the repeat of %s has %+v and %v, want %+v", key, got, r.header, first[key])
			}
		}
		c.createTopic("t", 2, brokerA)
		early, late := numbered("early", 6), numbered("late", 6)
		for _, key := range early {
			first[key] = c.post(hostB+messages, key, "Idempotency-Key: "+key).receipt()
		}
		c.createTopic("t", 1, brokerB)
		for _, key := range late {
			first[key] = c.post(hostA+messages, key, "Idempotency-Key: "+key).receipt()
		}
		for key := range first {
			repeat(hostA, key)
			repeat(hostB, key)
			c.post(hostA+messages, "other", "Idempotency-Key: "+key).want(http.StatusUnprocessableEntity)
		}

		c.b.Stop()
		time.Sleep(5 * time.Minute)
		away := 0
		for _, key := range late {
			if first[key].Broker == "broker-a" {
				repeat(hostA, key)
				continue
			}
			away++
			r := c.post(hostA+messages, key, "Idempotency-Key: "+key).want(http.StatusServiceUnavailable, "broker-b is away")
			if r.header.Get("Retry-After") == "" {
				t.Error("503 has no Retry-After")
			}
		}
		if away == 0 || away == len(late) {
			t.Fatalf("broker-b has %d of %d keys", away, len(late))
		}
		c.startB()
		for key := range first {
			repeat(hostA, key)
		}
		c.open(hostB + events + "?from=first").want(append(early, late...)...)
	})
}

func TestOnlyUnorderedMessagesAvoidAGroupThatIsAway(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		c.sendTo("broker-b", "before") // the host has its route
		c.b.Stop()
		for range 8 {
			c.post(hostA+messages, "unordered").want(http.StatusOK, "broker-a")
		}
		c.post(hostA+messages+"?ordering_key=1", "ordered").want(http.StatusServiceUnavailable, "broker-b")
		c.sendTo("broker-a", "ordered")
	})
}

func TestBatchKeepsItsKeysAndIsRepeatedAcrossGroups(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		const batch = `{"body":"a0","ordering_key":"0"}
{"body":"b0","ordering_key":"1"}
{"body":"a1","ordering_key":"0","delay":"1m"}
{"body":"b1","ordering_key":"1"}`
		c.b.Stop()
		time.Sleep(2 * time.Second)
		c.post(hostA+messages, batch, ndjson, "Idempotency-Key: k").want(http.StatusServiceUnavailable, "broker-b is away")
		s := c.open(hostA + events + "?from=first").want()

		c.b = c.start(c.dirB, "roles=broker", "broker.name=broker-b", "broker.listen="+brokerB, "broker.max_message=1KiB")
		large := strings.Repeat("x", 2000)
		batchWithLarge := strings.Replace(batch, "b1", large, 1)
		c.post(hostA+messages, batchWithLarge, ndjson, "Idempotency-Key: k").want(http.StatusServiceUnavailable, "2 of 4 messages are stored", "over the limit")
		s.want("a0")

		c.b.Stop()
		c.startB()
		stored := c.post(hostB+messages, batchWithLarge, ndjson, "Idempotency-Key: k").want(http.StatusOK, `"offset":1,"broker":"broker-b"`)
		c.post(hostA+messages, batchWithLarge, ndjson, "Idempotency-Key: k").want(http.StatusOK, stored.text)
		s.want("b0", large)
		time.Sleep(time.Minute)
		s.want("a1")
	})
}

func TestFirstSendCreatesATopicInOneGroup(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		s := c.open(hostA + events).want()
		created := c.post(hostA+messages, "first").receipt().Broker
		c.post(hostB+messages, "second", "Idempotency-Key: k").want(http.StatusOK, created)
		for range 2 {
			c.post(hostB+messages+"?split=lines", "x\ny\n", "Idempotency-Key: lines").want(http.StatusOK, `"count":2`)
		}
		s.want("first", "second", "x", "y")
	})
}

func TestCommandsShareTheFirstQueue(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("commands", 4, brokerA, brokerB)
		for i, key := range numbered("k", 4) {
			got := c.post(hostB+"/v1/topics/commands/messages?tag=shop-1&property.SLUICE_TTL=10m&ordering_key="+key, "open", "Idempotency-Key: "+key).receipt()
			if got.Broker != "broker-a" || got.Queue != 0 || got.Offset != int64(i) {
				t.Fatalf("command %d is at %+v", i, got)
			}
		}
	})
}

func TestRejectionsNameTheirCause(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.b.Stop()
		c.createTopic("t", 1, brokerA)
		c.post(hostA+"/v1/topics/t/relay/api/v1/write", "x").want(http.StatusNotFound, "only a sidecar's HTTP input serves /relay/")
		c.post(hostA+"/v1/topics/t/replies/token", "x").want(http.StatusNotFound, "/replies/")
		c.post(hostA+"/v1/topics/t/files/a.jpg", "x").want(http.StatusNotFound, "only a sidecar's HTTP input serves /files/")
		c.request(http.MethodOptions, hostA+messages, "", "Sluice-Edge: shop-1").want(http.StatusBadRequest, "sluice join")
		c.request(http.MethodGet, hostA+"/metrics", "").want(http.StatusNotFound, "admin.listen")
		if probe := c.request(http.MethodGet, hostA+"/healthz", "").want(http.StatusOK); probe.text != "" {
			t.Errorf("the probe shows the status: %s", probe.text)
		}
		c.request(http.MethodGet, hostA+events+"?from=c0ffee00.1", "").want(http.StatusBadRequest, "no position")
		c.request(http.MethodGet, hostA+events+"?group=a.b", "").want(http.StatusBadRequest, "a.b")
		c.post(hostA+positionOfG, "nonsense").want(http.StatusBadRequest, "no position")
		c.post(hostA+positionOfG, "~0,broker-a:5").want(http.StatusBadRequest, "the queue ends at 0")
		c.post(hostA+messages, strings.Repeat("x", 1025)).want(http.StatusRequestEntityTooLarge, "1024")
		c.post(hostA+"/v1/topics/SLUICE_GAPS/messages", "x").want(http.StatusForbidden, "gap records")
		c.createTopic("wide", 1024, brokerA)
		c.startB()
		c.createTopic("wide", 1, brokerB)
		c.request(http.MethodGet, hostA+"/v1/topics/wide/events", "").want(http.StatusBadRequest, "1025 queues")
	}, "broker.max_message=1KiB")
}

func TestUnknownTopicIsNotFoundWithoutAutomaticCreation(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.b.Stop()
		c.start(c.dirB, "roles=broker", "broker.name=broker-b", "broker.listen="+brokerB, "broker.auto_create_topic=false")
		c.post(hostA+messages, "x").want(http.StatusNotFound, "sluice topic create")
	}, "broker.auto_create_topic=false")
}

func TestRequestOfAClientThatClosesIsStored(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerB)
		conn, err := c.network.Dial(t.Context(), strings.TrimPrefix(hostA, "http://"))
		fixture.Must(t, err)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, hostA+messages, strings.NewReader("reading"))
		fixture.Must(t, err)
		r.SetBasicAuth(c.name, c.password)
		fixture.Must(t, r.Write(conn), conn.Close())
		time.Sleep(time.Second)
		c.open(hostA + events + "?from=first").want("reading").close()
	})
}
