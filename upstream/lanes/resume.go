package lanes

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"reflect"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// A roll-back removes the cursors of a new lane, so that they retain no messages. If the same lane returns, it continues
// where it was, and its upstream gets no message twice. Any doubt makes it begin with the oldest message instead, so
// a power cut before the positions are saved loses nothing.

// A bookmark is the position of a cursor that a roll-back has removed.
type bookmark struct {
	Offset int64 `json:"offset"`
	// Last is the checksum of the message before Offset. A new topic of the same name, or a log that has lost its tail,
	// has another message there.
	Last uint32 `json:"last"`
}

// bookmarkKey identifies a queue, with what a lane does to its messages and where it takes them.
func bookmarkKey(r *rule, destination string, q *spool.Queue) string {
	course := sha256.Sum256(fmt.Appendf(nil, "%q", []string{destination, r.Rename, r.Filter, r.Body, fmt.Sprintf("%q%q", r.Set, r.Remove)}))
	return fmt.Sprintf("%s/%d/%x", q.Topic(), q.ID(), course[:8])
}

// treatsAlike reports whether two rules do the same with a topic that both match.
func treatsAlike(r, other lanerule.Rule) bool {
	r.Topics, other.Topics = nil, nil
	return reflect.DeepEqual(r, other)
}

// keepBookmarks replaces the bookmarks of an upstream with the positions of its cursors under an old plan.
func (s *Set) keepBookmarks(name, destination string, old *plan, cursors []*spool.Cursor) {
	var marks map[string]bookmark
	for _, c := range cursors {
		q, offset := c.Queue(), c.Offset()
		last, found := s.checksumBefore(q, offset)
		if !found {
			continue
		}
		if marks == nil {
			marks = map[string]bookmark{}
		}
		marks[bookmarkKey(old.rules.of(q.Topic()).to(name), destination, q)] = bookmark{offset, last}
	}
	s.saveHistory(func(all records) {
		r := all[name]
		r.Bookmarks = marks
		all[name] = r
	})
}

// resumeOffset returns the offset of a lane's bookmark, or else that of the oldest message.
func (s *Set) resumeOffset(r *rule, q *spool.Queue) int64 {
	known := s.history.load()[r.Upstream]
	if len(known.Bookmarks) == 0 {
		return q.Min()
	}
	mark := known.Bookmarks[bookmarkKey(r, known.Destination, q)]
	last, found := s.checksumBefore(q, mark.Offset)
	if !found || last != mark.Last {
		return q.Min()
	}
	return mark.Offset
}

func (s *Set) checksumBefore(q *spool.Queue, offset int64) (sum uint32, found bool) {
	if offset <= q.Min() {
		return 0, false
	}
	entries, err := s.spool.Entries(q, offset-1, 1)
	if err != nil || len(entries) == 0 || entries[0].Gap {
		return 0, false
	}
	var read spool.Records
	defer read.Release()
	if s.spool.ReadAt(entries[0].LogOffset, &read) != nil {
		return 0, false
	}
	return crc32.ChecksumIEEE(read.AppendTo(nil)), read.Err() == nil
}
