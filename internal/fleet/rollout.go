package fleet

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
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

	// Remembers says that Decision is present. A master of 0.0.2211 sends no Decision and no Retry without it.
	Remembers bool     `json:"remembers,omitempty"`
	Decision  Decision `json:"decision,omitzero"`
}

func (c Config) valid() bool {
	return c.Version.Valid() && c.Previous.Valid() && c.Trial.Valid() && c.Failed.Valid() && c.Decision.Rollout.Valid()
}

// A Decision is the newest roll-out for an edge at the time of its last successful order. An edge keeps it, so that a
// core can tell whether it has lost a roll-out which the edge has followed.
type Decision struct {
	Rollout Version `json:"rollout"`
	At      int64   `json:"at,omitempty"` // the start of that roll-out in Unix seconds; 0 if unknown
}

// precedes reports whether r was started after the decision. A restored core gives numbers again, and its clock may be
// wrong, so either is enough. A roll-out from its backup has neither a higher number nor a later time.
func (d Decision) precedes(r *Rollout) bool {
	return r.Version != d.Rollout && (r.Version.number() >= d.Rollout.number() || d.At > 0 && r.Time.Unix() > d.At)
}

// An Order tells an edge to change its overlay. It is the body of OverlayRoute and OverlayDiffRoute, and may be repeated.
type Order struct {
	Rollout   Version  `json:"rollout"`
	From      Version  `json:"from"` // an edge with another version ignores the order
	To        Version  `json:"to"`   // Rollout, unless that goes back; From if only the decision is new
	AllowDrop bool     `json:"allow_drop,omitempty"`
	Text      string   `json:"text"`
	Decision  Decision `json:"decision,omitzero"`
	Retry     bool     `json:"retry,omitempty"` // an earlier failure of the roll-out does not count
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
)

// A Rollout gives edges an overlay, or takes that of an earlier roll-out back. It changes only in ways that Merge
// keeps: it gets a Stop, it is Finished, and it loses its Text and then its Edges.
type Rollout struct {
	Version   Version   `json:"version"`
	Edges     []string  `json:"edges"`          // patterns of ids; see Matches
	Text      string    `json:"text,omitempty"` // dropped once it is of no more use
	Undoes    Version   `json:"undoes,omitempty"`
	Wave      int       `json:"wave,omitempty"` // edges at once; 0 lets the waves grow
	AllowDrop bool      `json:"allow_drop,omitempty"`
	User      string    `json:"user"`
	Time      time.Time `json:"time"`
	Stop      *Stop     `json:"stop,omitempty"`
	// Finished means that the file has passed at an edge, and that no connected edge was left. No failure stops it after that.
	Finished bool `json:"finished,omitempty"`
}

// A Stop is an edge's rejection or roll-back.
type Stop struct {
	Edge  string `json:"edge"`
	Cause string `json:"cause"`
}

// Stopped reports whether no further edge gets the roll-out. One edge cannot keep the others from going back.
func (r *Rollout) Stopped() bool { return r.Stop != nil && r.Undoes == "" }

// running reports whether a failure would stop the roll-out.
func (r *Rollout) running() bool { return r.Undoes == "" && r.Stop == nil && !r.Finished }

// stopsAt reports whether a failure at an edge would stop the roll-out. Any other failure is that edge's problem.
func (r *Rollout) stopsAt(edge string) bool { return r.running() && r.Matches(edge) }

// Matches reports whether the roll-out is for an edge: a pattern matches its id, and none that begins with "!" does.
func (r *Rollout) Matches(edge string) (matches bool) {
	for _, pattern := range r.Edges {
		pattern, excludes := strings.CutPrefix(pattern, enroll.Except)
		found, _ := path.Match(pattern, edge)
		if found && excludes {
			return false
		}
		matches = matches || found
	}
	return matches
}

func isExclusion(pattern string) bool { return strings.HasPrefix(pattern, enroll.Except) }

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

// get returns the roll-out that has a version, or nil.
func (all Rollouts) get(v Version) *Rollout {
	return all.first(func(r *Rollout) bool { return r.Version == v })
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
		last.Finished = last.Finished || r.Finished
		if r.Text == "" {
			last.Text = ""
		}
		if len(r.Edges) == 0 {
			last.Edges = r.Edges
		}
		if r.Stop != nil && (last.Stop == nil || r.Stop.Edge+r.Stop.Cause < last.Stop.Edge+last.Stop.Cause) {
			last.Stop = r.Stop
		}
	}
	return merged
}
