package broker

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// A messageKind selects the checks and the properties that a message gets when it is staged.
type messageKind uint8

const (
	// newMessage is checked against the size limit, and gets a unique key and the broker's properties.
	newMessage messageKind = iota
	// batchEntry is a newMessage from a remoting batch. It gets only a unique key, as on Apache's
	// broker, and cannot be delayed, transactional or in light queues.
	batchEntry
	// reservedMessage is a newMessage to which the size limit does not apply; see Broker.PutReserved.
	reservedMessage
	// releasedMessage was stored before. It keeps its properties, and no current limit rejects it.
	releasedMessage
)

// stageOptions describe the source of a message.
type stageOptions struct {
	kind messageKind
	// conn and req identify the user, who needs permission for the message's light queues.
	// Both are nil if the caller has checked permissions.
	conn *remoting.Conn
	req  *protocol.Command
	// extra holds encoded properties to store after all others.
	extra []byte
	// marks, unless they are zero, let a repeat be recognized. Only a releasedMessage may have the second.
	marks [2]landing.Mark
}

var errNotInBatch = protocol.Errorf(protocol.MessageIllegal, "messages of a batch can neither be delayed nor part of a transaction nor in light queues")

// stage validates s.message, applies its priority, completes its properties, diverts it to a system topic if it is
// delayed or transactional, and encodes it into the batch. Afterwards s.message is the message as stored,
// and s.traits are those of its original properties. A repeat is only validated.
// stage must be called within s.request, and does not modify the caller's body or properties.
func (s *staging) stage(o *stageOptions) error {
	m, t := &s.message, &s.traits
	err := s.validate(m, t, o)
	if err == nil && o.conn != nil {
		err = s.verifyOrigin(o.conn, m, t, len(o.extra) > 0)
	}
	if err != nil {
		return err
	}
	if t.asker != nil && o.conn != nil && s.addUserToReturnAddress(o.conn, o.req, m) {
		t.scan(m.SysFlag, m.Properties)
	}
	if t.priority != nil {
		s.applyPriority(m, t, o.kind)
	}
	marks := o.marks
	if s.deduplicate && o.kind != releasedMessage {
		marks[1] = s.idMark(m, t, o)
	}
	repeated, marked := false, marks[0].Kind != 0 || marks[1].Kind != 0
	if marked {
		repeated, err = s.checkRepeat(&marks)
	}
	if s.index++; repeated || err != nil {
		return err
	}
	if t.httpRequest && s.requestQueue != nil {
		err = s.moveToOriginQueue(m, t, o)
		if err != nil {
			return err
		}
	}
	if t.marked {
		m.Properties = s.withoutMark(m.Properties)
	}
	m.Properties, m.StoreHost = s.complete(s.props[:0], m.Properties, t, o), s.storeHost
	local, err := s.setAside(m, t)
	if err != nil {
		return err
	}
	s.props = m.Properties
	if local != nil {
		s.copies = append(s.copies, local)
	}
	if o.kind == releasedMessage {
		// The local copy goes first: recovery takes the message itself as proof that a transaction
		// was committed, even if a power cut has torn the append after it.
		if err := s.addCopies(); err != nil {
			return err
		}
		s.copies = nil
	}
	if local == nil {
		s.restoreHistory(m, t, o)
	} else {
		m.Properties = slices.Clip(m.Properties) // the copy gets no mark
	}
	if marked {
		own := terminate(m.Properties)
		m.Properties = s.claims.Add(own, s.batch.Len(), marks)
		if o.kind == releasedMessage && t.forwarded {
			// The edge's mark has the same name. It stays last, where consumers and reconciliation read it.
			m.Properties = slices.Concat(m.Properties[len(own):], own)
		}
		s.props = m.Properties
	}
	return s.add(m, t, o)
}

func (s *staging) validate(m *message.Message, t *traits, o *stageOptions) (err error) {
	t.scan(m.SysFlag, m.Properties)
	switch o.kind {
	case newMessage, batchEntry:
		err = cmp.Or(s.checkNew(m, t), checkTTL(m, t, o))
	case releasedMessage, reservedMessage: // TRAN_MSG is that of an ended transaction
		t.half = m.SysFlag.Transaction() == message.TransactionPrepared
	}
	switch {
	case err != nil:
	case o.kind == batchEntry && (t.half || t.delayed || t.light && s.light != nil):
		err = errNotInBatch
	case t.light && o.conn != nil:
		err = s.mayReach(o.conn, o.req, m.Properties)
	}
	if err == nil && o.conn != nil && strings.HasPrefix(m.Topic, "%") {
		err = s.access.MayClaimOrigin(o.conn, o.req, []byte(m.Topic), m.Properties)
	}
	if err == nil && o.conn != nil {
		err = access.MayCommand(o.conn, m.Topic, m.Properties)
	}
	return err
}

// checkTTL rejects a time to live that a downlink cannot read, unless the message has been accepted before: its producer
// would not learn of the rejection.
func checkTTL(m *message.Message, t *traits, o *stageOptions) error {
	if t.ttl == nil || t.forwarded || t.relayed || t.downlinked || len(o.extra) > 0 || isGroupTopic(m.Topic) {
		return nil
	}
	if _, err := outcome.ParseTTL(string(t.ttl)); err != nil {
		return illegal("property %s: %v", outcome.PropertyTTL, err)
	}
	return nil
}

// complete appends the properties to store to dst.
func (s *staging) complete(dst, props []byte, t *traits, o *stageOptions) []byte {
	switch {
	case o.kind == newMessage, o.kind == reservedMessage:
		dst = s.stamp(dst, props, t)
	case o.kind == batchEntry && t.keys.Unique == nil:
		dst = s.identify(append(dst, props...))
	default:
		dst = append(dst, props...)
	}
	if len(o.extra) > 0 {
		dst = append(terminate(dst), o.extra...)
	}
	return dst
}

// add encodes m for its queue and its light queues. A diverted message enters its light queues
// when it is released.
func (s *staging) add(m *message.Message, t *traits, o *stageOptions) (err error) {
	q := s.queue(m.Topic, m.QueueID)
	if !t.light {
		_, err = s.batch.AddScanned(q, m, t.storedKeys(o))
		return err
	}
	var also []*spool.Queue
	if s.light != nil && !topics.Internal(m.Topic) {
		also, err = s.light.of(m.Properties)
	}
	if coded := (*protocol.Error)(nil); o.kind == releasedMessage && errors.As(err, &coded) {
		// Rejecting it would block all messages that are due after it.
		s.log.Warn("message released without its light queues", "topic", m.Topic, "err", err)
		err = nil
	}
	if err == nil {
		_, err = s.batch.AddLight(q, m, also)
	}
	return err
}

// addCopies encodes the pending placeholders and local copies of delayed messages.
func (s *staging) addCopies() error {
	for _, local := range s.copies {
		if _, err := s.batch.Add(s.spool.Queue(local.Topic, local.QueueID), local); err != nil {
			return err
		}
	}
	return nil
}
