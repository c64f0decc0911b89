package corehttp_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestEventsNameTheirEdge(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerB)
		c.start(t.TempDir(), "roles=sidecar", "sidecar.edge_id=shop-1", "sidecar.inputs.http.listen=127.0.0.1:8000", "sidecar.inputs.rocketmq.listen=",
			"sidecar.upstreams.core={kind: rocketmq, namesrv: ['"+nameServer+"'], user: root, password: root-secret}")
		s := c.open(hostA + events)
		c.post("http://127.0.0.1:8000"+messages, "reading").want(http.StatusOK)
		s.want("reading")
		c.post(hostA+messages+"?property.SLUICE_EDGE=shop-1&property.SLUICE_ORIGIN=shop-1", "claimed").want(http.StatusOK)
		if e := s.want("claimed").events; e[0].Origin != "shop-1" || e[0].Broker != "broker-b" || e[1].Origin != "" {
			t.Errorf("the events are %+v", e)
		}
	})
}

func TestEveryIDContinuesAtTheOtherHost(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 2, brokerA, brokerB)
		var batch string
		sent := numbered("m", 200) // each queue has several batches
		for _, body := range sent {
			batch += `{"body":"` + body + `","ordering_key":"` + body + `"}` + "\n"
		}
		c.post(hostA+messages, batch, ndjson).want(http.StatusOK)
		large := strings.Repeat("x", 1<<20)
		c.post(hostA+messages+"?ordering_key=0", large).want(http.StatusOK, "broker-a")
		sent = append(sent, large)

		var got []string
		for id, hosts := "first", []string{hostA, hostB}; len(got) < len(sent); slices.Reverse(hosts) {
			s := c.open(hosts[0]+events, "Last-Event-ID: "+id)
			for taken := min(len(got)+23, len(sent)); len(got) < taken; {
				line := <-s.lines
				if next, ok := strings.CutPrefix(line, "id: "); ok {
					id = next
				} else if _, body, ok := strings.Cut(line, `"body":"`); ok {
					got = append(got, strings.TrimSuffix(body, `"}`))
				} else if line == ":" {
					t.Fatalf("the stream is idle after %d messages", len(got))
				}
			}
			s.close()
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(sent))) {
			t.Errorf("got %.10q", got)
		}
	}, "broker.max_message=1MiB", "broker.store.segment=4MiB")
}

func TestStreamOutlastsChangesOfGroups(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA)
		c.post(hostA+messages, "old").want(http.StatusOK)
		s := c.open(hostA + events).want()
		c.createTopic("t", 1, brokerB)
		c.sendTo("broker-b", "added")
		s.want("added")

		time.Sleep(2 * time.Minute)
		c.b.Stop()
		c.sendTo("broker-a", "meanwhile")
		s.want("meanwhile")
		during := c.open(hostA + events).want()
		during.close()
		c.startB()
		c.sendTo("broker-b", "back")
		s.want("back")
		c.open(hostB+events, "Last-Event-ID: "+during.id).want("back")
	})
}

func TestGroupContinuesFromItsCommits(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		c.sendTo("broker-a", "a0")
		c.sendTo("broker-b", "b0")
		one, other := c.open(hostA+events+"?group=g").want("a0", "b0"), c.open(hostB+events+"?group=g").want("a0", "b0")
		c.sendTo("broker-b", "b1")
		c.post(hostB+positionOfG, one.want("b1").id).want(http.StatusNoContent)
		c.post(hostA+positionOfG, other.id).want(http.StatusNoContent) // it is behind
		c.sendTo("broker-a", "a1")
		c.sendTo("broker-b", "b2")
		s := c.open(hostA+events+"?group=g").want("a1", "b2")

		c.b.Stop()
		c.post(hostA+positionOfG, s.id).want(http.StatusAccepted)
		c.post(hostA+positionOfG, "~0,broker-b:1").want(http.StatusServiceUnavailable, "broker-b")
		s = c.open(hostA + events + "?group=g&commit=auto").want()
		c.startB()
		s.want("b2").close()
		c.open(hostB + events + "?group=g").want()

		s = c.open(hostA+events+"?from=first").want("a0", "a1", "b0", "b1", "b2")
		c.post(hostA+"/v1/topics/t/groups/new/position", s.id).want(http.StatusNoContent)
		c.open(hostB + events + "?group=new").want()
	})
}

func TestResetMovesAStreamAndOutranksOlderIDs(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerB)
		c.post(hostA+messages+"?split=lines", "0\n1").want(http.StatusOK)
		s := c.open(hostA+events+"?group=g").want("0", "1")
		before := s.id
		c.post(hostA+positionOfG, before).want(http.StatusNoContent)
		c.manage(protocol.InvokeBrokerToResetOffset, &protocol.ResetOffsetRequest{Topic: "t", Group: "g", QueueID: protocol.Some[int32](-1), IsForce: true}, "", brokerB)
		time.Sleep(30 * time.Second)
		s.want("0", "1").wantJumps("2 reset 2")
		c.post(hostA+positionOfG, before).want(http.StatusNoContent)
		c.open(hostB+events+"?group=g", "Last-Event-ID: "+before).want("0", "1")
		c.post(hostA+positionOfG, s.id).want(http.StatusNoContent)
		c.open(hostB + events + "?group=g").want()
	})
}

func TestIDOfALostHistorySkipsNothing(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerB)
		c.post(hostA+messages+"?split=lines", "old0\nold1").want(http.StatusOK)
		s := c.open(hostA+events+"?group=g").want("old0", "old1")
		s.close()
		c.b.Stop()
		c.dirB = t.TempDir()
		c.startB()
		c.createTopic("t", 1, brokerB)
		c.post(hostA+messages+"?split=lines", "new0\nnew1\nnew2").want(http.StatusOK)
		c.open(hostA+events, "Last-Event-ID: "+s.id).want("new0", "new1", "new2")
		c.open(hostA+events+"?group=g").want("new0", "new1", "new2").close()
		c.post(hostA+positionOfG, s.id).want(http.StatusNoContent)
		c.open(hostA+events+"?group=g").want("new0", "new1", "new2")
	})
}
