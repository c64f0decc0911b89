package sidecar

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/sidecar/syslog"
	"github.com/sluicemq/sluice/sidecar/tail"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// withMQTT starts a sidecar whose MQTT door leads to the one queue of the topic plant.
func withMQTT(t testing.TB, up *script, p streams.Policy, change func(*setup)) *instance {
	return start(t, t.TempDir(), map[string]forward.Sender{"up": up}, func(s *setup) {
		p.Name, p.Topics = "plant", []string{"plant"}
		s.DefaultQueues, s.Streams.Policies = 1, []streams.Policy{p}
		s.MQTT.Listen, s.MQTT.Routes = "127.0.0.1:0", []mqtt.Route{{Filter: "plant/#", Topic: "plant"}}
		if change != nil {
			change(s)
		}
	})
}

func unreachable() *script {
	return newScript(func(int, string, []message.Message) verdict { return verdict{err: errScripted} })
}

func loopbackTLS() (server, client *tls.Config) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	return &tls.Config{Certificates: s.TLS.Certificates}, s.Client().Transport.(*http.Transport).TLSClientConfig
}

func completes(t *testing.T, tokens ...paho3.Token) {
	t.Helper()
	for _, token := range tokens {
		if !token.WaitTimeout(time.Minute) || token.Error() != nil {
			t.Fatalf("paho did not complete: %v", token.Error())
		}
	}
}

func connect311(t *testing.T, address string, secure *tls.Config) paho3.Client {
	o := paho3.NewClientOptions().AddBroker(address).SetProtocolVersion(4).SetAutoReconnect(false)
	c := paho3.NewClient(o.SetCustomOpenConnectionFn(func(to *url.URL, _ paho3.ClientOptions) (net.Conn, error) {
		if secure != nil {
			return tls.Dial("tcp", to.Host, secure)
		}
		return network.Dial(t.Context(), to.Host)
	}))
	completes(t, c.Connect())
	t.Cleanup(func() { c.Disconnect(60_000) })
	return c
}

// connect5 returns a client that has subscribed to everything, and what waits for its next message.
func connect5(t *testing.T, i *instance) (*paho.Client, func() *paho.Publish) {
	conn, err := network.Dial(t.Context(), i.sidecar.MQTTAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	came := make(chan *paho.Publish, 1000)
	// Paho writes a packet in pieces, which only a TCP connection keeps together.
	c := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: time.Minute})
	c.AddOnPublishReceived(func(r paho.PublishReceived) (bool, error) { came <- r.Packet; return true, nil })
	if _, err = c.Connect(t.Context(), &paho.Connect{ClientID: "five", CleanStart: true}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Disconnect(&paho.Disconnect{}) })
	if _, err = c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "#", QoS: 2}}}); err != nil {
		t.Fatal(err)
	}
	return c, func() *paho.Publish {
		await(t, "a message", func() bool { return len(came) > 0 })
		return <-came
	}
}

func TestMQTTIsBufferedThroughAnOutageByDefaultAndSubscribersGoOn(t *testing.T) {
	up, bodies := unreachable(), numbered("m", 300)
	server, client := loopbackTLS()
	i := withMQTT(t, up, streams.Policy{}, func(s *setup) { s.MQTT.TLS = server })
	c, came := connect311(t, fmt.Sprint("tls://", i.sidecar.MQTTAddr()), client), make(chan string, 1000)
	completes(t, c.Subscribe("plant/+", 1, func(_ paho3.Client, m paho3.Message) { came <- string(m.Payload()) }))
	var tokens []paho3.Token
	for n, body := range bodies {
		tokens = append(tokens, c.Publish("plant/pump", byte(n%3), false, body))
	}
	completes(t, tokens...)
	await(t, "the subscriber", func() bool { return len(came) == len(bodies) })
	if slices.ContainsFunc(bodies, func(want string) bool { return <-came != want }) {
		t.Error("the subscriber got another order")
	}
	up.rejudge(nil)
	up.has(t, "plant/0", len(bodies))
	up.wantBodies(t, "plant/0", 0, bodies)
}

func TestPubackAtTheLevelUpstreamOutwaitsAnOutage(t *testing.T) {
	bubble(t, testPubackAtTheLevelUpstreamOutwaitsAnOutage)
}

func testPubackAtTheLevelUpstreamOutwaitsAnOutage(t *testing.T) {
	up := unreachable()
	i := withMQTT(t, up, streams.Policy{Ack: protocol.LevelUpstream, AckTimeout: time.Millisecond}, nil)
	_, next := connect5(t, i)
	c := connect311(t, fmt.Sprint("tcp://", i.sidecar.MQTTAddr()), nil)
	token := c.Publish("plant/alarm", 1, false, "fire")
	next()
	completes(t, c.Subscribe("other", 0, nil)) // a PUBACK that is not held comes before SUBACK
	time.Sleep(time.Second)                    // far beyond AckTimeout
	select {
	case <-token.Done():
		t.Fatalf("answered without the upstream: %v", token.Error())
	default:
	}
	up.rejudge(nil)
	completes(t, token)
	up.wantBodies(t, "plant/0", 0, []string{"fire"})
}

