package mqtt

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

const roundTrip = 200 * time.Millisecond

// A site is a running driver and its server.
type site struct {
	*Driver
	t      *testing.T
	server *mqtttest.Server
}

// run runs a test in virtual time.
func run(t *testing.T, name string, config mqtttest.Config, o Options, test func(*testing.T, site)) {
	t.Run(name, func(t *testing.T) {
		fixture.Bubble(t, func(t *testing.T) {
			network := memnet.New()
			config.Delay = roundTrip
			server := mqtttest.Start(t, network, config)
			o.URL, o.Name, o.Network = o.URL+"mqtt://"+server.Address(), "core", network
			d, err := New(o)
			if err != nil {
				t.Fatal(err)
			}
			d.UseLedger(new(forwardtest.NoteStore).Open("edge"))
			forwardtest.Run(t, d)
			test(t, site{d, t, server})
		})
	})
}

// deliver sends a queue as a forwarder does, with at most a number of failures. It returns the rejected offsets and the
// last failure.
func (s site) deliver(queue int, ms []message.Message, failures int) (rejected []int64, err error) {
	for len(ms) > 0 && failures >= 0 {
		var n int
		n, err = forwardtest.Send(s.t.Context(), s, forwardtest.Orders(queue, ms[:min(len(ms), 40)]))
		if ms = ms[n:]; forward.Rejection(err) != nil {
			rejected, ms, err = append(rejected, ms[0].QueueOffset), ms[1:], nil
		} else if err != nil {
			failures--
			time.Sleep(time.Second)
		}
	}
	return rejected, err
}

func (s site) payloads() (list []string) {
	for _, m := range s.server.Messages() {
		list = append(list, string(m.Payload))
	}
	return list
}

func (s site) notices() string { return fmt.Sprint(s.problems("core")) }

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

// with returns one message with more properties, given as names and values in turn.
func with(properties ...string) []message.Message {
	ms := forwardtest.Spooled(0, 1)
	for pair := range slices.Chunk(properties, 2) {
		ms[0].SetProperty(pair[0], pair[1])
	}
	return ms
}

func TestMessagesKeepTheirFields(t *testing.T) {
	fromMQTT := with(mqttprops.Topic, "hall/1", message.PropertyShardingKey, "hall/1", mqttprops.Retain, "true", mqttprops.Empty, "true",
		mqttprops.ContentType, "text/plain", mqttprops.Response, "re/1", mqttprops.Correlation, "AAE=", mqttprops.Door, "x",
		"unit", "bar", mqttprops.User+"TAGS", "t", mqttprops.User+forward.PropertyEdge, "other")
	fromMQTT[0].Body = mqttprops.EmptyBody
	const fields = `true "" text/plain re/1 0001 [{UNIQ_KEY KEY00000} {unit bar} {TAGS t} {MQTT_USER_SLUICE_EDGE other} {SLUICE_EDGE edge}`
	for _, c := range []struct {
		name string
		o    Options
		ms   []message.Message
		want string
	}{
		{"plain", Options{}, with(), `orders false "00000"    [{UNIQ_KEY KEY00000} {SLUICE_EDGE edge}]`},
		{"from MQTT", Options{}, fromMQTT, "hall/1 " + fields + "]"},
		{"template", Options{Topic: "{edge}/{topic}"}, fromMQTT, "edge/orders " + fields + " {MQTT_TOPIC hall/1}]"},
		{"3.1.1", Options{Version: "3.1.1"}, fromMQTT, `hall/1 true ""    []`},
		{"disallowed strings", Options{}, with("a\n", "\xff\x00", mqttprops.Response, "re/#"),
			"orders false \"00000\"    [{UNIQ_KEY KEY00000} {a\ufffd \ufffd\ufffd} {SLUICE_EDGE edge}]"},
	} {
		run(t, c.name, mqtttest.Config{}, c.o, func(t *testing.T, s site) {
			forwardtest.SendAll(t, s, c.ms)
			m := s.server.Messages()[0]
			p := m.Properties
			if got := fmt.Sprintf("%s %t %q %s %s %x %v", m.Topic, m.Retain, m.Payload, p.ContentType, p.ResponseTopic, p.CorrelationData, p.User); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if m.Client != "sluice-edge-core" || s.notices() != "[]" {
				t.Errorf("the client id is %s, and the notices are %s", m.Client, s.notices())
			}
		})
	}
}

