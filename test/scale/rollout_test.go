//go:build system

package scale

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/test/harness"
)

const fleetOverlay = "sidecar: {upstreams: {core: {daily_budget: 50MiB}}}"

// rollOut runs 'sluice edge apply' to its end.
func (c *fleetCore) rollOut(size int) {
	out := c.command("edge", "apply", harness.WriteConfig(c.t, "overlay", fleetOverlay), "--edges", "plant-*", "--yes")
	if !strings.Contains(out, fmt.Sprintf("\n%d done\n", size)) {
		c.t.Errorf("the roll-out has not reached all %d edges:\n%s", size, out)
	}
}

// checkWaves counts waves as the edges see them: one begins with an order that arrives while no health window is open.
func checkWaves(t *testing.T, edges []edgeResult) {
	slices.SortFunc(edges, func(a, b edgeResult) int { return a.TrialBegan.Compare(b.TrialBegan) })
	var waves []int
	var openUntil time.Time
	for _, e := range edges {
		if e.TrialEnded.IsZero() {
			t.Fatal("an edge lacks the overlay")
		}
		if e.TrialBegan.After(openUntil) {
			waves = append(waves, 0)
		}
		if e.TrialEnded.After(openUntil) {
			openUntil = e.TrialEnded
		}
		waves[len(waves)-1]++
	}
	note(t, "waves", "", "%d, of %v edges", len(waves), waves)
	if waves[0] != 1 {
		t.Errorf("the first wave has %d edges, want 1", waves[0])
	}
}

// A simulatedAgent is a fleet.Agent that accepts fleetOverlay. Its health window ends when the core asks for the outcome.
type simulatedAgent struct {
	mu           sync.Mutex
	has          fleet.Config
	began, ended time.Time // of the health window
}

func (a *simulatedAgent) trial() (began, ended time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.began, a.ended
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
		a.began = time.Now()
	case c.Method == http.MethodGet && a.has.Trial != "":
		a.has = fleet.Config{Version: a.has.Trial}
		a.ended = time.Now()
	}
	body, _ := json.Marshal(fleet.Outcome{Config: a.has}) // strings cannot fail
	return fleet.NewResponse(http.StatusOK, body)
}
