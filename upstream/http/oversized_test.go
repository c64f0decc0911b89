package http

import (
	"bytes"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

func TestCompressedRequestPassesAnotherSidecar(t *testing.T) {
	original := bytes.Repeat([]byte("t v=1\n"), 1000)
	packed, err := message.Compress(message.CompressionZlib, original)
	fixture.Must(t, err)
	for encoding, onTheWay := range map[string]string{"": "gzip", "snappy": "snappy, gzip"} {
		properties := message.AppendProperty(nil, httpprops.RelayRequest, "POST /write")
		properties = message.AppendProperty(properties, httpprops.RelayCompression, httpprops.InZlib)
		properties = message.AppendProperty(properties, httpprops.ContentEncoding, encoding)
		m := &message.Message{Body: original, Properties: properties}
		keepCompressed(m, &message.Message{Body: packed, Properties: properties, SysFlag: message.Compressed | message.CompressionZlib})
		if len(m.Body) != len(packed)+httpprops.GzipGrowth || property(m, httpprops.ContentEncoding) != onTheWay {
			t.Errorf("the sidecar gets %d bytes with %q", len(m.Body), m.Properties)
		}
		c := &call{url: &url.URL{}, header: http.Header{}, body: m.Body}
		fixture.Must(t, new(client).restore(c, m))
		if !bytes.Equal(c.body, original) || c.header.Get("Content-Encoding") != encoding {
			t.Errorf("the server gets %d bytes with %v", len(c.body), c.header)
		}
	}
}

func TestServerGetsTimeForThePlainSize(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newServer(t, func(http.ResponseWriter, received) { time.Sleep(15 * time.Second) })
		ms := forwardtest.Spooled(0, 1)
		ms[0].Body = httpapi.Encode("gzip", make([]byte, 5<<20))
		ms[0].Properties = message.AppendProperty(ms[0].Properties, httpprops.ContentEncoding, "gzip")
		_, err := forwardtest.Send(t.Context(), s.driver(Options{URL: "/hook"}), forwardtest.Orders(1, ms))
		fixture.Must(t, err)
	})
}
