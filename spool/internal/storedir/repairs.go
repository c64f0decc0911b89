package storedir

import (
	"cmp"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// A Repair is a damaged or missing range of the log that a peer may still have. It becomes a Loss if none has.
type Repair struct {
	From  int64  `json:"from"`
	To    int64  `json:"to"` // exclusive
	Cause string `json:"cause"`
	File  string `json:"file,omitempty"` // quarantined copy
	// Seed says that the range precedes the segments, so only a new seed can restore it.
	Seed bool `json:"seed,omitempty"`
	// Unqueued says that the queues have not seen the range's records, so their queue offsets are unknown.
	Unqueued bool `json:"unqueued,omitempty"`
	// Abandoned says that no peer has the range. It stays listed, so that it is not requested again.
	Abandoned bool `json:"abandoned,omitempty"`

	// Found is when this process learned of the range. Overdue says that readers have stopped waiting for it.
	Found   time.Time `json:"-"`
	Overdue bool      `json:"-"`
}

// Fetchable reports whether the range may still be restored in place.
func (r Repair) Fetchable() bool { return !r.Seed && !r.Abandoned }

// Awaited reports whether readers stop at the range instead of skipping it.
func (r Repair) Awaited() bool { return r.Fetchable() && !r.Overdue }

func (r Repair) loss() Loss { return Loss{From: r.From, To: r.To, Cause: r.Cause, File: r.File} }

// maxRepairs bounds the list. Further damage counts as lost until the scrub finds it again.
const maxRepairs = 4096

// LogDamaged is reported when this replica lacks records that a peer has yet to supply.
var LogDamaged = health.Kind{
	Code: "log-damaged", Severity: health.Degraded,
	Fix: "Start the other replicas, which supply the records; promote one if the group has no master. Check this host's disk.",
}

// Repairs returns the listed ranges, sorted and without overlaps. The slice must not be changed. It never waits for the disk.
func (d *Dir) Repairs() []Repair {
	if list := d.losses.repairs.Load(); list != nil {
		return *list
	}
	return nil
}

// RecordDamage lists, in memory, the parts of a range that are not listed yet. Without peers it records a loss.
func (d *Dir) RecordDamage(damage Repair) {
	if !d.HasPeers || len(d.Repairs()) >= maxRepairs {
		d.RecordLoss(damage.loss())
		return
	}
	damage.Found = time.Now()
	d.editRepairs(func(list []Repair) []Repair {
		fresh := []Repair{damage}
		for _, known := range list {
			fresh = without(fresh, known.From, known.To)
		}
		for _, r := range fresh {
			d.Logger.Warn("the log is damaged; asking the other replicas for the records", "from", r.From, "to", r.To, "cause", r.Cause)
		}
		return append(list, fresh...)
	})
	d.RepairDue.Notify()
}

// RemoveRepairs takes a range of the log off the list, in memory.
func (d *Dir) RemoveRepairs(from, to int64) {
	d.editRepairs(func(list []Repair) []Repair { return without(list, from, to) })
}

// UpdateRepair applies a change to the listed range that starts at a log offset, in memory.
func (d *Dir) UpdateRepair(from int64, change func(*Repair)) {
	d.editRepairs(func(list []Repair) []Repair {
		if i := slices.IndexFunc(list, func(r Repair) bool { return r.From == from }); i >= 0 {
			change(&list[i])
		}
		return list
	})
}

// AbandonRepair records a listed range as lost, in memory.
func (d *Dir) AbandonRepair(r Repair) {
	d.Logger.Error("messages are lost: no replica can supply them", "from", r.From, "to", r.To, "cause", r.Cause)
	d.RecordLoss(r.loss())
	d.UpdateRepair(r.From, func(r *Repair) { r.Abandoned = true })
}

func (d *Dir) editRepairs(edit func(copied []Repair) []Repair) {
	l := &d.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	list := edit(slices.Clone(d.Repairs()))
	slices.SortFunc(list, func(a, b Repair) int { return cmp.Compare(a.From, b.From) })
	if !slices.Equal(list, d.Repairs()) {
		l.repairs.Store(&list)
		l.dirty = true
	}
}

// loadRepairs lists the saved ranges. A store that has no peers any more has lost them.
func (d *Dir) loadRepairs(saved []Repair) {
	for i := range saved {
		if saved[i].Found = time.Now(); !d.HasPeers {
			d.RecordLoss(saved[i].loss())
		}
	}
	if d.HasPeers {
		d.losses.repairs.Store(&saved)
	}
}

// without returns the parts of some ranges that are outside [from, to).
func without(list []Repair, from, to int64) (rest []Repair) {
	for _, r := range list {
		before, after := r, r
		before.To, after.From = min(r.To, from), max(r.From, to)
		for _, part := range []Repair{before, after} {
			if part.From < part.To {
				rest = append(rest, part)
			}
		}
	}
	return rest
}
