package node_test

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestRoleChangeInterruptsAStalledControlCall(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		p := newPair(t, network, "sidecar").start()
		listener, err := network.Listen("127.0.0.1:0")
		fixture.Must(t, err)
		server := &http.Server{Handler: p.master.ControlHandler()}
		go func() { _ = server.Serve(listener) }()
		defer func() { _ = server.Close() }()
		conn, err := network.Dial(t.Context(), listener.Addr().String())
		fixture.Must(t, err)
		_, err = io.WriteString(conn, "POST /v1/dlq/list HTTP/1.0\r\nContent-Length: 2\r\n\r\n{")
		fixture.Must(t, err)
		var ended atomic.Bool
		go func() {
			_, _ = io.Copy(io.Discard, conn)
			ended.Store(true)
		}()
		synctest.Wait()
		if ended.Load() {
			t.Fatal("the call does not wait for its body")
		}

		p.switchRoles(handOver)
		synctest.Wait()
		if !ended.Load() {
			t.Error("the call has outlived its sidecar")
		}
		p.slave.expectControl("POST", "/v1/dlq/list", http.StatusServiceUnavailable, "is a slave")
	})
}
