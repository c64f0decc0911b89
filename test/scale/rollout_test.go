//go:build system

package scale

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/upstream"
)

const (
	adminPassword = "admin-password"
	securedAccess = "{authentication: true, authorization: true, admin: {user: admin, password: " + adminPassword + "}}"
	fleetOverlay  = "sidecar: {upstreams: {core: {daily_budget: 50MiB}}}"
)

var adminSigner = signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: adminPassword})

// TestFleetGetsRollout runs 'sluice edge apply' for FLEET_EDGES enrolled edges. The default is small; make bench-fleet
// runs it with 5,000 edges.
func TestFleetGetsRollout(t *testing.T) {
	if testing.Short() {
		t.Skip("needs the binary")
	}
	size := fleetSetting(t, "FLEET_EDGES", 20)
	namesrv, addr := harness.FreeAddr(t), harness.FreeAddr(t)
	_, broker := startFleetCore(t, namesrv, addr, securedAccess)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	var running, reporting sync.WaitGroup
	defer running.Wait()
	defer cancel()
	operator := createFleetTopic(ctx, t, &running, namesrv, addr, adminSigner)

	waves, agents := new(waveLog), make([]*simulatedAgent, size)
	for i, id := range enrollFleet(ctx, t, operator, addr, size) {
		e := newSimulatedEdge(t, i, declaredNetwork{sockets.OrSystem(nil), id}, namesrv, 1)
		agents[i] = &simulatedAgent{waves: waves}
		upstream.Adapt(e.sender).Features().UseAgent(agents[i])
		running.Go(func() { _ = e.sender.Run(ctx) }) // a failure shows as a missing report
		reporting.Go(func() {
			e.drain(ctx, time.Now())
			e.report(ctx)
			running.Go(func() {
				for wake.Sleep(ctx, fleet.MinInterval) {
					e.report(ctx)
				}
			})
		})
	}
	reporting.Wait()

	before, began := anonymous(t, broker.PID()), time.Now()
	peak := applyToFleet(ctx, t, namesrv, size, broker.PID())
	sizes := waves.sizes()
	note(t, "roll-out", "", "%d edges in %s", size, short(time.Since(began)))
	note(t, "waves", "", "%d, of %v edges", len(sizes), sizes)
	note(t, "broker's anonymous memory before the roll-out; peak", "", "%s; %s with %d open files", mega(before), mega(peak), openFiles(t, broker.PID()))
	for i, a := range agents {
		_, has := a.State()
		if has.Version == "" {
			t.Fatalf("%s lacks the overlay", edgeID(i))
		}
	}
	if sizes[0] != 1 {
		t.Errorf("the first wave has %d edges, want 1", sizes[0])
	}
}

func enrollFleet(ctx context.Context, t *testing.T, operator *client.Client, addr string, size int) []*enroll.Identity {
	ids := make([]*enroll.Identity, size)
	var calls errgroup.Group
	calls.SetLimit(4)
	for i := range ids {
		ids[i] = &enroll.Identity{Edge: edgeID(i), Send: []string{"*"}, Enrollment: edgeID(i), Token: edgeID(i)}
		calls.Go(func() error {
			body, err := json.Marshal(enroll.Request{Identity: *ids[i], Uses: 1})
			if err == nil {
				_, err = operator.CallOK(ctx, addr, protocol.NewRequest(protocol.EnrollEdge, nil, body))
			}
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		t.Fatal(err)
	}
	return ids
}

// applyToFleet runs the command to its end, and returns the broker's peak anonymous memory.
func applyToFleet(ctx context.Context, t *testing.T, namesrv string, size, pid int) (peak int64) {
	cmd := exec.CommandContext(ctx, harness.Binary(), "edge", "apply", harness.WriteConfig(t, "overlay", fleetOverlay), "--edges", "plant-*", "--yes",
		"-n", namesrv, "--access-key", "admin", "--secret-key-file", harness.WriteConfig(t, "secret", adminPassword))
	var out []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		out, err = cmd.CombinedOutput()
	}()
	peak = peakUntil(t, pid, done)
	if err != nil || !strings.Contains(string(out), fmt.Sprintf("\n%d done\n", size)) {
		t.Fatalf("the roll-out has not reached all %d edges: %v\n%s", size, err, out)
	}
	return peak
}

// A declaredNetwork begins each connection with a gateway's declaration of an edge, so it needs no gateway and no TLS.
type declaredNetwork struct {
	sockets.Network
	id *enroll.Identity
}

func (n declaredNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	req := access.DeclareEdge(n.id, sockets.AddrPort(conn.LocalAddr()))
	req.Flag, req.Opaque = protocol.FlagOneWay, -1
	adminSigner.Sign(req)
	_, err = conn.Write(req.AppendTo(nil))
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// A simulatedAgent is a fleet.Agent that accepts fleetOverlay. Its health window ends when the core asks for the outcome.
type simulatedAgent struct {
	waves *waveLog

	mu  sync.Mutex
	has fleet.Config
}

func (a *simulatedAgent) State() (fleet.Mode, fleet.Config) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return fleet.Manage, a.has
}

func (a *simulatedAgent) Serve(_ context.Context, c fleet.Call) fleet.Response {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case c.Method == http.MethodPost && a.has == (fleet.Config{}):
		var order fleet.Order
		err := json.Unmarshal(c.Body, &order)
		if err != nil || order.Text != fleetOverlay {
			return fleet.Refusal(http.StatusForbidden, "unexpected order %s", c.Body)
		}
		a.has.Trial = order.Rollout
		a.waves.beginTrial()
	case c.Method == http.MethodGet && a.has.Trial != "":
		a.has = fleet.Config{Version: a.has.Trial}
		a.waves.endTrial()
	}
	body, _ := json.Marshal(fleet.Outcome{Config: a.has}) // strings cannot fail
	return fleet.NewResponse(http.StatusOK, body)
}

// A waveLog counts waves as the edges see them: one begins with an order that arrives while no health window is open.
type waveLog struct {
	mu    sync.Mutex
	open  int
	edges []int // of each wave
}

func (w *waveLog) beginTrial() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open == 0 {
		w.edges = append(w.edges, 0)
	}
	w.open++
	w.edges[len(w.edges)-1]++
}

func (w *waveLog) endTrial() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open--
}

func (w *waveLog) sizes() []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.edges)
}
