package fleet

import "cmp"

// The roll-outs say which overlay each id should have. The functions here compare that with what an edge reports. They
// are pure, so an edge that returns, joins, was restored or has changed its id needs no rule of its own.

// newestFor returns the newest roll-out for an edge that meets a condition, or an empty one.
func (all Rollouts) newestFor(edge string, counts func(*Rollout) bool) *Rollout {
	return cmp.Or(all.first(func(r *Rollout) bool { return r.Matches(edge) && counts(r) }), new(Rollout))
}

// stands reports whether r is the roll-out of a file that has not been taken back.
func (all Rollouts) stands(r *Rollout) bool { return r.Undoes == "" && all.undoOf(r.Version) == nil }

// target returns the roll-out whose file an edge should have, or an empty one. A stopped roll-out counts only for
// an edge that has it, or that goes back to it.
func (all Rollouts) target(edge string, has Config) *Rollout {
	goesBack := all.undoOf(has.Version) != nil
	return cmp.Or(all.first(func(r *Rollout) bool {
		own := r.Version == has.Version
		usable := r.Stop == nil || own || goesBack && r.Version == has.Previous
		return usable && (r.Matches(edge) || own && len(r.Edges) == 0) && all.stands(r)
	}), new(Rollout))
}

// nextStep returns the file that an edge should get next, and the roll-out that asks for it. That is nil if the edge has
// its file.
func (all Rollouts) nextStep(edge string, has Config) (to, by *Rollout) {
	to = all.target(edge, has)
	switch undo := all.undoOf(has.Version); {
	case to.Version == has.Version:
		return to, nil
	case undo != nil && undo.Version.compare(to.Version) > 0:
		// A running roll-out between the two has never run on this edge, so it must follow in its own waves.
		previous := all.get(has.Previous)
		if to.running() && previous != nil && previous.Matches(edge) && all.stands(previous) {
			to = previous
		}
		return to, undo
	case to.Version == "": // the edge has got its overlay under another id, or from a roll-out that the core has lost
		return to, cmp.Or(all.get(has.Version), to)
	}
	return to, to
}

// overrules reports whether an edge has followed a later decision than r, which the core has lost in a restore.
func (all Rollouts) overrules(has Config, r *Rollout) bool {
	last := cmp.Or(has.Decision, Decision{Rollout: has.Version})
	if last.Rollout != "" && all.get(last.Rollout) == nil {
		return r.Version == "" || !last.precedes(r)
	}
	// An overlay that was saved without a decision shows a roll-back only by having left a newer version for an older one.
	return has.Decision.Rollout == "" && r.Version == has.Previous && has.Previous.number() > has.Version.number()
}

// orderFor returns what an edge has yet to do, and the roll-out that asks for it. That is nil if nothing is due.
func (all Rollouts) orderFor(edge string, has Config) (Order, *Rollout) {
	to, by := all.nextStep(edge, has)
	newest := all.newestFor(edge, func(r *Rollout) bool { return !r.Stopped() })
	order := Order{From: has.Version, To: to.Version}
	switch {
	case by != nil && !all.overrules(has, by):
		order.AllowDrop, order.Text = by.AllowDrop, to.Text
	case by == nil && newest.Undoes != "" && has.Decision.precedes(newest):
		by = newest // the edge has never had that file, and must not get it from a restored core
	default:
		return Order{}, nil
	}
	if newest.Version.compare(by.Version) < 0 {
		newest = by
	}
	order.Rollout = by.Version
	order.Decision = Decision{newest.Version, newest.Time.Unix()}
	return order, by
}
