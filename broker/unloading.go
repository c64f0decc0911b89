package broker

import (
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
	*landBuffers
	conn   *remoting.Conn
	req    *protocol.Command
	header protocol.LandMessagesRequest
	queue  *spool.Queue
	last   landing.Mark // of the message staged last

	landed int
	end    int64 // log offset behind them
}

type landBuffers struct {
	batch        spool.Batch
	plain, props []byte
	staged       message.Message
}

const (
	// maxInflating bounds the decompressed bytes of all requests at once: a few bytes on each of many
	// connections can stand for megabytes.
	maxInflating = 2 * cargo.MaxPlain
	// maxPooledPlain keeps the buffers of a rare large request out of the pool.
	maxPooledPlain = 1 << 20
)

// maxLandPiece is how many messages are appended at once.
const maxLandPiece = 4096

func (u *unloading) run() (err error) {
	h := &u.header
	if err := u.req.DecodeHeader(h); err != nil {
		return err
	}
	if u.last.Cursor, err = cursorOf(u.req, &h.OpenLandingRequest); err != nil {
		return err
	}
	topic, queueID, err := u.admit([]byte(h.Topic), []byte(message.TopicAutoCreate), h.QueueID, 0, false)
	if err != nil {
		return err
	}
	u.queue = u.spool.Queue(topic.Name, queueID)
	if u.landBuffers, _ = u.buffers.Get().(*landBuffers); u.landBuffers == nil {
		u.landBuffers = new(landBuffers)
	}
	defer func() {
		if cap(u.plain) <= maxPooledPlain {
			u.buffers.Put(u.landBuffers)
		}
	}()
	if h.Compression == "" {
		return u.store(u.req.Body)
	}
	weight := min(max(int64(h.Size), 0), cargo.MaxPlain)
	if err := u.inflating.Acquire(u.conn.Context(), weight); err != nil {
		return protocol.Errorf(protocol.ServiceNotAvailable, "the broker is stopping")
	}
	defer u.inflating.Release(weight)
	if u.plain, err = cargo.Decompress(u.plain, h.Compression, u.req.Body, int(h.Size)); err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	return u.store(u.plain)
}

// store appends entries in pieces that fit into a segment. A piece is stored whole or not at all,
// so nothing lands behind a message that did not.
func (u *unloading) store(entries []byte) error {
	after, most := u.header.After, maxLandPiece
	for len(entries) > 0 {
		u.batch.Reset()
		u.last.Sequence = after - 1
		rest, refused := entries, error(nil)
		for len(rest) > 0 && refused == nil && u.batch.Len() < most {
			rest, refused = u.stage(rest)
		}
		n := u.batch.Len()
		if n == 0 {
			return refused
		}
		if n > 1 && u.batch.Join() != nil {
			most = n / 2
			continue
		}
		if err := u.cursors.Append(&u.batch, u.header.Ticket, after, u.last); err != nil {
			return err
		}
		u.count(tally{in: u.stats.Topic(u.queue.Topic()), messages: int64(n), bytes: int64(u.batch.Size()), requests: 1})
		u.landed, u.end = u.landed+n, u.batch.End()
		if refused != nil {
			return refused
		}
		entries, after = rest, u.last.Sequence+1
	}
	return nil
}

// stage admits the first of the entries, marks it and adds it to the batch.
func (u *unloading) stage(entries []byte) (rest []byte, err error) {
	m := &u.staged
	fingerprint, rest, err := cargo.NextEntry(entries, m)
	if err != nil || m.QueueOffset <= u.last.Sequence {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the entry after sequence %d is malformed or out of order", u.last.Sequence)
	}
	mark := landing.Mark{Cursor: u.last.Cursor, Sequence: m.QueueOffset, Fingerprint: fingerprint}
	m.Topic, m.QueueID, m.BornHost, m.StoreHost = u.queue.Topic(), u.queue.ID(), u.conn.RemoteAddr(), u.storeHost
	t, err := u.inspect(m, m.Properties)
	if err == nil && t.light {
		err = u.mayReach(u.conn, u.req, m.Properties)
	}
	if err != nil {
		return nil, err
	}
	u.props = message.AppendProperty(u.stamp(u.props[:0], m.Properties, t), cargo.PropertyEdge, u.header.Edge)
	u.props = u.cursors.AppendMark(u.props, mark, u.last.Sequence+1)
	m.Properties = u.props
	if _, err := u.setAside(m, t); err != nil { // only a sidecar makes local copies
		return nil, err
	}
	q := u.queue
	if m.Topic != q.Topic() {
		q = u.spool.Queue(m.Topic, m.QueueID)
	}
	if _, err := u.add(&u.batch, q, m, t); err != nil {
		return nil, err
	}
	u.last = mark
	return rest, nil
}
