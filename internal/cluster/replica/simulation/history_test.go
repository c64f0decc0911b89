package simulation

import (
	"bytes"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/spool/segment"
)

// An entry is a message. Its body begins with the term in which it was sent, and a slash.
type entry struct {
	body      string
	logOffset int64
}

func (e entry) String() string {
	return strings.TrimSpace(e.body) + " at log offset " + strconv.FormatInt(e.logOffset, 10)
}

func (e entry) term() int64 {
	text, _, _ := strings.Cut(e.body, "/")
	term, _ := strconv.ParseInt(text, 10, 64) // a damaged body differs from the acknowledged one
	return term
}

// A progress is a number of messages and a version of the state file.
type progress struct{ messages, version int64 }

func (p progress) covers(o progress) bool { return p.messages >= o.messages && p.version >= o.version }

func (p progress) join(o progress) progress {
	return progress{max(p.messages, o.messages), max(p.version, o.version)}
}

// A history is all that clients have been told. It checks each addition against the rest.
type history struct {
	failf func(format string, args ...any)

	mu sync.Mutex
	// log has the messages that were acknowledged or read, by queue offset.
	log map[int64]entry
	// committed has, by term, how far the writes of that term were acknowledged or read.
	committed map[int64]progress
	// masters has who first served each term, and inherited what it had then.
	masters   map[int64]*node
	inherited map[int64]progress
	// readTo is the last position of each replica's consumer.
	readTo map[*node]int64
}

func newHistory(failf func(string, ...any)) *history {
	return &history{
		failf: failf, log: map[int64]entry{}, committed: map[int64]progress{},
		masters: map[int64]*node{}, inherited: map[int64]progress{}, readTo: map[*node]int64{},
	}
}

// observe adds a message that a client has read, or has had acknowledged.
func (h *history) observe(n *node, verb string, offset int64, e entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch known, ok := h.log[offset]; {
	case !ok:
		h.log[offset] = e
		h.commit(n, e.term(), progress{messages: offset + 1})
	case known != e:
		h.failf("two messages at offset %d: %s %s %s, but it was %s", offset, n, verb, e, known)
	}
}

// noteSave adds a version of the state file whose save has succeeded.
func (h *history) noteSave(n *node, term, version int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.commit(n, term, progress{version: version})
}

func (h *history) commit(n *node, term int64, p progress) {
	h.committed[term] = h.committed[term].join(p)
	for later, had := range h.inherited {
		if later > term && !had.covers(p) {
			h.failf("two masters: %s has committed %+v in term %d, but term %d began with %+v", n, p, term, later, had)
		}
	}
}

// takeOffice adds the start of a service. A delayed one may begin after a later term has.
func (h *history) takeOffice(n *node, term, messages, version int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	has := progress{messages, version}
	for earlier, p := range h.committed {
		if earlier <= term && !has.covers(p) {
			h.failf("data is lost: %s serves term %d with %+v, but term %d has committed %+v", n, term, has, earlier, p)
		}
	}
	switch first := h.masters[term]; {
	case first == nil:
		h.masters[term], h.inherited[term] = n, has
	case first != n:
		h.failf("two masters: %s and %s serve term %d", first, n, term)
	}
}

func (h *history) noteRead(n *node, next int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readTo[n] = next
}

func (h *history) positions() map[*node]int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.readTo)
}

// masterOf returns the replica that has served a term, or nil.
func (h *history) masterOf(term int64) *node {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.masters[term]
}

// lastMaster returns the replica that has served the highest term.
func (h *history) lastMaster() *node {
	h.mu.Lock()
	defer h.mu.Unlock()
	var last int64
	for term := range h.masters {
		last = max(last, term)
	}
	return h.masters[last]
}

// total returns all that is committed, and the last message of it.
func (h *history) total() (all progress, last entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.committed {
		all = all.join(p)
	}
	return all, h.log[all.messages-1]
}

// recordHeader bounds the bytes before the body of a record.
const recordHeader = 128

// hasFlushed reports whether a message would survive the worst power cut on a replica's disk.
func (n *node) hasFlushed(e entry) bool {
	within := e.logOffset % segmentBytes
	name := filepath.Join(storeDir, "commitlog", segment.FileName(e.logOffset-within))
	return bytes.Contains(n.currentDisk().ReadDurable(name, within, recordHeader+len(e.body)), []byte(e.body))
}

// stateVersion returns the version of the state file that would survive the worst power cut, or 0.
func (n *node) stateVersion() int64 {
	const maxDigits = 19
	for _, path := range []string{statePath, statePath + ".bak"} {
		text := bytes.TrimRight(n.currentDisk().ReadDurable(path, 0, maxDigits), "\x00")
		if version, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return version
		}
	}
	return 0
}