func TestIllegalMessagesAreRejectedUnsent(t *testing.T) {
	for want, ms := range map[string][]message.Message{
		"must not be empty": with(), "wildcards": with("to", "a/+"), "control characters": with("to", "a\x00"),
		"the limit is 65535": with("to", "a", "long", strings.Repeat("\n", 30_000)), "Maximum Packet Size": with("to", strings.Repeat("a", 100)),
	} {
		run(t, want, mqtttest.Config{Limits: packets.Properties{MaximumPacketSize: new(uint32(200))}}, Options{Topic: "{property.to}"}, func(t *testing.T, s site) {
			_, err := forwardtest.Send(t.Context(), s, forwardtest.Orders(0, ms))
			if wantError(t, err, want); forward.Rejection(err) == nil || s.Stats().WireBytes > 0 {
				t.Errorf("got %v after %d bytes", err, s.Stats().WireBytes)
			}
		})
	}
}

func TestTheWindowIsFilledAndNotExceeded(t *testing.T) {
	for _, c := range []struct {
		o    Options
		want int
	}{{Options{}, 7}, {Options{QoS: 2}, 7}, {Options{Version: "3.1.1"}, 150}, {Options{Version: "3.1.1", QoS: 2}, 1}} {
		run(t, fmt.Sprint(c.o.Version, "/", c.o.QoS), mqtttest.Config{Limits: packets.Properties{ReceiveMaximum: new(uint16(7))}}, c.o, func(t *testing.T, s site) {
			ms := forwardtest.Spooled(0, 150)
			forwardtest.SendAll(t, s, ms)
			if got := s.server.Counts().MostInFlight; got != c.want || !slices.Equal(s.payloads(), forwardtest.Bodies(ms)) {
				t.Errorf("%d were in flight, want %d; the server has %v", got, c.want, s.payloads())
			}
		})
	}
}

func TestLimitsOfTheServer(t *testing.T) {
	limits := packets.Properties{MaximumQOS: new(byte(1)), RetainAvailable: new(byte(0)), ServerKeepAlive: new(uint16(10))}
	run(t, "downgrades", mqtttest.Config{Limits: limits}, Options{QoS: 2}, func(t *testing.T, s site) {
		forwardtest.SendAll(t, s, with(mqttprops.Retain, "true"))
		if m := s.server.Messages()[0]; m.QoS != 1 || m.Retain || !strings.Contains(s.notices(), "using QoS 1") || !strings.Contains(s.notices(), "without the flag") {
			t.Errorf("got QoS %d, retain %t and the notices %s", m.QoS, m.Retain, s.notices())
		}
		time.Sleep(time.Minute)
		if err := s.probe(t.Context()); err != nil || s.server.Counts().Pings != 7 || s.server.Counts().Connections != 1 {
			t.Errorf("after an idle minute and a probe: %v, %+v", err, s.server.Counts())
		}
	})
	run(t, "QoS 0", mqtttest.Config{Limits: packets.Properties{MaximumQOS: new(byte(0))}}, Options{}, func(t *testing.T, s site) {
		wantError(t, s.probe(t.Context()), "only QoS 0")
	})
	run(t, "second server", mqtttest.Config{}, Options{URL: "mqtt://127.0.0.1:1,"}, func(t *testing.T, s site) { forwardtest.SendAll(t, s, with()) })
}

// rejects5 rejects the first connections of MQTT 5.
func rejects5(times int, response ...byte) mqtttest.Config {
	return mqtttest.Config{Reject: func(version byte, _ string) ([]byte, bool) {
		if version == 5 {
			times--
		}
		return response, version == 5 && times >= 0
	}}
}

