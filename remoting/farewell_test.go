package remoting

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

func TestFarewellSendsOnOnlyThoseWhoUnderstand(t *testing.T) {
	synctest.Test(t, testFarewellSendsOnOnlyThoseWhoUnderstand)
}

func testFarewellSendsOnOnlyThoseWhoUnderstand(t *testing.T) {
	s := start(t, ServerOptions{Network: memnet.New()}, Table{codeEcho: {Handler: echo}})
	s.ep.leaving.Store(true)
	c := startClient(t, ClientOptions{Network: s.o.Network})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for version, want := range map[int32]protocol.ResponseCode{goAwayVersion: protocol.Success, protocol.CurrentVersion: protocol.GoAway} {
		resp, err := c.Call(ctx, s.Addr().String(), &protocol.Command{Code: int32(codeEcho), Version: version})
		if err != nil || resp.ResponseCode() != want {
			t.Errorf("version %d: %v (%v), want %s", version, resp, err, want)
		}
	}
}

// A send whose answer is lost would be repeated, and stored twice.
func TestGoAwayCostsNoOtherCallItsAnswer(t *testing.T) {
	synctest.Test(t, testGoAwayCostsNoOtherCallItsAnswer)
}

func testGoAwayCostsNoOtherCallItsAnswer(t *testing.T) {
	release := make(chan struct{})
	s := start(t, ServerOptions{Network: memnet.New()}, Table{
		codeEcho: {Handler: func(ctx context.Context, c *Conn, req *protocol.Command) (*protocol.Command, error) {
			<-release
			return echo(ctx, c, req)
		}},
		codeOther: {Handler: func(context.Context, *Conn, *protocol.Command) (*protocol.Command, error) {
			return nil, protocol.Errorf(protocol.GoAway, remarkGoAway)
		}},
	})
	c, slow := startClient(t, ClientOptions{Network: s.o.Network}), make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c.CallAsync(ctx, s.Addr().String(), protocol.NewRequest(codeEcho, nil, nil), func(_ *protocol.Command, err error) { slow <- err })
	_, err := c.Call(ctx, s.Addr().String(), protocol.NewRequest(codeOther, nil, nil))
	close(release)
	if err := errors.Join(err, <-slow); err != nil {
		t.Error(err)
	}
}
