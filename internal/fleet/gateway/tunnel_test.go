package gateway

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestFramesOfAllSizesPassUnchanged(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		c := s.client(s.edge(gatewayURL))
		var calls sync.WaitGroup
		for i, size := range []int{0, 1, readBuffer, smallHeader, copyBuffer - 1, copyBuffer, edgeWriteBuffer + 1, 3 << 20} {
			for _, coding := range []protocol.Coding{protocol.JSON, protocol.Binary} {
				req := send(make([]byte, size))
				_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(req.Body)
				req.Coding = coding
				req.AddField("i", "k\x01"+strings.Repeat("v", min(size, 40<<10)))
				calls.Go(func() {
					resp, err := c.Call(t.Context(), brokerAddr, req)
					if err != nil || !bytes.Equal(resp.Body, req.Body) || !reflect.DeepEqual(resp.Fields, req.Fields) || resp.Remark != edgeIP {
						t.Errorf("a request with %d bytes has changed, or its sender's address has: %v", size, err)
					}
				})
			}
		}
		calls.Wait()
	})
}

func TestRequestsOfServersAndOperatorsAreDenied(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		c := s.client(s.edge(gatewayURL))
		for code, want := range map[protocol.RequestCode]protocol.ResponseCode{
			protocol.UpdateBrokerConfig: protocol.NoPermission, protocol.RegisterBroker: protocol.NoPermission,
			protocol.DeclareClient: protocol.NoPermission, protocol.AuthCreateUser: protocol.NoPermission, 7999: protocol.RequestCodeNotSupported,
		} {
			req := protocol.NewRequest(code, nil, send(nil).AppendTo(make([]byte, 100<<10)))
			must(t, c.OneWay(t.Context(), brokerAddr, req))
			resp, err := c.Call(t.Context(), brokerAddr, req)
			must(t, err)
			if wantError(t, resp.Err(), "the gateway passes on only"); resp.ResponseCode() != want {
				t.Errorf("%v: got %v, want %v", code, resp.ResponseCode(), want)
			}
		}
		resp, err := c.Call(t.Context(), brokerAddr, send(nil))
		must(t, errors.Join(err, resp.Err()))
		if stats := s.gateway.Stats(); stats.Opened != 1 || stats.DeniedRequests != 10 {
			t.Errorf("got %+v, want one tunnel and ten denied requests", stats)
		}
	})
}

func TestAClientOnTheGatewaysHostIsNotLocal(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.startGateway("127.0.0.1:80", nil)
		urls, err := ParseURLs("ws://localhost")
		must(t, err)
		c := s.client(NewNetwork(s.network, urls, nil))
		resp, err := c.Call(t.Context(), brokerAddr, send(nil))
		if must(t, err); resp.Remark != "0.0.0.0" {
			t.Errorf("the broker sees the address %s", resp.Remark)
		}
		resp, err = c.Call(t.Context(), "localhost:80", protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil))
		must(t, err)
		wantError(t, resp.Err(), "requests from other hosts must be signed")
	})
}

func TestAnIdleTunnelCostsNothingAndSurvivesReadDeadlines(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		conn, err := s.edge(gatewayURL).Dial(t.Context(), brokerAddr)
		must(t, err)
		defer func() { must(t, conn.Close()) }()
		synctest.Wait()
		before := s.edgeBytes.Load()
		must(t, conn.SetReadDeadline(time.Now().Add(24*time.Hour)))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("got %v, want a timeout", err)
		}
		if used := s.edgeBytes.Load() - before; used != 0 {
			t.Errorf("an idle day took %d bytes", used)
		}
		must(t, conn.SetDeadline(time.Time{}))
		_, err = conn.Write(send([]byte("last words")).AppendTo(nil))
		must(t, err)
		synctest.Wait()
		s.stopBroker()
		if all, err := io.ReadAll(conn); err != nil || !bytes.HasSuffix(all, []byte("last words")) {
			t.Errorf("read %q and %v, want the response and then the end", all, err)
		}
		time.Sleep(2 * linger)
		if open := s.gateway.Stats().Tunnels; open != 0 {
			t.Errorf("%d tunnels outlive their broker", open)
		}
	})
}

