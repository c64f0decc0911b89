package memnet

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const serverAddress = "127.0.0.2:7000"

var clientIP, serverIP = netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2")

// A pair is two connected hosts.
type pair struct {
	*Site
	clientHost, serverHost *Host
	client, server         net.Conn
}

func withPair(t *testing.T, test func(*testing.T, *pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{Site: NewSite(time.Millisecond)}
		p.clientHost, p.serverHost = p.Boot(clientIP), p.Boot(serverIP)
		l, err := p.serverHost.Listen(serverAddress)
		wantError(t, err, nil)
		p.client, err = p.clientHost.Dial(t.Context(), serverAddress)
		wantError(t, err, nil)
		p.server, err = l.Accept()
		wantError(t, err, nil)
		test(t, p)
	})
}

func (p *pair) dial() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := p.clientHost.Dial(ctx, serverAddress)
	return err
}

func send(t *testing.T, c net.Conn) {
	t.Helper()
	_, err := c.Write([]byte{1})
	wantError(t, err, nil)
}

// receive waits a minute for one byte.
func receive(c net.Conn) error {
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestBlockHoldsBackOneDirection(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		heal := p.Block(serverIP, clientIP)
		send(t, p.client)
		send(t, p.server)
		wantError(t, receive(p.server), nil)
		wantError(t, receive(p.client), os.ErrDeadlineExceeded)
		wantError(t, p.dial(), context.DeadlineExceeded)
		heal()
		wantError(t, receive(p.client), nil)
		wantError(t, p.dial(), nil)
	})
}

func TestDelayAddsToTheLatency(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		start := time.Now()
		p.Delay(clientIP, serverIP, time.Second)
		send(t, p.client)
		wantError(t, receive(p.server), nil)
		if took := time.Since(start); took != time.Second+time.Millisecond {
			t.Errorf("the byte took %s", took)
		}
	})
}

func TestResetLosesDataInFlight(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		send(t, p.server)
		p.Reset(clientIP, serverIP)
		wantError(t, receive(p.client), io.EOF)
		wantError(t, receive(p.server), io.EOF)
	})
}

func TestKillClosesConnections(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		send(t, p.server)
		p.serverHost.Kill()
		wantError(t, receive(p.server), net.ErrClosed)
		wantError(t, receive(p.client), nil)
		wantError(t, receive(p.client), io.EOF)
		wantError(t, p.dial(), syscall.ECONNREFUSED)
	})
}

func TestPowerOffIsSilentUntilTheNextBoot(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		send(t, p.server)
		p.serverHost.PowerOff()
		wantError(t, p.server.Close(), nil)
		send(t, p.client)
		wantError(t, receive(p.client), os.ErrDeadlineExceeded)
		wantError(t, p.dial(), context.DeadlineExceeded)
		p.Boot(serverIP)
		wantError(t, receive(p.client), io.EOF)
	})
}

func TestPausedHostOnlyAcceptsConnections(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		resume := p.serverHost.Pause()
		send(t, p.client)
		send(t, p.server)
		wantError(t, p.dial(), nil)
		wantError(t, receive(p.client), os.ErrDeadlineExceeded)
		wantError(t, receive(p.server), os.ErrDeadlineExceeded)
		resume()
		wantError(t, receive(p.client), nil)
		wantError(t, receive(p.server), nil)
	})
}
