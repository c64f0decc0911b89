package fleet

import (
	"slices"
	"strings"
)

// keptFiles bounds the files that the core keeps for going back, and those of ended roll-outs, which it keeps for reading.
const keptFiles = 10

// fewPatterns is the length up to which a list of patterns takes too little space to be dropped.
const fewPatterns = 4

// pruned returns the list without the files and patterns that are of no more use. It spares the versions in use, which
// edges have or can go back to. The rest of a roll-out stays, so that a master which was away cannot bring it back.
//
// A roll-out that others have replaced loses its file first, and its patterns later. So an edge that is taken back too far
// is told that the file is gone, instead of getting an older one.
func (all Rollouts) pruned(kept int, inUse map[Version]bool) Rollouts {
	var left, standing Rollouts
	ended := 0
	for _, r := range all {
		var keepsText, keepsEdges bool
		switch {
		case len(r.Edges) == 0:
		case r.Stop != nil || !all.stands(r):
			ended++
			keepsText, keepsEdges = ended < kept, ended < kept
		default:
			successors := standing.countCovering(r)
			keepsText, keepsEdges = successors < kept, successors < 2*kept
			standing = append(standing, r)
		}
		spared := inUse[r.Version] || inUse[r.Undoes]
		r = new(*r)
		if !keepsText && !spared {
			r.Text = ""
		}
		if !keepsEdges && !spared && len(r.Edges) > fewPatterns {
			r.Edges = []string{}
		}
		left = append(left, r)
	}
	return left
}

func (all Rollouts) countCovering(older *Rollout) (n int) {
	for _, r := range all {
		if r.covers(older) {
			n++
		}
	}
	return n
}

// covers reports whether r is certain to match each id that another roll-out matches.
func (r *Rollout) covers(other *Rollout) bool {
	if slices.Equal(r.Edges, other.Edges) {
		return true
	}
	// Only * stands for all that another pattern's wildcards can stand for.
	narrow := slices.ContainsFunc(r.Edges, func(pattern string) bool { return strings.ContainsAny(pattern, `!?[\`) })
	return !narrow && !slices.ContainsFunc(other.Edges, func(pattern string) bool { return !isExclusion(pattern) && !r.Matches(pattern) })
}
