package wsstream

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/gorilla/websocket"
)

func TestACutHandshakeNamesOnlyItsCause(t *testing.T) {
	client, server := net.Pipe()
	read := make(chan error)
	go func() {
		_, err := http.ReadRequest(bufio.NewReader(server))
		read <- errors.Join(err, server.Close())
	}()
	dialer := websocket.Dialer{TLSClientConfig: &tls.Config{NextProtos: []string{"sluice-edge"}, MinVersion: tls.VersionTLS13}}
	_, _, err := Upgrade(client, dialer, "ws://core.example") //nolint:bodyclose // there is no response
	if !errors.Is(err, io.ErrUnexpectedEOF) || err.Error() != io.ErrUnexpectedEOF.Error() {
		t.Errorf("the error is %q, want %q", err, io.ErrUnexpectedEOF)
	}
	if err := <-read; err != nil {
		t.Error(err)
	}
}
