package streams

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/sluicemq/sluice/spool"
)

const (
	// maxOpenGaps bounds the gaps that wait with a range. Further ones are summed up by stream,
	// cause and reader.
	maxOpenGaps = 512
	// maxOpenSuperseded takes its place for superseded messages, whose gaps stay open for long.
	maxOpenSuperseded = 32
	// keptGaps is how many records stay in the book after they were put into GapTopic.
	keptGaps = 100
)

// A book is one version of the ledger. It is not changed once others can see it.
type book struct {
	Numbered  int64                      `json:"numbered"`       // the last Gap.Number given
	Published int64                      `json:"published"`      // the last one that is durably in GapTopic
	Gaps      []Gap                      `json:"gaps,omitempty"` // published, numbered, open
	Lost      map[string]map[Cause]Loss  `json:"lost,omitempty"` // by stream
	Floors    map[string]map[int32]floor `json:"floors,omitempty"`
	Damage    spool.Loss                 `json:"damage,omitzero"` // the last of the spool's that is accounted for
	Policies  []Policy                   `json:"policies,omitempty"`
	Draining  []Policy                   `json:"draining,omitempty"` // their Topics are names, not patterns
	// Buffering has the topic of each input whose messages wait in memory. It is replaced, never changed.
	Buffering map[string]string `json:"buffering,omitempty"`

	Deleted DeletedPeriod `json:"deleted,omitzero"`

	Suspended    map[string]map[int32]suspensions `json:"suspended,omitempty"`
	NextSequence int64                            `json:"next_sequence,omitempty"` // see Suspension
}

// A floor says that the messages of a queue before an offset are given up. It counts only while the
// last of them is where it was in the log, or deleted: not for a topic or a store that was recreated.
type floor struct {
	Offset int64 `json:"offset"`
	Last   int64 `json:"last"`
}

func (b *book) clone() *book {
	c := *b
	c.Gaps, c.Lost, c.Floors = slices.Clone(b.Gaps), cloneTables(b.Lost), cloneTables(b.Floors)
	c.Suspended = cloneTables(b.Suspended)
	return &c
}

func cloneTables[K comparable, V any](tables map[string]map[K]V) map[string]map[K]V {
	c := make(map[string]map[K]V, len(tables))
	for name, table := range tables {
		c[name] = maps.Clone(table)
	}
	return c
}

func setIn[K comparable, V any](tables map[string]map[K]V, name string, key K, value V) {
	if tables[name] == nil {
		tables[name] = map[K]V{}
	}
	tables[name][key] = value
}

func (b *book) floor(q *spool.Queue) floor { return b.Floors[q.Topic()][q.ID()] }

// waiting are the gaps that are not published.
func (b *book) waiting() []Gap {
	return b.Gaps[sort.Search(len(b.Gaps), func(i int) bool { return b.Gaps[i].Number == 0 || b.Gaps[i].Number > b.Published }):]
}

// due counts the waiting gaps that are not deferred.
func (b *book) due(now time.Time) (n int) {
	for _, g := range b.waiting() {
		if !g.deferred(now) {
			n++
		}
	}
	return n
}

// add accounts for a loss.
func (b *book) add(g Gap) {
	b.sum(&g, Loss{g.Count, g.Bytes, g.Arrived})
	if g.Cause == StoreFull && !g.Again {
		b.Deleted.add(&g)
	}
	if g.Count == g.To-g.From {
		g.solid = g.Count
	}
	switch {
	case g.Input != "":
		b.place(g, maxOpenSkips)
	case g.Cause == Superseded:
		b.place(g, maxOpenSuperseded)
	default:
		b.place(g, maxOpenGaps)
	}
}

// place puts a gap into an open one of its kind, or behind the others.
func (b *book) place(g Gap, mostWaiting int) {
	open := func(o Gap) bool { return o.Number == 0 && o.sameKind(&g) }
	i := slices.IndexFunc(b.Gaps, open)
	if i < 0 && len(b.waiting()) >= mostWaiting {
		g.Topic, g.Queue, g.From, g.To, g.Former, g.solid, g.Source = "", 0, 0, 0, false, 0, ""
		i = slices.IndexFunc(b.Gaps, open)
	}
	if i < 0 {
		b.Gaps = append(b.Gaps, g)
	} else {
		b.Gaps[i].absorb(&g)
	}
}

// has tells whether a loss is accounted for: who crashed before it could pass the messages finds it again.
func (b *book) has(g *Gap) bool {
	return g.To > g.From && slices.ContainsFunc(b.Gaps, func(o Gap) bool {
		whole := o.Count == o.To-o.From
		return o.sameKind(g) && (whole && o.From <= g.From && g.To <= o.To || o.From == g.From && o.To == g.To && o.Count == g.Count)
	})
}

// cutKnownStart takes from a broker's deletion what is accounted for. After a crash, the cursor finds those messages
// again, together with any that were deleted since.
func (b *book) cutKnownStart(g *Gap) {
	for i := range b.Gaps {
		o := &b.Gaps[i]
		if g.Cause == StoreFull && o.sameKind(g) && o.Count == o.To-o.From && o.From <= g.From && g.From < o.To && o.To < g.To {
			g.From, g.Count = o.To, g.To-o.To
		}
	}
}

func (b *book) credit(g *Gap, arrived int64) {
	arrived = min(arrived, g.Count-g.Arrived)
	g.Arrived += arrived
	b.sum(g, Loss{Arrived: arrived})
}

func (b *book) sum(g *Gap, more Loss) {
	if !g.Again {
		l := b.Lost[g.Stream][g.Cause]
		setIn(b.Lost, g.Stream, g.Cause, Loss{l.Messages + more.Messages, l.Bytes + more.Bytes, l.Arrived + more.Arrived})
	}
}

// forget keeps so many of the published gaps. Those of superseded messages go first, so that they displace no loss.
func (b *book) forget(keep int) {
	published := len(b.Gaps) - len(b.waiting())
	for ; published > keep; published-- {
		i := max(slices.IndexFunc(b.Gaps[:published], func(g Gap) bool { return g.Cause == Superseded }), 0)
		b.Gaps = slices.Delete(b.Gaps, i, i+1)
	}
}

// condense gives up the ranges of the open gaps, and keeps their counts.
func (b *book) condense() {
	all := b.Gaps
	b.Gaps = nil
	for _, g := range all {
		if g.Number > 0 {
			b.Gaps = append(b.Gaps, g)
		} else {
			b.place(g, 0)
		}
	}
}
