package access

import (
	"context"
	"encoding/json"
	"maps"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// A probingMaster serves one enrolled edge, whose connections belong to the run "first".
type probingMaster struct {
	*registrar
	network *memnet.Network
	address string
	stop    context.CancelFunc
	first   enroll.Identity
	second  enroll.Identity // another run of the same enrollment
}

func newProbingMaster(t *testing.T) *probingMaster {
	m := &probingMaster{registrar: newRegistrar(t, t.TempDir()), network: memnet.New(), address: "127.0.0.1:10911"}
	m.first = m.join("a", "key", "token", enroll.Request{Uses: 2, Named: true}, "")
	m.second = m.first
	m.first.Run, m.second.Run = "first", "second"
	routes := m.control.EnrollmentRoutes()
	maps.Copy(routes, m.control.AdmissionRoutes(nil))
	routes[protocol.DeclareClient] = remoting.Route{Handler: func(_ context.Context, conn *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
		return handler.Success(), m.control.connectEdge(conn, &m.first)
	}}
	server, err := remoting.NewServer(remoting.ServerOptions{Listen: m.address, Network: m.network}, routes)
	fixture.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	m.stop = stop
	go func() { _ = server.Run(ctx) }()
	return m
}

// call sends a request on a new connection, which stays open and serves routes.
func (m *probingMaster) call(code protocol.RequestCode, request any, routes remoting.Table) *protocol.Command {
	c := remoting.NewClient(remoting.ClientOptions{Network: m.network, Table: routes})
	go func() { _ = c.Run(m.t.Context()) }()
	body, err := json.Marshal(request)
	fixture.Must(m.t, err)
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	resp, err := c.Call(ctx, m.address, protocol.NewRequest(code, nil, body))
	fixture.Must(m.t, err)
	return resp
}

// connect adds a connection of the first run.
func (m *probingMaster) connect(responds bool) {
	probed := func(ctx context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
		if !responds {
			<-ctx.Done()
		}
		return handler.Success(), nil
	}
	fixture.Must(m.t, m.call(protocol.DeclareClient, nil, remoting.Table{protocol.AnnounceEdge: {Handler: probed}}).Err())
}

// A gateway that was frozen still opens the tunnels that a host has asked for before it lost power.
func TestConnectionThatArrivesDuringAProbeMustRespondToo(t *testing.T) {
	for responds, want := range map[bool]string{false: "", true: "first"} {
		fixture.Bubble(t, func(t *testing.T) {
			m := newProbingMaster(t)
			m.connect(false)
			time.AfterFunc(time.Second, func() { m.connect(responds) })
			resp := m.call(protocol.EnrollEdge, enroll.Request{Identity: m.second, Claim: enroll.Probe}, nil)
			if resp.Err() != nil || string(resp.Body) != want {
				t.Errorf("the holder is %q (%v), want %q", resp.Body, resp.Err(), want)
			}
		})
	}
}

func TestInterruptedProbeGivesNoVerdict(t *testing.T) {
	requests := map[string]func(*probingMaster) (protocol.RequestCode, any){
		"claim": func(m *probingMaster) (protocol.RequestCode, any) {
			return protocol.EnrollEdge, enroll.Request{Identity: m.second, Claim: enroll.Probe}
		},
		"new key": func(m *probingMaster) (protocol.RequestCode, any) {
			id := m.second
			id.Key, id.Generation = "next", id.Generation+1
			return protocol.EnrollEdge, enroll.Request{Identity: id, Replaces: m.first.Key, Check: true}
		},
		"check-in": func(m *probingMaster) (protocol.RequestCode, any) {
			id := m.join("a", "other", "token", enroll.Request{Uses: 2, Named: true}, "")
			return protocol.EnrollEdge, enroll.Request{Identity: id, CheckIn: &enroll.CheckIn{Mark: "host", Empty: true}}
		},
		"admission": func(*probingMaster) (protocol.RequestCode, any) {
			return protocol.AdmitEdge, enroll.AdmissionRequest{Edge: "a"}
		},
	}
	for name, build := range requests {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				m := newProbingMaster(t)
				m.connect(false)
				code, request := build(m)
				time.AfterFunc(time.Second, m.stop)
				resp := m.call(code, request, nil)
				if resp.Err() == nil || enroll.ParseRefusal(resp.Remark) != nil {
					t.Errorf("the stopping master responds %q (%v), want a failure that is no refusal", resp.Body, resp.Err())
				}
			})
		})
	}
}
