package fleet

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Version names a roll-out, such as "3-9f2c". The number rises. The random part tells roll-outs apart that two
// masters, or a restored core, have given one number. The empty version is an edge's own file without an overlay.
type Version string

var versionSyntax = regexp.MustCompile(`^([1-9]\d{0,8}-[0-9a-f]{4})?$`)

// Valid reports whether v is a version or empty.
func (v Version) Valid() bool { return versionSyntax.MatchString(string(v)) }

// Is reports whether a user means v by a name, which may be its number alone.
func (v Version) Is(name string) bool { return string(v) == name || strconv.Itoa(v.number()) == name }

func (v Version) number() int {
	text, _, _ := strings.Cut(string(v), "-")
	n, _ := strconv.Atoi(text) // 0 for the empty version
	return n
}

func (v Version) compare(other Version) int {
	return cmp.Or(cmp.Compare(v.number(), other.number()), cmp.Compare(v, other))
}

// Config says which overlay an edge has.
type Config struct {
	Version  Version `json:"version,omitempty"`  // the last one that has passed its health window
	Previous Version `json:"previous,omitempty"` // the one before that
	Trial    Version `json:"trial,omitempty"`    // the roll-out whose health window is open
	Failed   Version `json:"failed,omitempty"`   // the roll-out that it has last rejected or rolled back
}

func (c Config) valid() bool {
	return c.Version.Valid() && c.Previous.Valid() && c.Trial.Valid() && c.Failed.Valid()
}

// An Order tells an edge to change its overlay. It is the body of OverlayRoute and OverlayDiffRoute, and may be repeated.
type Order struct {
	Rollout   Version `json:"rollout"`
	From      Version `json:"from"` // an edge with another version ignores the order
	To        Version `json:"to"`   // Rollout, unless that goes back
	AllowDrop bool    `json:"allow_drop,omitempty"`
	Text      string  `json:"text"`
}

// An Outcome is the response of OverlayRoute. A GET waits up to TrialPoll for the end of a health window.
type Outcome struct {
	Config
	Cause string `json:"cause,omitempty"` // of Failed
}

const (
	// MaxOverlay bounds the text of an overlay, in bytes.
	MaxOverlay = 64 << 10
	// MaxTrial bounds the health window of an overlay, so that the core knows how long an edge may be cut off.
	MaxTrial = time.Minute
	// TrialPoll is described at Outcome.
	TrialPoll = 20 * time.Second

	// keptTexts is the number of files that are kept for one list of patterns.
	keptTexts = 10
)

// A Rollout gives edges an overlay, or takes that of an earlier roll-out back. Only Stop and Text ever change.
type Rollout struct {
	Version   Version   `json:"version"`
	Edges     []string  `json:"edges"`          // patterns of ids
	Text      string    `json:"text,omitempty"` // dropped once it is of no more use
	Undoes    Version   `json:"undoes,omitempty"`
	Wave      int       `json:"wave,omitempty"` // edges at once; 0 lets the waves grow
	AllowDrop bool      `json:"allow_drop,omitempty"`
	User      string    `json:"user"`
	Time      time.Time `json:"time"`
	Stop      *Stop     `json:"stop,omitempty"`
}

// A Stop is an edge's rejection or roll-back.
type Stop struct {
	Edge  string `json:"edge"`
	Cause string `json:"cause"`
}

// Stopped reports whether no further edge gets the roll-out. One edge cannot keep the others from going back.
func (r *Rollout) Stopped() bool { return r.Stop != nil && r.Undoes == "" }

// Matches reports whether the roll-out is for an edge.
func (r *Rollout) Matches(edge string) bool { return matchesAny(r.Edges, edge) }

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(pattern, name)
		return matches
	})
}

// Rollouts are all roll-outs of a core, the newest first. Neither the list nor its elements are changed once shared.
type Rollouts []*Rollout

// Find returns a roll-out by its version or number, or nil.
func (all Rollouts) Find(name string) *Rollout {
	return all.first(func(r *Rollout) bool { return r.Version.Is(name) })
}

func (all Rollouts) first(matches func(*Rollout) bool) *Rollout {
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return all[i]
	}
	return nil
}

// undoOf returns the newest roll-out that takes a version back, or nil.
func (all Rollouts) undoOf(v Version) *Rollout {
	return all.first(func(r *Rollout) bool { return r.Undoes == v && v != "" })
}

// Latest returns the newest roll-out of a file that has not been taken back everywhere, or nil.
func (all Rollouts) Latest() *Rollout {
	return all.first(func(r *Rollout) bool {
		undo := all.undoOf(r.Version)
		return r.Undoes == "" && (undo == nil || undo.Stop != nil)
	})
}

// target returns the roll-out whose file an edge should have, or an empty one. A stopped roll-out counts only for
// the edges on which it has worked.
func (all Rollouts) target(edge string, has Config) *Rollout {
	return cmp.Or(all.first(func(r *Rollout) bool {
		usable := r.Stop == nil || r.Version == has.Version || r.Version == has.Previous
		return r.Undoes == "" && usable && r.Matches(edge) && all.undoOf(r.Version) == nil
	}), new(Rollout))
}

// orderFor returns what an edge has yet to do, and the roll-out that asks for it. That is nil if nothing is due.
func (all Rollouts) orderFor(edge string, has Config) (Order, *Rollout) {
	target := all.target(edge, has)
	by := target
	if undo := all.undoOf(has.Version); undo != nil && undo.Version.compare(target.Version) > 0 {
		by = undo
		// A version between the two has never run on this edge, so it must follow in its own waves.
		if previous := all.Find(string(has.Previous)); previous != nil && all.undoOf(previous.Version) == nil {
			target = previous
		}
	}
	switch {
	case target.Version == has.Version, by.Stopped(), by.Stop != nil && has.Failed == by.Version:
		return Order{}, nil
	case by.Version.number() < has.Version.number(): // a restored core must not take the fleet back unasked
		return Order{}, nil
	}
	return Order{Rollout: by.Version, From: has.Version, To: target.Version, AllowDrop: by.AllowDrop, Text: target.Text}, by
}

// Merge returns the union of two lists. The result does not depend on the order of merges, so no master leads.
func (all Rollouts) Merge(others Rollouts) (merged Rollouts) {
	both := slices.DeleteFunc(slices.Concat(all, others), func(r *Rollout) bool { return r == nil })
	slices.SortFunc(both, func(a, b *Rollout) int { return b.Version.compare(a.Version) })
	for _, r := range both {
		if len(merged) == 0 || merged[len(merged)-1].Version != r.Version {
			merged = append(merged, new(*r))
			continue
		}
		last := merged[len(merged)-1]
		last.Text = cmp.Or(last.Text, r.Text)
		if r.Stop != nil && (last.Stop == nil || r.Stop.Edge+r.Stop.Cause < last.Stop.Edge+last.Stop.Cause) {
			last.Stop = r.Stop
		}
	}
	merged.dropOldTexts()
	return merged
}

// dropOldTexts drops each file that keptTexts good ones for the same edges have followed. The rest of a roll-out
// stays, so that a master which was away cannot bring back a stopped one.
func (all Rollouts) dropOldTexts() {
	good, undone := map[string]int{}, map[Version]bool{}
	for _, r := range all {
		edges := strings.Join(r.Edges, ",")
		undone[r.Undoes] = true
		if good[edges] >= keptTexts {
			r.Text = ""
		} else if r.Undoes == "" && r.Stop == nil && !undone[r.Version] {
			good[edges]++
		}
	}
}
