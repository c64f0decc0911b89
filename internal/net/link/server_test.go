package link

import (
	"slices"
	"strings"
	"testing"
)

func TestParseServers(t *testing.T) {
	for _, c := range []struct {
		protocol Protocol
		list     string
		want     []Server
		err      string
	}{
		{Kafka, "a:1, kafka://b/,[::1]", []Server{{Address: "a:1"}, {Address: "b:9092"}, {Address: "[::1]:9092"}}, ""},
		{Kafka, "SASL_SSL://a.example.com:9092", []Server{{Address: "a.example.com:9092", TLS: true}}, ""},
		{MQTT, "wss://a/mqtt?x=1", []Server{{Address: "a:443", TLS: true, WebSocket: true, Path: "/mqtt?x=1"}}, ""},
		{Kafka, "kafka://user:secret@a", nil, "set user and password"},
		{Kafka, "tls://a,b", nil, "either all"},
		{Kafka, "http://a", nil, "the schemes are kafka, "},
		{Kafka, "a:9092/topic", nil, "nothing may follow"},
		{Kafka, "a:70000", nil, "a port is"},
		{Kafka, "::1", nil, "want a host"},
		{Kafka, "a,", nil, "want a host"},
		{MQTT, "a:1883", nil, "such as mqtt://"},
	} {
		got, err := c.protocol.ParseServers(c.list)
		if !slices.Equal(got, c.want) || (err == nil) != (c.err == "") || err != nil && (!strings.Contains(err.Error(), c.err) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%q: got %v, %v; want %v, %q", c.list, got, err, c.want, c.err)
		}
	}
}

func FuzzParseServers(f *testing.F) {
	f.Add("tls://a:1,tls://[::1]")
	f.Fuzz(func(t *testing.T, list string) {
		servers, _ := Kafka.ParseServers(list)
		for _, s := range servers {
			if s.Host() == "" {
				t.Errorf("%q has the server %+v", list, s)
			}
		}
	})
}
