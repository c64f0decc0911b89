package uploads

import (
	"fmt"
	"math"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A TooLargeError says that a file does not fit into the spool or into its stream.
type TooLargeError struct {
	Coded *protocol.Error
	// Transient means that it may fit later, because a backlog or other files on the disk have the space.
	Transient bool
}

func (e *TooLargeError) Error() string { return e.Coded.Remark }
func (e *TooLargeError) Unwrap() error { return e.Coded }

var errTooMany = health.OverLimit("uploads", protocol.Busy("%d uploads are in progress or not closed yet; send again later", maxOpen))

// A claim is the space of an upload in progress.
type claim struct {
	stream   *streams.Stream
	size     int64 // of the file, as far as it is known
	overhead int64 // bytes of its stored records besides their data
	unread   int64 // bytes that the spool kept only for local consumers when it began
}

// recordOverhead returns an upper bound of the bytes that the record of a piece has besides its body.
func recordOverhead(topic string, m *ingest.Message) int64 {
	const headerAndID = 256
	return int64(headerAndID + len(topic) + len(m.Encoded) + len(m.OrderingKey))
}

// admit adds an upload to the table, and claims space for size bytes.
func (t *Table) admit(u *openUpload, size int64) error {
	u.claim = claim{stream: t.o.Router.Streams.Of(u.Topic), unread: t.unreadBytes()}
	t.mu.Lock()
	full := len(t.open) >= maxOpen
	if !full {
		t.open = append(t.open, u)
	}
	t.mu.Unlock()
	if full {
		return errTooMany
	}
	return t.extend(u, size)
}

// extend returns an error unless an upload may have size bytes. It raises the upload's claim to that.
//
// The uploads in progress may together claim half of the space that would be free without them. A claim that has been
// granted fails only if other messages take its space, and before the store would drop any of them.
func (t *Table) extend(u *openUpload, size int64) error {
	// What the uploads have stored is read before the free space, so that a concurrent batch cannot count as free twice.
	t.mu.Lock()
	granted := u.claim.size
	u.claim.size = max(granted, size)
	all, ofStream := t.usageLocked(u, nil), t.usageLocked(u, u.claim.stream)
	t.mu.Unlock()

	policy := u.claim.stream.Policy()
	messages, bytes := t.o.Router.Streams.Held(u.claim.stream)
	free, reserve := t.spoolSpace(t.o.Router.Streams.HeldBytes() + u.claim.unread)
	inSpool, inStream := free+all.stored, t.streamSpace(policy, messages, bytes)+ofStream.stored
	spoolLimit, streamLimit := inSpool-reserve, inStream
	if size > granted {
		spoolLimit, streamLimit = min(spoolLimit, inSpool/2), inStream/2
	}
	spoolLimit -= all.claimedByOthers
	streamLimit -= ofStream.claimedByOthers
	limit := int64(max(min(spoolLimit, streamLimit), 0))
	if max(granted, size) <= limit {
		return nil
	}

	t.mu.Lock()
	u.claim.size = granted
	t.mu.Unlock()
	place := "the spool (store.max_bytes, or its disk)"
	if streamLimit < spoolLimit {
		place = fmt.Sprintf("stream %s (max_bytes, max_messages)", policy.Name)
	}
	if size <= granted {
		return ingest.Unavailable(fmt.Errorf("other messages have taken the space for the file in %s", place))
	}
	empty, _ := t.spoolSpace(0)
	return &TooLargeError{
		Coded: protocol.Errorf(protocol.MessageIllegal,
			"the file has more than the %d bytes that fit now: uploads may take at most half of the free space of %s", limit, place),
		Transient: t.o.Spool.DiskFull() || float64(size) <= min(empty-reserve, empty/2, t.streamSpace(policy, 0, 0)/2),
	}
}

// A usage sums up some uploads in progress, in bytes.
type usage struct{ stored, claimedByOthers float64 }

// usageLocked sums up the uploads of a stream, or of all streams if that is nil.
func (t *Table) usageLocked(own *openUpload, stream *streams.Stream) (sum usage) {
	for _, u := range t.open {
		if u.Error != "" || stream != nil && u.claim.stream != stream {
			continue
		}
		sum.stored += float64(u.Offset + u.claim.overhead)
		if u != own {
			sum.claimedByOthers += float64(u.claim.size)
		}
	}
	return sum
}

// spoolSpace returns how many bytes that cannot be compressed the spool takes besides held ones. Within the last reserve
// bytes of those it may begin to drop messages, because it uses only whole segments and makes space before it is full.
func (t *Table) spoolSpace(held int64) (free, reserve float64) {
	capacity, ratio := t.o.Spool.Outlook()
	ratio = max(ratio, 1)
	size := float64(capacity) / ratio
	segment := min(float64(t.o.Spool.SegmentBytes()), size/4)
	return size - float64(held)/ratio, segment + max(size/8, segment)/2
}

// streamSpace returns how many bytes of pieces the limits of a stream allow besides held messages and bytes.
func (t *Table) streamSpace(p *streams.Policy, messages, bytes int64) float64 {
	free := math.Inf(1)
	if p.MaxBytes != deletion.Unlimited {
		free = float64(p.MaxBytes - bytes)
	}
	if p.MaxMessages > 0 {
		free = min(free, float64(p.MaxMessages-messages)*float64(t.pieceSize))
	}
	return free
}

// unreadBytes estimates what the spool keeps for local consumers beyond what its cursors hold. A full store would delete it.
func (t *Table) unreadBytes() (sum int64) {
	first := map[*spool.Queue]int64{}
	for _, unread := range t.o.Unread() {
		q := t.o.Spool.Queue(unread.Topic, unread.Queue)
		from, known := first[q]
		if !known || unread.From < from {
			first[q] = unread.From
		}
	}
	for q, from := range first {
		held := q.DispatchedMax()
		for _, cursor := range q.Cursors() {
			held = min(held, cursor.Offset())
		}
		_, all, _ := t.o.Router.Streams.Backlog(q, from)
		_, counted, _ := t.o.Router.Streams.Backlog(q, held)
		sum += max(all-counted, 0)
	}
	return sum
}
