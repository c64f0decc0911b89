package timestamps

import (
	"errors"
	"slices"
	"sort"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A Source is one track of a queue on a route, whichever upstream of the route gets it.
type Source struct {
	forward.Source
	Upstream string   // the preferred one
	Formerly []string // the upstreams whose cursors that has taken over
}

func (s Source) key(upstream string) string { return upstream + "/" + s.Key() }

// A cut says from where on a source sends with a revision.
type cut struct {
	Revision int64 `json:"revision"`
	Offset   int64 `json:"offset"`
	LogEnd   int64 `json:"log_end"` // later records count too, because the offsets of a deleted topic begin again
}

// adopted returns the newest revision among the cuts of a source.
func adopted(cuts []cut) int64 {
	if len(cuts) == 0 {
		return 0
	}
	return cuts[len(cuts)-1].Revision
}

func (t *Table) cutsLocked(s Source) []cut {
	if len(t.content.Cuts) == 0 {
		return nil
	}
	cuts := t.content.Cuts[s.key(s.Upstream)]
	for i := 0; cuts == nil && i < len(s.Formerly); i++ {
		cuts = t.content.Cuts[s.key(s.Formerly[i])]
	}
	return cuts
}

// Adopt gives the newest corrections to the messages of a source from an offset on. None of its batches may be in flight.
func (t *Table) Adopt(s Source, offset int64) {
	_, end, _ := t.spool.Extent()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.content.Revision == 0 {
		return
	}
	cuts := slices.DeleteFunc(slices.Clone(t.cutsLocked(s)), func(c cut) bool { return c.Offset >= offset })
	t.content.Cuts[s.key(s.Upstream)] = append(cuts[max(len(cuts)-maxRevisions+1, 0):], cut{t.content.Revision, offset, end})
	t.saver.Soon()
}

// A View has the corrections for one batch. It is not safe for concurrent use.
type View struct {
	revision int64
	periods  []period
	cuts     []cut
	uses     []use // of datings that may turn out wrong, and are not yet known to be delivered
}

// A use is the first message of a batch that has a dating.
type use struct {
	period   int64 // its From
	revision int64
	offset   int64
}

// View returns the corrections for messages of a source that have already been read. It waits until they are saved, or
// cannot be. It fails only on a master that has stepped down.
func (t *Table) View(s Source) (View, error) {
	t.mu.Lock()
	t.followLocked()
	v := View{revision: t.content.Revision, periods: t.content.Periods, cuts: t.cutsLocked(s)}
	t.mu.Unlock()
	if len(v.cuts) > 0 && errors.Is(t.saver.Flush(), state.ErrSteppedDown) {
		return View{}, state.ErrSteppedDown
	}
	return v, nil
}

// Outdated reports whether a revision that the source has not adopted concerns any of ms.
func (v *View) Outdated(ms []message.Message) bool {
	own := adopted(v.cuts)
	for i := 0; own < v.revision && i < len(ms); i++ {
		stored, born := v.periodsOf(&ms[i])
		if stored != nil && stored.newest().Revision > own || born != nil && born.newest().Revision > own {
			return true
		}
	}
	return false
}

// periodsOf returns the periods in which the sidecar has given m its store time and its born time. Either may be nil.
func (v *View) periodsOf(m *message.Message) (stored, born *period) {
	i := sort.Search(len(v.periods), func(i int) bool { return v.periods[i].To > m.PhysicalOffset })
	if i == len(v.periods) || v.periods[i].From > m.PhysicalOffset {
		return nil, nil
	}
	if v.periods[i].covers(m.StoreTimestamp) {
		stored = &v.periods[i]
	}
	// The message may have waited in an input or for its due time while the clock stepped.
	for boot := v.periods[i].Boot; m.PreparedTransactionOffset == message.BornAtInput && i >= 0 && v.periods[i].Boot == boot; i-- {
		if v.periods[i].covers(m.BornTimestamp) {
			return stored, &v.periods[i]
		}
	}
	return stored, nil
}

// BornAtUpstream implements forward.Dates. Correct goes by this host's clock if an upstream contradicts it, since either may
// be wrong. A time that the upstream would otherwise give by itself goes by the upstream's.
func (v *View) BornAtUpstream(m *message.Message) int64 {
	if _, born := v.periodsOf(m); born != nil && born.Told != 0 {
		return m.BornTimestamp + born.Told - born.stored().Zero
	}
	return m.CorrectedBornTime()
}

// Correct sets the shifts of a message that is about to be sent. A relayed message has been dated elsewhere, so a wrong
// clock here is no reason to report it.
func (v *View) Correct(m *message.Message, relayed bool) {
	var revision int64
	for _, c := range v.cuts {
		if m.QueueOffset >= c.Offset || m.PhysicalOffset >= c.LogEnd {
			revision = c.Revision
		}
	}
	stored, born := v.periodsOf(m)
	if born != nil && message.ValidTimestamp(m.BornTimestamp+born.shift(revision)) { // a broker rejects any other
		m.BornShift = born.shift(revision)
	}
	if stored == nil {
		return
	}
	m.StoreShift = stored.shift(revision)
	d := stored.Datings[stored.datingAt(revision)]
	if relayed || d.Delivered || d.Synchronized && d.Revision == 0 {
		return
	}
	if n := len(v.uses); n == 0 || v.uses[n-1].period != stored.From || v.uses[n-1].revision != d.Revision {
		v.uses = append(v.uses, use{stored.From, d.Revision, m.QueueOffset})
	}
}

// Delivered records that an upstream has accepted the messages of a view before an offset.
func (t *Table) Delivered(v *View, end int64) {
	for _, u := range v.uses {
		if u.offset < end {
			t.markDelivered(u)
		}
	}
}

func (t *Table) markDelivered(u use) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.followLocked() // the response may have confirmed the clock, and then one save has both
	periods := slices.Clone(t.content.Periods)
	for i := range periods {
		if p := &periods[i]; p.From == u.period && !p.Datings[p.datingAt(u.revision)].Delivered {
			p.Datings = slices.Clone(p.Datings)
			p.Datings[p.datingAt(u.revision)].Delivered = true
			t.saver.Soon()
		}
	}
	t.content.Periods = periods
}
