package commitlog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
)

// A file of retained records never changes, so its damage is not repaired in place. A reader gets those records from
// a peer instead, whenever it comes to them.

const (
	// RepairPatience is how long readers wait for peers that do not respond.
	RepairPatience = 5 * time.Second
	// One request asks for remoteBytes, and the last maxRemoteRanges responses stay in memory.
	remoteBytes, maxRemoteRanges = 128 << 10, 8
	// remoteLifetime is how long a response counts.
	remoteLifetime = time.Minute
)

// An AskPeers returns the result of the peer whose ReadIntact for [from, to) starts first. Without data, start is to.
// It fails if a peer that may have an earlier start does not respond within RepairPatience.
type AskPeers func(from, to int64) (start int64, data []byte, err error)

type remoteRecords struct {
	mu     longlock.Mutex
	ranges []remoteRange
	gaveUp time.Time // when a reader last ran out of patience
}

// A remoteRange says that no peer has a record in [from, start), and has those from start on.
type remoteRange struct {
	from, start int64
	data        []byte
	at          time.Time
}

// Remote sets v to a peer's record at an offset before the segments, unverified. It returns ErrNoRecord if no peer
// can supply it, and ErrRepairing if that is not known yet.
func (p *Repairs) Remote(offset int64, v *message.View) error {
	ask, r := p.ask.Load(), &p.remote
	switch {
	case !p.log.dir.HasPeers:
		return ErrNoRecord
	case ask == nil:
		return ErrRepairing
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.ranges, func(known remoteRange) bool {
		return known.from <= offset && offset < known.start+int64(len(known.data)) && time.Since(known.at) < remoteLifetime
	})
	if i < 0 {
		segmentEnd := offset + 1 + (p.log.Base()-offset-1)%p.log.SegmentBytes() // a peer searches only one
		if err := r.fetch(*ask, offset, min(offset+remoteBytes, segmentEnd)); err != nil {
			return err
		}
		i = len(r.ranges) - 1
		p.log.logger.Warn("records in held/ are damaged; asked the other replicas", "offset", offset, "supplied", r.ranges[i].start == offset)
	}
	if known := r.ranges[i]; offset < known.start || !viewAt(known.data[offset-known.start:], offset, v) {
		return ErrNoRecord
	}
	return nil
}

// fetch appends the range that begins at an offset.
func (r *remoteRecords) fetch(ask AskPeers, offset, to int64) error {
	if time.Since(r.gaveUp) < RepairPatience {
		return ErrNoRecord
	}
	start, data, err := ask(offset, to)
	if errors.Is(err, context.Canceled) {
		return ErrRepairing
	}
	if err != nil {
		r.gaveUp = time.Now()
		return ErrNoRecord
	}
	r.ranges = append(slices.Delete(r.ranges, 0, len(r.ranges)/maxRemoteRanges), remoteRange{offset, start, data, time.Now()})
	return nil
}

// readRetained is ReadIntact before the segments.
func (p *Repairs) readRetained(from, to int64, maxBytes int) (start int64, data []byte, err error) {
	files := p.log.retained.Files()
	for i, _ := held.Search(files, from); i < len(files) && files[i].From < to && data == nil && err == nil; i++ {
		err = p.log.Reader.ScanRetained(files[i], from, func(v *message.View) bool {
			if data == nil {
				start = v.PhysicalOffset()
			}
			fits := v.PhysicalOffset() == start+int64(len(data)) && v.PhysicalOffset() < to && (data == nil || len(data)+v.Size() <= maxBytes)
			if fits {
				data = append(data, v.Bytes()...)
			}
			return fits
		}, nil)
		if errors.Is(err, held.ErrNoFile) { // deleted just now
			err = nil
		}
	}
	return start, data, err
}
