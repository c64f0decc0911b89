package deadletters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A bundle is one letter with many messages of a queue. Its header describes the first, and its file has all their
// records. It takes two flushes and one place, whatever their number.
//
//	SetAside ─▶ bundled ─ unpack ─▶ waiting letters ─▶ refused letters ─ fold ─▶ folded ─ Replay ─▶ bundled
//
// The courier unpacks a flight at a time, and only into half of the places, so that lanes can still park.

// The size of a folded bundle.
const minFolded, maxFolded, maxFoldedBytes = 64, 1024, 1 << 20

// unpackDelay leaves the link to the lane while that looks for the end of its run.
const unpackDelay = 30 * time.Second

// SetAside keeps messages of one queue that lie within a run of refusals, and sends them in the background. They are
// durable on return. Hold does not know them, so a lane may repeat them after a crash. It fails with ErrFull at the limits.
func (s *Store) SetAside(ctx context.Context, upstream string, ms []message.Message) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	defer s.wake()
	h, records, err := bundleOf(upstream, ms)
	if err == nil {
		err = s.makeRoomLocked(ctx, h.Bytes)
	}
	if err == nil {
		err = s.addLocked(&entry{header: h, stage: bundled}, records)
	}
	if err == nil {
		s.bundledAt = time.Now()
	}
	return err
}

func bundleOf(upstream string, ms []message.Message) (h header, records []byte, err error) {
	for i := 0; i < len(ms) && err == nil; i++ {
		records, err = message.AppendRecord(records, &ms[i], false)
	}
	h = headerOf(upstream, &ms[0], nil, records)
	if len(ms) > 1 {
		h.More, h.Last, h.Reason = len(ms)-1, ms[len(ms)-1].QueueOffset, fmt.Sprintf("a bundle of %d messages", len(ms))
	}
	return h, records, err
}

// messagesOf decodes records that have passed their checksum.
func messagesOf(records []byte) (ms []message.Message) {
	_ = message.EachRecord(records, func(record []byte) bool {
		ms = append(ms, message.Message{})
		return message.Decode(record, &ms[len(ms)-1]) == nil
	})
	return ms
}

// unpack unpacks the next messages for each queue of an upstream that has nothing else to send. If it is too early
// for that, it returns a channel that fires when it is time.
func (s *Store) unpack(ctx context.Context, upstream string) (<-chan time.Time, error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	if wait := time.Until(s.bundledAt.Add(unpackDelay)); wait > 0 {
		return time.After(wait), nil
	}
	bundles := slices.DeleteFunc(slices.Clone(s.index.letters), func(e *entry) bool { return e.stage != bundled })
	if len(bundles) == 0 {
		return nil, nil
	}
	busy := s.fronts(upstream)
	room := func() int { return (s.current().MaxMessages+1)/2 - len(s.index.letters) + len(bundles) }
	for _, e := range bundles {
		if _, sending := busy[e.source()]; e.Upstream != upstream || sending {
			continue
		}
		for room() <= 0 {
			if ok, err := s.foldLocked(); !ok {
				return time.After(unpackDelay), err // a cursor may not be durable yet
			}
		}
		if err := s.unpackLocked(ctx, e, min(room(), flightLetters)); err != nil {
			return nil, err
		}
		busy[e.source()] = *e
	}
	return nil, nil
}

// unpackLocked makes at most n letters of a bundle's first messages, and then removes those from it. After a power cut
// in between, it finds their letters and only removes them; see passedLocked.
func (s *Store) unpackLocked(ctx context.Context, e *entry, n int) error {
	_, records, err := s.folder.read(e)
	if errors.Is(err, errDamaged) {
		return s.writeOffLocked(ctx, e)
	} else if err != nil {
		return err
	}
	for ms := messagesOf(records); len(ms) > 0; ms = ms[1:] {
		if s.index.judge(e.Upstream, &ms[0], nil) == taken {
			continue
		}
		if n <= 0 {
			return s.repackLocked(e, ms)
		}
		n--
		h, record, err := bundleOf(e.Upstream, ms[:1])
		if err == nil {
			h.Leftover, h.RetryUntil = e.Leftover, e.RetryUntil
			err = s.addLocked(&entry{header: h, stage: waiting, replayed: e.replayed}, record)
		}
		if err != nil {
			return err
		}
	}
	defer s.wake() // for the next bundle
	return s.removeLocked([]*entry{e})
}

func (s *Store) repackLocked(e *entry, rest []message.Message) error {
	h, records, err := bundleOf(e.Upstream, rest)
	if err != nil {
		return err
	}
	h.ID, h.Leftover, h.RetryUntil = e.ID, e.Leftover, e.RetryUntil
	return s.rewriteLocked(e, h, records)
}

// foldLocked frees places by making a bundle of refused letters, and reports whether it did. A power cut can leave both
// the bundle and some of the letters. A replay of them all still sends each message once; see unpackLocked.
func (s *Store) foldLocked() (ok bool, err error) {
	var letters []*entry
	var ms []message.Message
	for _, e := range s.foldableLocked() {
		if m, _, err := s.folder.read(e); err == nil { // a replay reports a damaged one
			letters, ms = append(letters, e), append(ms, m)
		}
	}
	if len(letters) < minFolded {
		return false, nil
	}
	slices.SortFunc(ms, func(a, b message.Message) int { return cmp.Compare(a.QueueOffset, b.QueueOffset) })
	h, records, err := bundleOf(letters[0].Upstream, ms)
	h.Leftover, h.RetryUntil = letters[0].Leftover, letters[0].RetryUntil
	written := func(e *entry) bool {
		return e.stage == folded && e.queue() == h.queue() && e.origin() == h.origin() && e.Sum == h.Sum
	}
	if err == nil && !slices.ContainsFunc(s.index.letters, written) { // by an attempt that could not remove the letters
		err = s.addLocked(&entry{header: h, stage: folded}, records)
	}
	if err == nil {
		err = s.removeLocked(letters)
	}
	return err == nil, err
}

// A class is the letters of a queue that may share a bundle.
type class struct {
	queue
	leftover, retried bool
}

// foldableLocked returns the oldest refused letters of the class that has most. None blocks a key, and their lane
// cannot bring them again.
func (s *Store) foldableLocked() (most []*entry) {
	letters, bytes, starts := map[class][]*entry{}, map[class]int64{}, s.laneStarts()
	for _, e := range s.index.letters {
		q := class{e.queue(), e.Leftover, !e.RetryUntil.IsZero()}
		if e.stage != parked || e.sendable() || e.Line != "" || e.Offset >= starts[q.queue] || len(letters[q]) == maxFolded || bytes[q]+e.Bytes > maxFoldedBytes {
			continue
		}
		letters[q], bytes[q] = append(letters[q], e), bytes[q]+e.Bytes
		if len(letters[q]) > len(most) {
			most = letters[q]
		}
	}
	return most
}
