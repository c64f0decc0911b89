package remoting

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

func TestEveryOneWayRequestIsHandledOrReportedAtAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen atomic.Int64 // bytes of bodies
		s, err := NewServer(ServerOptions{
			Listen: "127.0.0.1:0", Network: memnet.New(),
			OnRejected: func(req *protocol.Command, _ protocol.ResponseCode) { seen.Add(int64(len(req.Body))) },
		}, Table{codeEcho: {Inline: true, Handler: func(_ context.Context, _ *Conn, req *protocol.Command) (*protocol.Command, error) {
			seen.Add(int64(len(req.Body)))
			time.Sleep(time.Second)
			return nil, nil
		}}})
		if err != nil {
			t.Fatal(err)
		}
		stop := runUntilEnd(t, s.Run)
		c := startClient(t, ClientOptions{Network: s.o.Network})
		var sent int64
		for i := range 500 {
			size := 100
			if i == 250 {
				size = 2 * readMax
			}
			if err := c.OneWay(t.Context(), s.Addr().String(), protocol.NewRequest(codeEcho, nil, bytes.Repeat([]byte{'x'}, size))); err != nil {
				t.Fatal(err)
			}
			sent += int64(size)
		}
		synctest.Wait()
		if stop(); seen.Load() != sent || s.ep.budget.Used() != 0 {
			t.Errorf("%d of %d bytes were handled or reported, and %d are still leased", seen.Load(), sent, s.ep.budget.Used())
		}
	})
}