func TestAutoFallsBackOnlyWhereMQTT5IsRejected(t *testing.T) {
	const always = 100
	for _, c := range []struct {
		name   string
		config mqtttest.Config
		want   version
		err    string
	}{
		{"return code 1", rejects5(always, 0x20, 2, 0, 1), mqtt311, ""},
		{"misread client id", rejects5(always, 0x20, 2, 0, 2), mqtt311, ""},
		{"reason code 0x84", rejects5(always, 0x20, 3, 0, 0x84, 0), mqtt311, ""},
		{"close", rejects5(always), mqtt311, ""},
		{"two cuts", rejects5(2), mqtt5, ""},
		{"unavailable", rejects5(1, 0x20, 2, 0, 3), 0, "server unavailable"},
		{"wrong password", rejects5(1, 0x20, 8, 0, 0x86, 5, 0x1f, 0, 2, 'n', '\n'), 0, "password (0x86): «n\ufffd»"},
		{"HTTP", rejects5(1, []byte("HTTP/1.1 400")...), 0, "not MQTT"},
	} {
		run(t, c.name, c.config, Options{}, func(t *testing.T, s site) {
			if err := s.probe(t.Context()); c.err != "" {
				wantError(t, err, c.err)
			} else if err != nil || s.primary().version != c.want || strings.Contains(s.notices(), "rejects MQTT 5") != (c.want == mqtt311) {
				t.Fatalf("got %v and the notices %s, want version %d", err, s.notices(), c.want)
			}
			s.server.Configure(func(c *mqtttest.Config) { c.Reject = nil })
			if time.Sleep(silentLifetime + time.Second); c.name != "close" {
				s.Reset(forward.Reconnect)
			}
			if err := s.probe(t.Context()); err != nil || s.primary().version != mqtt5 {
				t.Fatalf("MQTT 5 is not used once it works: %v", err)
			}
			s.server.Configure(func(c *mqtttest.Config) { c.Reject = rejects5(always).Reject })
			s.Reset(forward.Reconnect)
			wantError(t, s.probe(t.Context()), "without a CONNACK")
		})
	}
}

// judges applies a verdict to the message with one body.
func judges(body string, v mqtttest.Verdict) mqtttest.Config {
	return mqtttest.Config{Judge: func(m mqtttest.Message) mqtttest.Verdict {
		if bytes.HasPrefix(m.Payload, []byte(body)) {
			return v
		}
		return mqtttest.Verdict{}
	}}
}

func TestOnlyFaultsOfTheMessageArePermanent(t *testing.T) {
	const stored, rejected = "stored", "rejected"
	for v, want := range map[mqtttest.Verdict]string{
		{Code: 0x10}: stored, {Code: 0x90}: rejected, {Code: 0x95}: rejected, {Code: 0x99}: rejected,
		{Code: 0x80}: rejected, {Code: 0x83}: rejected, {Code: 0x87}: rejected, {Code: 0x97}: rejected,
		{Close: true, Code: 0x95}: rejected, {Close: true, Code: 0x82}: rejected,
		{Close: true, Code: 0x87}: rejected, {Close: true, Code: 0x97}: rejected, {Close: true, Code: 0x8E}: "clone", {Close: true}: rejected,
		{Ignore: true}: "no acknowledgement",
	} {
		for qos := 1; qos <= 2; qos++ {
			run(t, fmt.Sprint(v, qos), judges("00003", v), Options{QoS: qos}, func(t *testing.T, s site) {
				forwardtest.SendAll(t, s, forwardtest.Spooled(0, 1))
				ms := forwardtest.Spooled(1, 7)
				got, err := s.deliver(0, ms, 60)
				switch arrived := len(forwardtest.Firsts(s.payloads())); {
				case want == stored && (err != nil || got != nil || arrived != 7), want == rejected && (err != nil || !slices.Equal(got, []int64{3}) || arrived != 6):
					t.Errorf("got %v, the rejections %v and the messages %v", err, got, s.payloads())
				case want != stored && want != rejected:
					if wantError(t, err, want); got != nil || len(s.payloads()) > 2*len(ms) {
						t.Errorf("got the rejections %v and the messages %v", got, s.payloads())
					}
					if _, err := s.deliver(1, forwardtest.Spooled(10, 20), 0); err != nil {
						t.Errorf("another queue fails: %v", err)
					}
				}
			})
		}
	}
}

func TestDeniedTopicOfAMessageBlocksNoQueue(t *testing.T) {
	for _, closes := range []bool{false, true} {
		config := mqtttest.Config{Judge: func(m mqtttest.Message) (v mqtttest.Verdict) {
			if m.Topic != "open" {
				v = mqtttest.Verdict{Code: 0x87, Close: closes}
			}
			return v
		}}
		for _, o := range []Options{{}, {Topic: "{property.MQTT_TOPIC}", QoS: 2}} {
			run(t, fmt.Sprint(closes, o.Topic), config, o, func(t *testing.T, s site) {
				ms := forwardtest.Spooled(0, 121)
				for i := range ms {
					if ms[i].SetProperty(mqttprops.Topic, "open"); i == 3 || i == 60 || i == 70 {
						ms[i].SetProperty(mqttprops.Topic, "secret")
					} else if i >= 100 && i < 120 {
						ms[i].SetProperty(mqttprops.Topic, "private")
					}
				}
				rejected, err := s.deliver(0, ms, 30)
				if err != nil || len(rejected) != 23 || !slices.Equal(rejected[:4], []int64{3, 60, 70, 100}) {
					t.Errorf("rejected %v, then %v", rejected, err)
				}
				got := s.payloads()
				slices.Sort(got)
				if after := slices.Index(got, "00050"); len(forwardtest.Firsts(got)) != 98 || len(got[after:]) != 49 {
					t.Errorf("want 98 messages, and no duplicate once the topic is known; got %v", got)
				}
			})
		}
	}
}

