package prelogin

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"
)

func TestTLSFaultsDifferFromLostConnections(t *testing.T) {
	for _, c := range []struct {
		name string
		peer func(net.Conn)
		want bool
	}{
		{"plain text", func(c net.Conn) { _, _ = io.WriteString(c, "GET / HTTP/1.1\r\n\r\n") }, true},
		{"alert", func(c net.Conn) { _, _ = io.WriteString(c, "\x15\x03\x03\x00\x02\x02\x30") }, true},
		{"old version", func(c net.Conn) {
			_ = tls.Client(c, &tls.Config{ServerName: "core", MaxVersion: tls.VersionTLS12}).Handshake()
		}, true},
		{"closed", func(net.Conn) {}, false},
		{"closed inside a record", func(c net.Conn) { _, _ = io.WriteString(c, "\x16\x03\x01\x00\x40a") }, false},
	} {
		client, server := net.Pipe()
		var peer sync.WaitGroup
		peer.Go(func() {
			c.peer(client)
			_ = client.Close()
		})
		err := tls.Server(server, &tls.Config{MinVersion: tls.VersionTLS13}).Handshake()
		_ = server.Close()
		peer.Wait()
		if err == nil || IsTLSFault(err) != c.want {
			t.Errorf("%s: got %v, want a fault of TLS: %t", c.name, err, c.want)
		}
	}
}
