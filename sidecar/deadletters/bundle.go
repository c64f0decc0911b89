package deadletters

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A bundle is one letter with many messages of a queue that have not been tried. Its header describes the first, and
// its file has all their records. It takes two flushes and one entry, whatever their number. The courier unpacks it
// a flight at a time, and only into half of the places for letters, so that lanes can still park.

// unpackDelay leaves the link to the lane while that looks for the end of its run.
const unpackDelay = 30 * time.Second

// SetAside keeps messages of one queue that lie within a run of refusals, and sends them in the background. They are
// durable on return. Hold does not know them, so a lane may repeat them after a crash. It fails with ErrFull at the limits.
func (s *Store) SetAside(ctx context.Context, upstream string, ms []message.Message) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	defer s.wake()
	s.bundledAt = time.Now()
	h, records, err := bundleOf(upstream, ms)
	if err == nil {
		err = s.makeRoomLocked(ctx, h.Bytes)
	}
	if err != nil {
		return err
	}
	return s.addLocked(&entry{h, bundled}, records)
}

func bundleOf(upstream string, ms []message.Message) (h header, records []byte, err error) {
	for i := 0; i < len(ms) && err == nil; i++ {
		records, err = message.AppendRecord(records, &ms[i], false)
	}
	h = headerOf(upstream, &ms[0], nil, records)
	h.More, h.Last = len(ms)-1, ms[len(ms)-1].QueueOffset
	if h.More > 0 {
		h.Reason = fmt.Sprintf("%d messages within a run of refusals, not tried yet", len(ms))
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
	busy := s.fronts(upstream)
	s.disk.Lock()
	defer s.disk.Unlock()
	if wait := time.Until(s.bundledAt.Add(unpackDelay)); wait > 0 {
		return time.After(wait), nil
	}
	bundles := slices.DeleteFunc(slices.Clone(s.index.letters), func(e *entry) bool { return e.stage != bundled })
	room := (s.current().MaxMessages+1)/2 - len(s.index.letters) + len(bundles)
	for _, e := range bundles {
		if _, sending := busy[e.source()]; e.Upstream != upstream || sending || room <= 0 {
			continue
		}
		n := min(room, flightLetters)
		if err := s.unpackLocked(ctx, e, n); err != nil {
			return nil, err
		}
		busy[e.source()], room = *e, room-n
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
			err = s.addLocked(&entry{h, waiting}, record)
		}
		if err != nil {
			return err
		}
	}
	return s.moveLocked(done, e)
}

func (s *Store) repackLocked(e *entry, rest []message.Message) error {
	h, records, err := bundleOf(e.Upstream, rest)
	if err != nil {
		return err
	}
	h.ID = e.ID
	err = s.folder.write(h, bundled, records)
	if err != nil { // the file may have been replaced all the same
		if saved, _, _ := s.folder.header(e.ID, bundled); saved.Sum != h.Sum {
			return err
		}
	}
	s.update(func() { e.header, s.index.bytes = h, s.index.bytes+h.Bytes-e.Bytes })
	return err
}