func TestACloseRejectsAMessageOnlyIfItIsTheCause(t *testing.T) {
	fixture.Slow(t)
	ms := forwardtest.Spooled(0, 9)
	ms[4].Body = append(ms[4].Body, make([]byte, 2000)...)
	o, small := Options{Version: "3.1.1"}, mqtttest.Config{Limits: packets.Properties{MaximumPacketSize: new(uint32(1000))}}
	run(t, "size limit", small, o, func(t *testing.T, s site) {
		if got, err := s.deliver(0, ms, 20); err != nil || !slices.Equal(got, []int64{4}) || len(forwardtest.Firsts(s.payloads())) != 8 {
			t.Errorf("got %v, the rejections %v and %d messages", err, got, len(s.payloads()))
		}
	})
	run(t, "closes at every message", judges("", mqtttest.Verdict{Close: true}), o, func(t *testing.T, s site) {
		if got, err := s.deliver(0, ms, 20); got != nil || !errors.Is(err, forward.ErrUnavailable) {
			t.Errorf("got %v and the rejections %v", err, got)
		}
	})
	// The large message never gets through, and the server restarts at a fixed interval.
	for interval := 300 * time.Millisecond; interval < 4*time.Second; interval += 170 * time.Millisecond {
		run(t, fmt.Sprint("flapping/", interval), judges("00004", mqtttest.Verdict{Ignore: true}), o, func(t *testing.T, s site) {
			done := make(chan []int64, 1)
			go func() { got, _ := s.deliver(0, ms, 30); done <- got }()
			for len(done) == 0 {
				time.Sleep(interval)
				s.server.Stop()
				s.server.Restart()
			}
			if got := <-done; got != nil {
				t.Errorf("got the rejections %v", got)
			}
		})
	}
}

func TestACrashOfTheServerRejectsNoMessage(t *testing.T) {
	for lastClose := 1; lastClose <= 8; lastClose++ {
		closes := 0 // guarded by the server's lock
		config := mqtttest.Config{
			Judge: func(m mqtttest.Message) mqtttest.Verdict {
				if string(m.Payload) != "00000" {
					closes++
				}
				return mqtttest.Verdict{Close: closes > 0}
			},
			Reject: func(byte, string) ([]byte, bool) { return nil, closes == lastClose },
		}
		run(t, fmt.Sprint(lastClose), config, Options{Version: "3.1.1"}, func(t *testing.T, s site) {
			ms := forwardtest.Spooled(0, 2)
			forwardtest.SendAll(t, s, ms[:1])
			if rejected, _ := s.deliver(0, ms[1:], 10); rejected != nil && s.probe(t.Context()) != nil {
				t.Error("the close with which the server went down has rejected the message")
			}
		})
	}
}

func TestASizeLimitIsNoEvidenceAgainstSmallMessages(t *testing.T) {
	closes := 0 // guarded by the server's lock
	config := mqtttest.Config{Limits: packets.Properties{MaximumPacketSize: new(uint32(1000))}, Judge: func(m mqtttest.Message) (v mqtttest.Verdict) {
		if string(m.Payload) == "00005" && closes < 3 {
			closes, v.Close = closes+1, true
		}
		return v
	}}
	run(t, "overloaded", config, Options{Version: "3.1.1"}, func(t *testing.T, s site) {
		ms := forwardtest.Spooled(0, 8)
		ms[1].Body = make([]byte, 2000)
		if rejected, err := s.deliver(0, ms, 20); err != nil || !slices.Equal(rejected, []int64{1}) {
			t.Errorf("got %v and the rejections %v", err, rejected)
		}
	})
}

