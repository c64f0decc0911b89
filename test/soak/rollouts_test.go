//go:build soak

package soak

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

const budgetOverlay = "sidecar: {upstreams: {core: {daily_budget: %dGiB}}}\n"

type listedRollout struct{ Version, Text, Undoes, State string }

// rollOut starts a roll-out for all edges, and takes every third one back. It runs beside the faults that follow.
func rollOut(st step) {
	st.applyBudget(st.name, 100+st.rng.IntN(100))
	if st.rng.IntN(3) > 0 {
		return
	}
	st.sleep(st.hold)
	st.await("a roll-back", func() error {
		chosen, err := st.chosenRollout()
		if err != nil || chosen.Version == "" {
			return err
		}
		return st.core.awaitMaster().command("edge", "rollback", chosen.Version, "--yes", "--no-wait")
	})
}

func (s *soak) applyBudget(name string, budget int) {
	file := s.path(name + "-overlay.yaml")
	s.must(os.WriteFile(file, fmt.Appendf(nil, budgetOverlay, budget), 0o600))
	s.awaitAtCore("edge", "apply", file, "--edges", "*", "--yes", "--no-wait")
}

// chosenRollout returns the newest roll-out of a file that was not taken back, or an empty one.
func (s *soak) chosenRollout() (listedRollout, error) {
	all, err := query[[]listedRollout](s.core, "edge", "rollouts")
	for _, r := range all {
		if r.Undoes == "" && r.State != "taken back" {
			return r, err
		}
	}
	return listedRollout{}, err
}

// concludeRollouts wants each edge to run the chosen file, or to be listed with a failure, which five interrupted
// attempts can cause. A further roll-out must then reach all edges.
func (s *soak) concludeRollouts() {
	s.await("the chosen overlay, or a reason in the list", func() error { return s.haveChosenOverlay(true) })
	s.applyBudget("last", 99)
	s.await("the last overlay", func() error { return s.haveChosenOverlay(false) })
}

func (s *soak) haveChosenOverlay(mayFail bool) error {
	chosen, err := s.chosenRollout()
	if err != nil {
		return err
	}
	excuses := func(p listedProblem) bool {
		return mayFail && (p.Code == "rollout-failed" || p.Code == "config-behind" && strings.Contains(p.Reason, "stopped"))
	}
	for _, at := range s.edges {
		e, err := at.listing()
		if err != nil {
			return err
		}
		if slices.ContainsFunc(e.Problems, excuses) {
			continue
		}
		status, err := at.awaitMaster().status()
		if err != nil {
			return err
		}
		runs := ""
		if budget := status.Upstreams[0].DailyBudget; budget > 0 {
			runs = fmt.Sprintf(budgetOverlay, budget>>30)
		}
		if e.Config.Version != chosen.Version || runs != chosen.Text {
			return fmt.Errorf("%s runs %q and is listed as %+v, but %+v was chosen", at.name, runs, e, chosen)
		}
	}
	return nil
}
