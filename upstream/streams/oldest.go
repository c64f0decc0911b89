package streams

import (
	"cmp"
	"container/heap"

	"github.com/sluicemq/sluice/spool"
)

// oldest goes through the held messages of some streams in the order of the log, for as long as
// more is true of the next one's log offset and of what came before it.
func (t *Table) oldest(of func(*Stream) bool, more func(next int64, sofar amount) bool) (cut, error) {
	var h fronts
	t.mu.Lock()
	for _, a := range t.list {
		if a.first != unplaced && a.held.messages > 0 && of(a.stream) {
			h = append(h, &front{account: a, at: a.head, next: a.first})
		}
	}
	t.mu.Unlock()
	heap.Init(&h)
	ahead := min(max(1<<15/(len(h)+1), 2), 512) // a megabyte for all together
	c, sofar := cut{}, amount{}
	var failure error
	for len(h) > 0 && sofar.messages < cutAtOnce && more(h[0].next, sofar) {
		f := h[0]
		if len(f.entries) > 0 {
			if sofar.messages++; !f.entries[0].Gap {
				sofar.bytes += int64(f.entries[0].Size)
			}
			f.at, f.entries = f.at+1, f.entries[1:]
			c[f.account] = f.at
		}
		if len(f.entries) == 0 {
			var err error
			count := min(int64(ahead), f.account.queue.DispatchedMax()-f.at) // a send may be waiting
			f.entries, err = t.spool.Entries(f.account.queue, f.at, int(count))
			if failure = cmp.Or(failure, err); len(f.entries) == 0 || f.at < f.account.queue.Min() {
				heap.Pop(&h)
				continue
			}
		}
		f.next = f.entries[0].LogOffset
		heap.Fix(&h, 0)
	}
	return c, failure
}

// A front is how far oldest has come in one queue.
type front struct {
	account *account
	at      int64         // queue offset of the next message
	next    int64         // its log offset
	entries []spool.Entry // from at on, as far as they are read
}

// fronts is a heap with the oldest on top.
type fronts []*front

func (h *fronts) Len() int           { return len(*h) }
func (h *fronts) Less(i, j int) bool { return (*h)[i].next < (*h)[j].next }
func (h *fronts) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *fronts) Push(f any)         { *h = append(*h, f.(*front)) }

func (h *fronts) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