func TestQueuesGetFurtherConnections(t *testing.T) {
	further := func(client string) bool { return client != "sluice-edge-core" }
	for _, c := range []struct {
		name    string
		o       Options
		config  mqtttest.Config
		clients int
	}{
		{"default", Options{}, mqtttest.Config{}, 4},
		{"client_id", Options{ClientID: "fixed"}, mqtttest.Config{}, 1},
		{"3.1.1", Options{Version: "3.1.1", QoS: 2}, mqtttest.Config{}, 1},
		{"takeover", Options{}, mqtttest.Config{OneSession: true}, 1},
		{"rejected id", Options{}, mqtttest.Config{Reject: func(_ byte, client string) ([]byte, bool) { return []byte{0x20, 3, 0, 0x87, 0}, further(client) }}, 1},
		{"denied id", Options{}, mqtttest.Config{Judge: func(m mqtttest.Message) (v mqtttest.Verdict) {
			if further(m.Client) {
				v.Code = 0x87
			}
			return v
		}}, 1},
	} {
		c.config.Limits.ReceiveMaximum = new(uint16(5))
		run(t, c.name, c.config, c.o, func(t *testing.T, s site) {
			const queues, each = 4, 200
			var senders sync.WaitGroup
			for queue := range queues {
				senders.Go(func() {
					if _, err := s.deliver(queue, forwardtest.Spooled(queue*each, (queue+1)*each), 2); err != nil {
						t.Error(err)
					}
				})
			}
			senders.Wait()
			clients := map[string]bool{}
			for _, m := range s.server.Messages() {
				clients[m.Client] = true
			}
			got := s.payloads()
			slices.SortStableFunc(got, func(a, b string) int { return int(a[2]-'0')/2 - int(b[2]-'0')/2 }) // by queue
			if !slices.Equal(got, forwardtest.Bodies(forwardtest.Spooled(0, queues*each))) || len(s.Stats().Ranges) > 0 {
				t.Errorf("got %v with the ranges %v", got, s.Stats().Ranges)
			}
			time.Sleep(2 * maxIdle)
			if counts := s.server.Counts(); len(clients) != c.clients || counts.Open != 1 || counts.Connections > maxConnections || counts.MostInFlight > 5 {
				t.Errorf("got the clients %v and %+v", clients, counts)
			}
		})
	}
}

func FuzzResponses(f *testing.F) {
	f.Add([]byte{0x20, 8, 0, 0, 5, 0x21, 0, 20, 0x24, 1, 0x40, 8, 0, 1, 0x87, 4, 0x1f, 0, 1, '\n', 0x30, 1, 0, 0xe0, 1, 0x95})
	f.Add([]byte{0x33, 16, 0, 1, 't', 0, 7, 9, 2, 0, 0, 0, 5, 8, 0, 1, 'r', 'x', 0x90, 4, 0xff, 0xff, 0, 0x87})
	f.Add([]byte{0x20, 2, 0, 1, 0x50, 0xff, 0xff, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, data []byte) {
		for in := bufio.NewReader(bytes.NewReader(data)); ; {
			first, length, err := readHeader(in)
			if err != nil {
				return
			}
			kind := first >> 4
			if kind == packets.PUBLISH {
				checkPublish(t, in, first, length)
				continue
			}
			body, err := readBody(in, length)
			if err != nil {
				return
			}
			l, err := decodeConnack(&login{version: mqtt5}, body, 2)
			if err == nil && (l.window < 1 || l.window > maxWindow || l.maxPacket < 1 || l.keepAlive <= 0 || l.qos < 1 || l.qos > 2) {
				t.Errorf("got the limits %+v", l)
			}
			if text := fmt.Sprint(err, decodeReason(kind, body), decodeResult(mqtt5, kind, body)); len(text) > 2000 || !mqttprops.Plain(text) {
				t.Errorf("got the text %q", text)
			}
		}
	})
}

// checkPublish reads a PUBLISH, which must stay within the limit on payloads and give a message that can be stored.
func checkPublish(t *testing.T, in *bufio.Reader, first byte, length int) {
	const maxPayload = 16
	a, err := readPublish(in, mqtt5, first, length, maxPayload)
	if err != nil {
		return
	}
	m := a.message(a.topic, a.retain, strings.Clone)
	if len(m.Body) == 0 || len(m.Body) > maxPayload || !mqttprops.Plain(m.OrderingKey+m.Place) || m.Properties["SLUICE_FROM"] != "" {
		t.Errorf("got %+v", m)
	}
}
