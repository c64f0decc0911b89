package sidecar

import (
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/streams"
)

// rejections returns the count of all inputs, and the causes of the problems about producers.
func (i *instance) rejections() (count int64, causes []string) {
	r := i.sidecar.Status()
	for _, d := range r.Doors {
		count += d.Rejected
	}
	for _, p := range r.Health {
		if p.Code == "producer-rejected" {
			causes = append(causes, p.Cause)
		}
	}
	return count, causes
}

// writeTo sends bytes over a new connection, and reads for a second.
func writeTo(t *testing.T, address, data string) {
	conn, err := network.Dial(t.Context(), address)
	fixture.Must(t, err)
	fixture.Must(t, conn.SetDeadline(time.Now().Add(time.Second)))
	_, _ = io.WriteString(conn, data) // the input may close first
	_, _ = io.Copy(io.Discard, conn)
	_ = conn.Close()
}

func TestProducerThatIsAlwaysRejectedIsReported(t *testing.T) {
	fixture.Slow(t)
	type action = func(*testing.T, *instance)
	const path, foreign = "/v1/topics/logs/messages", "\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00\r\n\r\n"
	post := func(path, mediaType, body string, headers ...string) action {
		return func(_ *testing.T, s *instance) { s.post(path, mediaType, body, headers...) }
	}
	publish := func(topic string, size int) action {
		return func(t *testing.T, s *instance) {
			var b bytes.Buffer
			_, _ = (&packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "pump", CleanStart: true}).WriteTo(&b)
			_, _ = (&packets.Publish{Topic: topic, QoS: 1, PacketID: 1, Payload: make([]byte, size)}).WriteTo(&b)
			writeTo(t, s.sidecar.MQTTAddr().String(), b.String())
		}
	}
	send := func(topic string, size int) action {
		return func(t *testing.T, s *instance) {
			h := &protocol.SendMessageRequestV2{ProducerGroup: []byte("till"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1}
			writeTo(t, s.sidecar.RocketMQAddr().String(), string(protocol.NewRequest(protocol.SendMessageV2, h, make([]byte, size)).AppendTo(nil)))
		}
	}
	lookUp := func(t *testing.T, s *instance) {
		req := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "logs"}, nil)
		writeTo(t, s.sidecar.RocketMQAddr().String(), string(req.AppendTo(nil)))
	}
	withUsers := func(s *setup) {
		door := ingest.DoorSettings{Users: map[string]ingest.User{"u": {Password: "p"}}}
		s.Ingest = ingest.Settings{"http": door, "mqtt": door, rocketName: door}
	}
	toHTTP := func(t *testing.T, s *instance) { writeTo(t, s.sidecar.HTTPAddr(), foreign) }
	toRocketMQ := func(t *testing.T, s *instance) { writeTo(t, s.sidecar.RocketMQAddr().String(), foreign) }
	good := post(path, "", "x")
	for name, tt := range map[string]struct {
		change         func(*setup)
		bad, corrected action
		want           string
	}{
		"HTTP path":       {nil, post("/in/SECRET0123456789abcdef0123/w&k=SECRET?t=SECRET", "", "x"), good, `"/in/.../w..."`},
		"HTTP method":     {nil, func(_ *testing.T, s *instance) { s.get(path) }, good, "nothing serves GET"},
		"HTTP type":       {nil, post(path+"?split=json", "application/msgpack", "x"), good, `"logs", 5 times so far: cannot split "application/msgpack"`},
		"HTTP encoding":   {nil, post(path+"?split=json", "", "x", "Content-Encoding", "br"), good, `"br"`},
		"HTTP parameter":  {nil, post(path+"?Key=SECRET", "", "x"), good, `parameter "Key"`},
		"HTTP value":      {nil, post(path+"?split=json?token=SECRET", "", "x"), good, "want lines or json"},
		"HTTP body":       {nil, post(path, "application/x-ndjson", "SECRET"), good, "line 1"},
		"HTTP topic":      {nil, post("/v1/topics/a%1Bb/messages", "", "x"), good, `a\x1bb`},
		"HTTP password":   {withUsers, post(path, "", "x", "Authorization", basicAuth("SECRET", "SECRET")), post(path, "", "x", "Authorization", basicAuth("u", "p")), "needs a login"},
		"HTTP relay":      {withUsers, post("/v1/topics/logs/relay/SECRET?u=u&p=SECRET", "", "x"), post("/v1/topics/logs/relay/write?u=u&p=p", "", "x"), `"logs"`},
		"HTTP protocol":   {nil, toHTTP, good, "another protocol"},
		"MQTT topic":      {nil, publish("plnt/1", 1), publish("plant/1", 1), `"pump" at 127.0.0.1 that sends to "plnt/1"`},
		"MQTT size":       {func(s *setup) { s.MQTT.MaxPacket = 1024 }, publish("plant/1", 2000), publish("plant/1", 1), "max_packet"},
		"MQTT password":   {withUsers, publish("plant/1", 1), nil, "needs a login"},
		"MQTT protocol":   {nil, func(t *testing.T, s *instance) { writeTo(t, s.sidecar.MQTTAddr().String(), foreign) }, publish("plant/1", 1), "uses TLS"},
		"RocketMQ topic":  {nil, send("a b", 1), send("logs", 1), `"till" at 127.0.0.1 that sends to "a b"`},
		"RocketMQ size":   {nil, send("logs", 300<<10), send("logs", 1), "rocketmq"},
		"RocketMQ stream": {func(s *setup) { s.Streams.Policies[0].MaxBytes = 64 << 10 }, send("plant", 100<<10), nil, "stream plant"},
		"RocketMQ denied": {withUsers, send("logs", 1), nil, "needs a login"},
		"RocketMQ lookup": {withUsers, lookUp, nil, `"logs"`},
		"RocketMQ frame":  {nil, toRocketMQ, send("logs", 1), "rocketmq"},
		"RocketMQ TLS":    {func(s *setup) { s.RocketMQ.TLS = &tls.Config{} }, toRocketMQ, nil, "tls: "},
		"RocketMQ plain":  {func(s *setup) { s.RocketMQ.TLS, s.RocketMQ.TLSOnly = &tls.Config{}, true }, send("logs", 1), nil, "TLS"},
		"syslog": {
			func(s *setup) { s.Syslog.Topic, s.Syslog.Streams = "logs", []string{"127.0.0.1:5514"} },
			func(t *testing.T, _ *instance) { writeTo(t, "127.0.0.1:5514", foreign) },
			func(t *testing.T, _ *instance) { writeTo(t, "127.0.0.1:5514", "<13>up\n") }, "want syslog",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := withMQTT(t, newScript(nil), streams.Policy{}, tt.change)
				for range 5 {
					tt.bad(t, s)
					time.Sleep(2 * time.Second)
				}
				count, causes := s.rejections()
				t.Log(causes)
				if count != 5 || len(causes) != 1 || !strings.Contains(causes[0], tt.want) || strings.Contains(causes[0], "SECRET") {
					t.Fatalf("%d rejections; want 5, and one problem with %s", count, tt.want)
				}
				fixture.Must(t, s.sidecar.Ready(), s.sidecar.Status().Health.Failure())
				if tt.corrected == nil {
					return
				}
				tt.corrected(t, s)
				time.Sleep(time.Second)
				if count, causes = s.rejections(); count != 5 || causes != nil {
					t.Errorf("after the correction: %d rejections, and %q", count, causes)
				}
			})
		})
	}
}

func TestBrowsersProbesAndRateLimitsAreNotRejections(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := withMQTT(t, newScript(nil), streams.Policy{}, nil)
		s.reloadDoors(ingest.DoorSettings{Limits: ingest.Limits{Door: ingest.Rate{Bytes: 1}}})
		s.must("logs", strings.Repeat("x", 100))
		if status, text := s.post("/v1/topics/logs/messages", "", "x"); status != http.StatusTooManyRequests {
			t.Fatal(status, text)
		}
		for _, path := range []string{"/", "/favicon.ico", "/health"} {
			s.get(path)
		}
		for _, address := range []string{s.sidecar.HTTPAddr(), s.sidecar.MQTTAddr().String(), s.sidecar.RocketMQAddr().String()} {
			writeTo(t, address, "")
		}
		time.Sleep(time.Second)
		if count, _ := s.rejections(); count != 0 {
			t.Errorf("%d rejections", count)
		}
	})
}
