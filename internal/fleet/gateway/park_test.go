package gateway

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// A crowdedSite has a gateway that parks every tunnel, and a broker in its process.
type crowdedSite struct {
	*site
	broker *remoting.Server
	budget *membudget.Budget
}

func newCrowdedSite(t *testing.T, tunnels int) crowdedSite {
	s := crowdedSite{site: newSite(t), budget: membudget.New(membudget.Default)}
	s.stopBroker()
	s.budget.LimitConns(tunnels)
	control, err := access.Open(t.TempDir(), access.Options{})
	must(t, err)
	s.broker, err = remoting.NewServer(remoting.ServerOptions{Listen: "127.0.0.1:0", Network: s.network, Guard: control.Guard(nil), TLS: s.serverTLS, TLSOnly: true},
		remoting.Table{protocol.SendMessageV2: {Handler: echo}, protocol.DeclareClient: control.Routes()[protocol.DeclareClient]})
	must(t, err)
	s.stopBroker = start(t, s.broker.Run)
	s.gateway, err = NewServer(Options{
		Listen: securedAddr, TLS: s.serverTLS, NameServers: []string{nameServerAddr}, Network: s.network, Logger: discard, Budget: s.budget,
		Local: func(string) LocalServer { return s.broker },
	})
	must(t, err)
	s.gateway.crowd = 0
	start(t, s.gateway.Run)
	return s
}

// crowdBroker opens so many connections that the broker suspends its idle readers.
func (s crowdedSite) crowdBroker() {
	for range 1025 {
		_, theirs := newPipe(s.gateway.responses)
		must(s.t, s.broker.Adopt(s.t.Context(), theirs, true))
	}
	synctest.Wait()
}

func goroutinesIn(function string) int {
	stacks := make([]byte, 8<<20)
	return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), function+"(")
}

func TestParkedTunnelsPassEveryFrame(t *testing.T) {
	fixture.Slow(t)
	t.Run("pipe", func(t *testing.T) {
		echoFrames(t, securedURL, func(t *testing.T) *site {
			s := newCrowdedSite(t, 10)
			s.crowdBroker()
			return s.site
		})
	})
	t.Run("socket", func(t *testing.T) {
		echoFrames(t, gatewayURL, func(t *testing.T) *site {
			s := newSite(t)
			s.gateway.mu.Lock()
			defer s.gateway.mu.Unlock()
			s.gateway.crowd = 0
			return s
		})
	})
}

// echoFrames sends frames of random sizes through one tunnel, concurrently and with pauses.
func echoFrames(t *testing.T, url string, open func(*testing.T) *site) {
	fixture.Bubble(t, func(t *testing.T) {
		s := open(t)
		client := s.client(s.edge(url))
		var callers sync.WaitGroup
		for seed := range uint64(4) {
			callers.Go(func() {
				random := rand.New(rand.NewPCG(seed, 0))
				for range 25 {
					body := make([]byte, random.IntN(2<<random.IntN(21)))
					for i := 0; i < len(body); i += 7 {
						body[i] = byte(random.Uint32())
					}
					resp, err := client.Call(t.Context(), brokerAddr, send(body))
					if err != nil || !bytes.Equal(resp.Body, body) || resp.Remark != edgeIP {
						t.Errorf("a frame of %d bytes has not returned as one from the edge: %v", len(body), err)
						return
					}
					time.Sleep(time.Duration(random.IntN(3)) * time.Second)
				}
			})
		}
		callers.Wait()
		if opened := s.gateway.Stats().Opened; opened != 1 {
			t.Errorf("%d tunnels were opened, want 1", opened)
		}
	})
}

func TestAnIdleTunnelHasOneGoroutineAndEndsWithItsServer(t *testing.T) {
	fixture.Slow(t)
	for name, end := range map[string]func(crowdedSite){
		"idle timeout": func(crowdedSite) { time.Sleep(remoting.DefaultIdleTimeout) },
		"stop":         func(s crowdedSite) { s.stopBroker() },
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := newCrowdedSite(t, 10)
				s.crowdBroker()
				client := s.client(s.edge(securedURL))
				_, err := client.Call(t.Context(), brokerAddr, send(nil))
				must(t, err)
				synctest.Wait()
				// Only the broker's connections that have sent nothing, and the edge's, have readers.
				readers := goroutinesIn("gateway.(*pipeEnd).Read")
				if tunnel, parked := goroutinesIn("gateway.(*tunnel).receiveAll")+goroutinesIn("gateway.(*tunnel).send"), goroutinesIn("(*Visitor).AwaitInput"); readers != 1025 || tunnel != 0 || parked != 1 {
					t.Errorf("the idle tunnel has %d readers at the broker, %d busy goroutines and %d parked ones", readers-1025, tunnel, parked)
				}
				end(s)
				time.Sleep(linger + time.Second)
				if tunnels, conns := s.gateway.Stats().Tunnels, s.broker.Conns(); tunnels != 0 || conns != 0 {
					t.Errorf("%d tunnels and %d connections are left", tunnels, conns)
				}
			})
		})
	}
}

func TestTheBudgetLimitsTunnelsAndLearnsOfRefusals(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newCrowdedSite(t, 1)
		edge := s.edge(securedURL)
		conn, err := edge.Dial(t.Context(), brokerAddr)
		must(t, err)
		if refusal := s.budget.LastRefusal(); refusal != nil {
			t.Errorf("at the limit, but not beyond it: %+v", refusal)
		}
		wantError(t, dial(t, edge, brokerAddr), "has its limit of 1 tunnels")
		if refusal := s.budget.LastRefusal(); refusal == nil || refusal.Limit != 1 {
			t.Errorf("beyond the limit: %+v", refusal)
		}
		must(t, conn.Close())
	})
}

func TestAPipeBuffersResponsesWithinTheSharedBound(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		shared := semaphore.NewWeighted(8)
		gateway, server := newPipe(shared)
		must(t, server.SetWriteDeadline(time.Now()))
		_, err := server.Write([]byte("buffered"))
		must(t, err)
		go func() {
			_, _ = server.Write([]byte(", waits"))
			_ = server.Close()
		}()
		time.Sleep(time.Hour)
		must(t, gateway.SetWriteDeadline(time.Now().Add(time.Second)))
		_, err = gateway.Write([]byte("a request is never buffered"))
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a write without a reader: %v", err)
		}
		got, err := io.ReadAll(gateway)
		if string(got) != "buffered, waits" || err != nil {
			t.Errorf("got %q and %v", got, err)
		}

		gateway, server = newPipe(shared)
		_, err = server.Write([]byte("unread"))
		must(t, errors.Join(err, gateway.Close(), gateway.Close()))
		if !shared.TryAcquire(8) {
			t.Error("a closed pipe keeps shared bytes")
		}
	})
}
