//go:build interop

package interop

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

// roundTripResults returns what RoundTrip.java prints if the client has that name for the language Go.
func roundTripResults(goLanguage string) []string {
	return []string{
		"sent [SEND_OK]",
		"concurrent [async, compressed, delayed, failing, failing again, oneway, sync]",
		"orderly [async, compressed, delayed, failing, oneway, sync]",
		"consumers CONSUME_PASSIVELY", "Go producer " + goLanguage, "subscriptions 2", "queues 4",
	}
}

// One JVM for each release works with a broker and then with a sidecar, which forwards what it was sent.
func TestClientReleases(t *testing.T) {
	t.Parallel()
	c := startSluiceCluster(t)
	s := startSidecar(t, clusterUpstream(c).config)
	broker := masterOf(t, c.namesrv)
	for _, tt := range []struct {
		module    string
		results   []string
		forwarded int
	}{
		{"client326", roundTripResults("OTHER"), 7},
		{"client359", roundTripResults("OTHER"), 7},
		{"client400", roundTripResults("OTHER"), 7},
		{"client440", roundTripResults("GO"), 7},
		{"client551", roundTripResults("GO"), 7},
		{"spring", []string{"sent SEND_OK", "received apple", "transaction COMMIT_MESSAGE", "received pear"}, 2},
	} {
		t.Run(tt.module, func(t *testing.T) {
			if tt.module != "client551" {
				fixture.Slow(t)
			}
			direct, through := tt.module+"-broker", tt.module+"-sidecar"
			createTopics(t, c.namesrv, broker, direct, through)
			registerGoProducer(t, broker, s.rocketmq)
			p := client{tt.module, java, nil}.start(t, "roundtrip", tt.module, c.namesrv, direct, s.rocketmq, through)
			if err := p.wait(5 * time.Minute); err != nil {
				t.Fatalf("%v\n%s", err, tail(p))
			}
			for _, topic := range []string{direct, through} {
				var got []string
				for _, line := range p.lines() {
					if result, ok := strings.CutPrefix(line, topic+" "); ok {
						got = append(got, result)
					}
				}
				if !slices.Equal(got, tt.results) {
					t.Errorf("%s:\ngot  %q\nwant %q", topic, got, tt.results)
				}
			}
			if got := awaitStored(t, broker, through, tt.forwarded); len(got) != tt.forwarded {
				t.Errorf("%d messages were forwarded, want %d", len(got), tt.forwarded)
			}
		})
	}
}

// masterOf returns the address of the only broker that a name server knows.
func masterOf(t *testing.T, namesrv string) string {
	t.Helper()
	response, err := call(t.Context(), namesrv, protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "TBW102"})
	var route protocol.TopicRouteData
	if err == nil {
		err = protocol.Unmarshal(response.Body, &route)
	}
	if err != nil {
		t.Fatal(err)
	}
	return route.BrokerDatas[0].BrokerAddrs[0]
}

// registerGoProducer registers a producer of the group "go" at each address, for two minutes or until the test ends.
func registerGoProducer(t *testing.T, addresses ...string) {
	t.Helper()
	beat := protocol.NewRequest(protocol.Heartbeat, nil, []byte(`{"clientID":"go","producerDataSet":[{"groupName":"go"}]}`))
	for _, address := range addresses {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
			_, err = harness.Exchange(conn, beat)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A Java requester that can get no reply fails long before its timeout. The client may wake the caller
// before it has stored the cause, so the reason is checked in the sidecar's log.
func TestJavaRequestBehindJetStreamIsRejected(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, fmt.Sprintf("{kind: nats, url: 'nats://%s', stream: EDGE}", harness.FreeAddr(t)))
	p := java540.start(t, "request", "--namesrv", s.rocketmq, "--topic", "Questions", "--timeout", "600000")
	if err := p.awaitText(bootTime, "send request message to <Questions> fail"); err != nil {
		t.Fatalf("%v\n%s", err, tail(p))
	}
	if err := s.process.awaitText(bootTime, "upstream up is not RocketMQ, so its consumers cannot reply"); err != nil {
		t.Fatal(err)
	}
}
