package lanes

import (
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// history durably holds what is known about each upstream name beyond the current settings. Changes need
// Set.operating; reading needs no lock.
type history struct {
	file    *state.File
	current atomic.Pointer[records]
	unsaved bool
}

type historyFile struct {
	Upstreams records `json:"upstreams"`
}

// records are by upstream name. A value that history has returned must not be changed.
type records map[string]record

type record struct {
	// Destination is where the name led when it was last configured. Empty if the sender does not say.
	Destination string `json:"destination,omitempty"`
	// RetargetedAt is where the spool's log ended when the upstream last began to store messages in another way; see forward.Sharing.
	RetargetedAt int64 `json:"retargeted_at,omitempty"`
	// Periods says how it has stored messages, oldest first. It and the next two are only for an upstream with forward.Sharing.
	Periods []period `json:"periods,omitempty"`
	// Parallel means that another upstream with the same target has had a route for one of its topics at the same time.
	Parallel bool `json:"parallel,omitempty"`
	// Failovers lists the failover upstreams that its routes have had, except those with a parallel route.
	Failovers []string `json:"failovers,omitempty"`
	// Heir takes over each of its cursors that loses its lane.
	Heir string `json:"heir,omitempty"`
	// Formerly lists the upstreams whose cursors it has taken over.
	Formerly []string `json:"formerly,omitempty"`
	// Lanes lists its rules when it was last configured.
	Lanes []filterUse `json:"lanes,omitempty"`
	// Filters lists the filters that its lanes have ever had.
	Filters []filterUse `json:"filters,omitempty"`
	// Bookmarks has the positions of the cursors that the last roll-back has removed, by bookmarkKey.
	Bookmarks map[string]bookmark `json:"bookmarks,omitempty"`
}

type filterUse struct {
	Topics []string `json:"topics"`
	Filter string   `json:"filter"`
}

// maxFilterUses bounds record.Filters. Beyond it, all topics count as filtered.
const maxFilterUses = 256

func (h *history) open(fs segment.FS, path string, log *slog.Logger) error {
	h.file = state.NewFileWithDir(fs, path, log)
	loaded, err := state.LoadValue[historyFile](h.file)
	if err != nil {
		return fmt.Errorf("cannot read the history of upstreams: %w", err)
	}
	h.current.Store(&loaded.Upstreams)
	return nil
}

func (h *history) load() records { return *h.current.Load() }

// update applies change to a copy and saves it. The copy is in force even if the save fails; the next
// update then tries again.
func (h *history) update(change func(records)) error {
	next := records{}
	maps.Copy(next, h.load())
	change(next)
	maps.DeleteFunc(next, func(_ string, r record) bool { return reflect.ValueOf(r).IsZero() })
	if !h.unsaved && maps.EqualFunc(next, h.load(), func(a, b record) bool { return reflect.DeepEqual(a, b) }) {
		return nil
	}
	h.current.Store(&next)
	err := h.file.Save(state.JSON(historyFile{next}))
	h.unsaved = err != nil
	return err
}

// remember records the destinations and filters of settings that apply when the log ends at logEnd.
func (all records) remember(to Settings, logEnd int64) {
	for name, u := range to.Upstreams {
		r := all[name]
		if sharing := featuresOf(u).Sharing; sharing != nil {
			if r.Destination != "" && !sharing.SameTarget(r.Destination) {
				r.RetargetedAt = logEnd
			}
			r.rememberSharing(name, sharing, to)
		}
		r.Destination, r.Lanes = destinationOf(u), nil
		all[name] = r
	}
	for _, rule := range to.Rules {
		r, use := all[rule.Upstream], filterUse{rule.Topics, rule.Filter}
		if use.Filter != "" && !slices.ContainsFunc(r.Filters, func(f filterUse) bool { return reflect.DeepEqual(f, use) }) {
			r.Filters = append(slices.Clip(r.Filters), use)
		}
		if r.Lanes = append(r.Lanes, use); len(r.Filters) > maxFilterUses {
			r.Filters = []filterUse{{Topics: []string{"*"}, Filter: "many"}}
		}
		all[rule.Upstream] = r
	}
}

// setHeir records a transfer, or with an empty heir ends one.
func (all records) setHeir(name, heir string) {
	r := all[name]
	r.Heir = heir
	all[name] = r
}

// replaceHeir redirects the transfers to one upstream to another, or with an empty name cancels them.
func (all records) replaceHeir(old, heir string) {
	for name, r := range all {
		if r.Heir == old {
			all.setHeir(name, heir)
		}
	}
}

func (all records) isHeir(name string) bool {
	for _, r := range all {
		if r.Heir == name {
			return name != ""
		}
	}
	return false
}

// succeed records that heir takes over cursors of old.
func (all records) succeed(old, heir string) {
	r := all[heir]
	if !slices.Contains(r.Formerly, old) { // the cursors also cover what old has stored
		r.Periods = slices.Concat(all[old].Periods, r.Periods)
	}
	for _, name := range append([]string{old}, all[old].Formerly...) {
		if name != heir && !slices.Contains(r.Formerly, name) {
			r.Formerly = append(slices.Clip(r.Formerly), name)
		}
	}
	all[heir] = r
}

// hadOtherFilter reports whether the upstream's lane for a topic has ever had a filter other than this one.
func (r record) hadOtherFilter(topic, filter string) bool {
	return slices.ContainsFunc(r.Filters, func(f filterUse) bool {
		return f.Filter != filter && f.matches(topic)
	})
}

// filterOf returns the filter of the upstream's last lane for a topic, or "".
func (r record) filterOf(topic string) string {
	if i := slices.IndexFunc(r.Lanes, func(f filterUse) bool { return f.matches(topic) }); i >= 0 {
		return r.Lanes[i].Filter
	}
	return ""
}

func (f filterUse) matches(topic string) bool {
	return (&lanerule.Rule{Topics: f.Topics}).Matches(topic)
}

func destinationOf(u Upstream) string { return featuresOf(u).Destination }

func featuresOf(u Upstream) forward.Features {
	if u.Sender == nil {
		return forward.Features{}
	}
	return u.Sender.Features()
}