// The client has more in flight than the sidecar reads, so that its PINGREQ is stuck.
func TestPahoOutwaitsAFullStreamOnOneConnection(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		up, bodies := unreachable(), numbered(strings.Repeat("x", 100_000), 30)
		i := withMQTT(t, up, streams.Policy{MaxMessages: 3}, func(s *setup) {
			u := s.Upstreams["up"]
			u.Backoff = forward.Backoff{Min: time.Second, Max: time.Second}
			s.Upstreams["up"] = u
		})
		c := connect311(t, fmt.Sprint("tcp://", i.sidecar.MQTTAddr()), nil)
		var tokens []paho3.Token
		for n, body := range bodies {
			tokens = append(tokens, c.Publish("plant/pump", byte(1+n%2), false, body))
		}
		time.Sleep(2 * time.Minute)
		up.rejudge(nil)
		completes(t, tokens...)
		up.has(t, "plant/0", len(bodies))
		up.wantBodies(t, "plant/0", 0, bodies)
	})
}

func TestMQTT5PropertiesAreForwarded(t *testing.T) {
	bubble(t, testMQTT5PropertiesAreForwarded)
}

func testMQTT5PropertiesAreForwarded(t *testing.T) {
	up := unreachable()
	i := withMQTT(t, up, streams.Policy{}, nil)
	c, next := connect5(t, i)
	user := paho.UserProperties{{Key: "unit", Value: "bar"}, {Key: "unit", Value: "Pa"}, {Key: "DELAY", Value: "3"}, {Key: "MQTT_CLIENT", Value: "x"}}
	props := &paho.PublishProperties{User: user, ContentType: "text/plain", ResponseTopic: "back", CorrelationData: []byte{1, 2}}
	for name, want := range map[string]byte{"plant/pump": 0, "no/route": 0x90} {
		if r, err := c.Publish(t.Context(), &paho.Publish{Topic: name, QoS: 1, Properties: props}); r == nil || r.ReasonCode != want {
			t.Fatalf("answer %+v, %v; want %#x", r, err, want)
		}
	}
	if got := next(); len(got.Payload) > 0 || !slices.Equal(got.Properties.User, user) || got.Properties.ResponseTopic != "back" {
		t.Errorf("the subscriber got %v", got)
	}
	await(t, "the count", func() bool { return i.metric(`sluice_door_dropped_total{cause="refused",door="mqtt"}`) == 1 })
	up.rejudge(nil)
	up.has(t, "plant/0", 1)
	for name, want := range map[string]string{
		"MQTT_TOPIC": "plant/pump", message.PropertyShardingKey: "plant/pump", "MQTT_CLIENT": "five", "MQTT_EMPTY": "true",
		"MQTT_CONTENT_TYPE": "text/plain", "MQTT_CORRELATION": "AQI=", "unit": "bar,Pa", "MQTT_USER_DELAY": "3", "DELAY": "",
	} {
		if got := up.of("plant/0")[0].props[name]; got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestFeedPublishesWhatOtherDoorsStoreAndNothingTwice(t *testing.T) {
	bubble(t, testFeedPublishesWhatOtherDoorsStoreAndNothingTwice)
}

func testFeedPublishesWhatOtherDoorsStoreAndNothingTwice(t *testing.T) {
	i := withMQTT(t, unreachable(), streams.Policy{}, func(s *setup) { s.MQTT.Feeds = []mqtt.Feed{{Topic: "plant", Publish: "to/{key}"}} })
	c, next := connect5(t, i)
	if _, err := c.Publish(t.Context(), &paho.Publish{Topic: "plant/own", QoS: 2, Payload: []byte("a")}); err != nil {
		t.Fatal(err)
	}
	if status, text := i.post("/v1/topics/plant/messages", "application/x-ndjson", `{"body":"b","key":"pump","properties":{"by":"ann"}}
{"body":"no topic","key":"#"}
{"body":"c","properties":{"MQTT_TOPIC":"plant/named"}}
{"body":"d","key":"k","properties":{"MQTT_TOPIC":"not/routed/here"}}`); status != http.StatusOK {
		t.Fatal(text)
	}
	for _, want := range []string{"plant/own a []", "to/pump b [{by ann}]", "plant/named c []", "to/k d []"} {
		p := next()
		if got := fmt.Sprintf("%s %s %v", p.Topic, p.Payload, p.Properties.User); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestSyslogOverTLSAndFilesAreForwarded(t *testing.T) {
	up, log := newScript(nil), filepath.Join(t.TempDir(), "app.log")
	if err := os.WriteFile(log, []byte("from a file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	server, client := loopbackTLS()
	i := withMQTT(t, up, streams.Policy{}, func(s *setup) {
		s.Syslog = syslog.Options{Streams: []string{"127.0.0.1:0"}, TLS: server, Topic: "syslog"}
		s.Tail.Sources = []tail.Source{{Paths: []string{log}, Topic: "files"}}
	})
	conn, err := tls.Dial("tcp", i.sidecar.SyslogAddrs()[0].String(), client)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintln(conn, "<13>app: from a socket")
	for queue, want := range map[string]string{"syslog/0": "from a socket", "files/0": "from a file"} {
		up.has(t, queue, 1)
		up.wantBodies(t, queue, 0, []string{want})
	}
}
