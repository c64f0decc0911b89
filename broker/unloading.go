package broker

import (
	"errors"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// An unloading takes the messages of one landing request into the log, up to the first that
// is refused.
type unloading struct {
	*lander
	staged  *staging
	conn    *remoting.Conn
	req     *protocol.Command
	header  protocol.LandMessagesRequest
	topic   string
	origin  string // the edge that its messages name
	queueID int32
	last    landing.Mark // of the message staged last

	born   int64 // when the message staged last was born, in ms since 1970
	landed int
	end    int64 // log offset behind them
}

// maxLandPiece is how many messages are appended at once.
const maxLandPiece = 4096

func (u *unloading) run() (err error) {
	h := &u.header
	if err := u.req.DecodeHeader(h); err != nil {
		return err
	}
	if u.last.Cursor, err = cursorOf(u.conn, u.req, &h.OpenLandingRequest); err != nil {
		return err
	}
	if err := u.checkRelease(u.conn, u.req, &h.OpenLandingRequest); err != nil {
		return err
	}
	topic, queueID, err := u.admit([]byte(h.Topic), []byte(message.TopicAutoCreate), h.QueueID, 0, false)
	if err != nil {
		return err
	}
	if err := u.backpressure(edgeQueueOf(u.conn, &h.OpenLandingRequest)); err != nil {
		return err
	}
	u.topic, u.queueID = topic.Name, queueID
	u.origin = u.originFor(u.conn, h.Edge)
	if h.Compression == "" {
		return u.store(u.req.Body)
	}
	buffer := u.budget.Buffer(plainSize(h) + 1) // Decompress uses one more byte to detect excess
	defer u.budget.Recycle(buffer)
	plain, err := cargo.Decompress(buffer.Bytes, h.Compression, u.req.Body, int(h.Size))
	if err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	return u.store(plain)
}

// store appends entries in pieces that fit into a segment. A piece is stored whole or not at all,
// so no message is stored after one that failed.
func (u *unloading) store(entries []byte) error {
	// Records are larger than entries. A staging that outgrew its size class would be recycled to another pool, and never reused.
	piece := pieceFootprint(countEntries(entries), len(entries))
	u.staged = u.borrow(piece.records)
	defer u.staged.recycle()
	u.staged.grow(piece)
	s, after, most := u.staged, u.header.After, maxLandPiece
	for len(entries) > 0 {
		s.reset()
		u.last.Sequence = after - 1
		rest, n, rejected := entries, 0, error(nil)
		_, err := s.request(u.topic, func() error {
			for ; len(rest) > 0 && rejected == nil && n < most; n = s.batch.Len() {
				rest, rejected = u.stageNext(rest)
			}
			return nil // the messages before a rejected one are stored
		})
		switch {
		case n == 0:
			return rejected
		case n > 1 && errors.Is(err, spool.ErrTooLarge):
			most = n / 2
			continue
		case err != nil:
			return err
		}
		// The table appends under its lock, so that the cursor and the log advance together.
		if err := u.cursors.Append(&s.batch, u.header.Ticket, after, u.last); err != nil {
			return err
		}
		u.count(tally{in: s.statsOf(u.topic), messages: int64(n), bytes: int64(s.batch.Size()), requests: 1})
		u.landed, u.end = u.landed+n, s.batch.End()
		if rejected != nil {
			return rejected
		}
		entries, after = rest, u.last.Sequence+1
	}
	return nil
}

// stageNext stages the first of entries with its cursor mark, and returns the others.
func (u *unloading) stageNext(entries []byte) (rest []byte, err error) {
	s, m := u.staged, &u.staged.message
	fingerprint, rest, err := cargo.NextEntry(entries, m)
	if err != nil || m.QueueOffset <= u.last.Sequence {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the entry after sequence %d is malformed or out of order", u.last.Sequence)
	}
	mark := landing.Mark{Cursor: u.last.Cursor, Sequence: m.QueueOffset, Fingerprint: fingerprint}
	m.Topic, m.QueueID, m.BornHost = u.topic, u.queueID, u.conn.RemoteAddr()
	s.extra = u.cursors.AppendMark(message.AppendProperty(s.extra[:0], cargo.PropertyEdge, u.origin), mark, u.last.Sequence+1)
	if err := s.stage(&stageOptions{kind: newMessage, conn: u.conn, req: u.req, extra: s.extra}); err != nil {
		return nil, err
	}
	u.last = mark
	u.born = m.BornTimestamp
	return rest, nil
}
