package http

import (
	"hash/maphash"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

const (
	// maxWrites bounds each of the two generations of a writeHistory. A write takes two entries.
	maxWrites = 1 << 16
	// allSenders is the weight of a sender that excludes the others.
	allSenders = 1 << 30
)

// A writeHistory knows the newest stored writes of documents with ids, by the log offsets of their messages. It is not
// saved, because a restored copy would lack the later writes. All upstreams of a route share the preferred one's.
type writeHistory struct {
	// sending is held from the look-up of a write until its outcome is recorded. A dead letter's retry holds all of it.
	sending *semaphore.Weighted
	seed    maphash.Seed

	mu            sync.Mutex
	recent, older map[uint64]int64 // by the hash of a writeKey
	forgottenTo   int64            // the highest offset that is no longer in them
	watchedFrom   map[queue]int64  // the lowest offset that a queue's forwarder has sent
}

type queue struct {
	topic string
	id    int
}

func queueOf(s forward.Source) queue { return queue{s.Topic, s.Queue} }

// A writeKey selects writes. Without a source and an index, it stands for all with the id, since an index can have several names.
type writeKey struct {
	source, index, id string
	deletes           bool // only those
}

func newWriteHistory(forward.Storage) (*writeHistory, error) {
	return &writeHistory{
		sending: semaphore.NewWeighted(allSenders), seed: maphash.MakeSeed(),
		recent: map[uint64]int64{}, watchedFrom: map[queue]int64{},
	}, nil
}

// watch notes that the forwarder of a queue sends a message, so that the history will learn of all later ones.
func (h *writeHistory) watch(q queue, offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if from, ok := h.watchedFrom[q]; !ok || offset < from {
		h.watchedFrom[q] = offset
	}
}

// record adds a write that the server has stored.
func (h *writeHistory) record(source string, w httpapi.Write, offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, key := range [...]writeKey{{source: source, index: w.Index, id: w.ID}, {id: w.ID}} {
		h.raiseLocked(key, offset)
		if w.Action == "delete" {
			key.deletes = true
			h.raiseLocked(key, offset)
		}
	}
}

func (h *writeHistory) raiseLocked(key writeKey, offset int64) {
	if len(h.recent) >= maxWrites {
		for _, forgotten := range h.older {
			h.forgottenTo = max(h.forgottenTo, forgotten)
		}
		h.recent, h.older = map[uint64]int64{}, h.recent
	}
	hash := maphash.Comparable(h.seed, key)
	h.recent[hash] = max(h.recent[hash], offset)
}

// hasLaterLocked leaves it to the server to refuse the creation of a document that exists.
func (h *writeHistory) hasLaterLocked(key writeKey, action string, offset int64) bool {
	key.deletes = action == "create"
	hash := maphash.Comparable(h.seed, key)
	return max(h.recent[hash], h.older[hash]) > offset
}

// overtaken reports whether a source has stored a later write of the same document. An operator's replay is another source.
func (h *writeHistory) overtaken(source string, w httpapi.Write, offset int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.hasLaterLocked(writeKey{source: source, index: w.Index, id: w.ID}, w.Action, offset)
}

// mayBeOvertaken reports whether a later write with the id of a dead letter's write is stored, or may be.
func (h *writeHistory) mayBeOvertaken(q queue, w httpapi.Write, offset int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	from, watched := h.watchedFrom[q]
	unknown := !watched || offset < from || offset < h.forgottenTo
	return unknown && w.Action != "create" || h.hasLaterLocked(writeKey{id: w.ID}, w.Action, offset)
}