func TestAWriteToAStalledTunnelEndsAtItsDeadline(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		hung, err := s.network.Listen("127.0.0.1:1")
		must(t, err)
		defer func() { must(t, hung.Close()) }()
		s.register(hung.Addr().String())
		conn, err := s.edge(gatewayURL).Dial(t.Context(), hung.Addr().String())
		must(t, err)
		defer func() { must(t, conn.Close()) }()
		must(t, conn.SetWriteDeadline(time.Now().Add(time.Second)))
		_, err = conn.Write(send(make([]byte, 4<<20)).AppendTo(nil))
		if timeout, ok := errors.AsType[net.Error](err); !ok || !timeout.Timeout() {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestAMalformedOrUnfinishedHeaderClosesTheTunnel(t *testing.T) {
	frame := func(length, header uint32, rest string) []byte {
		return append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, length), header), rest...)
	}
	for name, input := range map[string][]byte{
		"HTTP": []byte("GET / HTTP/1.1\r\n\r\n"), "header beyond the frame": frame(8, 100, ""), "huge header": frame(1<<20, maxHeader+1, ""),
		"no JSON": frame(6, 2, "]["), "unfinished large header": frame(1<<20, maxHeader, "{"),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := newSite(t)
				conn, err := s.edge(gatewayURL).Dial(t.Context(), brokerAddr)
				must(t, err)
				defer func() { must(t, conn.Close()) }()
				must(t, conn.SetDeadline(time.Now().Add(largeHeaderTimeout+time.Second)))
				_, err = conn.Write(input)
				must(t, err)
				if all, err := io.ReadAll(conn); err != nil || len(all) > 0 {
					t.Errorf("read %q and %v, want the end", all, err)
				}
				if synctest.Wait(); !s.gateway.headerMemory.TryAcquire(sharedHeaders) {
					t.Error("the header's memory was not released")
				}
			})
		})
	}
}

// FuzzReceiveFrame checks that only requests of clients, and responses, reach a server.
func FuzzReceiveFrame(f *testing.F) {
	f.Add(send([]byte("body")).AppendTo(nil))
	f.Add((&protocol.Command{Code: int32(protocol.RegisterBroker), Coding: protocol.Binary, Flag: protocol.FlagOneWay}).AppendTo(nil))
	f.Add([]byte("\x00\x00\x00\x23\x00\x00\x00\x1f" + `{"code":103,"code":10,"flag":2}`))
	f.Fuzz(func(t *testing.T, input []byte) {
		var passed bytes.Buffer
		in, out := bufio.NewReader(bytes.NewReader(input)), bufio.NewWriter(&passed)
		tunnel := &tunnel{gateway: &Server{headerMemory: semaphore.NewWeighted(sharedHeaders)}, toEdge: io.Discard}
		if _, err := in.Peek(frameStart); err != nil || tunnel.receiveFrame(t.Context(), in, out) != nil {
			return
		}
		if must(t, out.Flush()); passed.Len() == 0 {
			return
		}
		var cmd protocol.Command
		must(t, cmd.Decode(passed.Bytes()[4:]))
		if int(binary.BigEndian.Uint32(passed.Bytes())) != passed.Len()-4 || !cmd.IsResponse() && !mayPass(cmd.RequestCode()) {
			t.Errorf("%q has passed as %q", input, passed.Bytes())
		}
	})
}

// A socketConn has a socket, which the stall meter asks for unacknowledged bytes.
type socketConn struct {
	net.Conn
	raw syscall.RawConn
}

func (c socketConn) SyscallConn() (syscall.RawConn, error) { return c.raw, nil }

func TestATunnelExposesItsSocketAndBuffersNoWrite(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		edge, raw := s.edge(gatewayURL), new(struct{ syscall.RawConn })
		socket, err := edge.Network.Dial(t.Context(), edge.gateways[0].Address)
		must(t, err)
		ws, err := edge.gateways[0].upgrade(socket, url.Values{targetParameter: {brokerAddr}})
		must(t, err)
		conn := newEdgeConn(ws, socketConn{socket, raw})
		defer func() { must(t, conn.Close()) }()
		if got, err := conn.SyscallConn(); err != nil || got != raw {
			t.Errorf("got the socket %v and the error %v", got, err)
		}
		const size = 512 << 10
		before := s.edgeBytes.Load()
		_, err = conn.Write(send(make([]byte, 2*size)).AppendTo(nil)[:size])
		if written := s.edgeBytes.Load() - before; err != nil || written < size || written > size+size/100 {
			t.Errorf("a write of %d bytes gave the socket %d, and the error %v", size, written, err)
		}
	})
}
