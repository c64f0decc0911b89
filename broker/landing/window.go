package landing

import (
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

const (
	// windowTime is how long the cursors of keys and producers are kept at least, unless there are too many. It counts
	// only while the table runs, so neither a wrong date nor a host that is off shortens it.
	windowTime = 24 * time.Hour
	// shortWindow is too little for the usual retries of a client.
	shortWindow = time.Minute
)

// windowShort is reported when so many message ids or idempotency keys arrive that each is remembered for less than a minute.
var windowShort = health.Kind{Code: "deduplication-window-short", Severity: health.Notice,
	Fix: "Give one Idempotency-Key to a whole batch, send with the Go SDK, or spread the load over more hosts."}

// A request is the latest one of a Key or Producer cursor.
type request struct {
	next, fingerprint int64
	first, end        int64 // its records are between these log offsets
}

const requestBytes = len(ID{}) + 4*8

// A window keeps the latest cursors in two generations. When the young one is full or windowTime old, it
// replaces the old one. So a window has at most twice its limit, and needs neither timestamps nor a search for the oldest.
type window struct {
	limit      int
	young, old map[ID]request // old is never modified
	age        time.Duration  // of young
	short      bool           // old was filled within shortWindow, and so was the generation before it
}

func (t *Table) window(k Kind) *window {
	if k == Key {
		return &t.keys
	}
	return &t.producers
}

func (w *window) get(id ID) (request, bool) {
	r, ok := w.young[id]
	if !ok {
		r, ok = w.old[id]
	}
	return r, ok
}

// advance ignores a mark that is before the cursor: a replay may begin before the snapshot's last records.
func (w *window) advance(m Mark, first, end int64) {
	r, known := w.get(m.Cursor)
	if known && m.Sequence < r.next && end <= r.end {
		return
	}
	if !known || r.fingerprint != m.Fingerprint || m.Sequence < r.next {
		r = request{fingerprint: m.Fingerprint, first: first}
	}
	r.next, r.end = m.Sequence+1, end
	if w.young == nil {
		w.young = map[ID]request{}
	}
	w.young[m.Cursor] = r
	if len(w.young) >= w.limit {
		w.short = w.old != nil && w.age < shortWindow
		w.young, w.old, w.age = nil, w.young, 0
	}
}

// pass lets time go by.
func (w *window) pass(d time.Duration) {
	w.age += d
	w.short = w.short && w.age < shortWindow
	if w.age >= windowTime {
		w.young, w.old, w.age = nil, w.young, 0
	}
}

// A savedWindow is a window in the snapshot. Each request is id 16, next 8, fingerprint 8, first 8, end 8; big-endian.
type savedWindow struct {
	Young   []byte `json:"young,omitempty"`
	Old     []byte `json:"old,omitempty"`
	Seconds int64  `json:"seconds,omitempty"` // the age of Young

	old map[ID]request // to be encoded without the table's lock
}

func (w *window) saved() savedWindow {
	if len(w.young)+len(w.old) == 0 {
		return savedWindow{}
	}
	return savedWindow{Young: encodeRequests(w.young), Seconds: int64(w.age / time.Second), old: w.old}
}

func (s *savedWindow) valid() bool {
	return len(s.Young)%requestBytes == 0 && len(s.Old)%requestBytes == 0
}

func (w *window) load(s *savedWindow) {
	w.young, w.old, w.age = decodeRequests(s.Young), decodeRequests(s.Old), time.Duration(s.Seconds)*time.Second
}

func encodeRequests(requests map[ID]request) []byte {
	b := slices.Grow([]byte(nil), len(requests)*requestBytes)
	for id, r := range requests {
		b = appendEntry(b, id, r.next, r.fingerprint, r.first, r.end)
	}
	return b
}

func decodeRequests(b []byte) map[ID]request {
	if len(b) == 0 {
		return nil
	}
	requests := make(map[ID]request, len(b)/requestBytes)
	for r := range slices.Chunk(b, requestBytes) {
		requests[ID(r)] = request{next: entryWord(r, 0), fingerprint: entryWord(r, 1), first: entryWord(r, 2), end: entryWord(r, 3)}
	}
	return requests
}

// passTime ages both windows.
func (t *Table) passTime(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys.pass(d)
	t.producers.pass(d)
	t.short.Store(t.keys.short || t.producers.short)
}

// Problems implements health.Part.
func (t *Table) Problems() []health.Problem {
	if !t.short.Load() {
		return nil
	}
	return []health.Problem{windowShort.Problemf("",
		"more than %d new ids or keys arrive per minute, so a send that is repeated a minute later can be stored twice", t.o.Window)}
}
