package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// A publication is one batch on its way to JetStream.
type publication struct {
	s          *NATS
	c          *natsConn
	ctx        context.Context
	state      *deliveryState
	source     *natsSource
	chain      *chain
	generation uint64
	began      time.Time

	envelope
	upstreamTopic string
	slots         []slot
	copies        []message.Message // only for OnDuplicate
	last          *flight           // the only one that may be unfinished when Start returns
	stopped       error             // why the unsent messages were not published

	cautious    bool // the first message goes alone
	wrongStream bool
	inspected   bool // the stream was inspected for this batch
	covered     bool // see flight.covered
	info        *streamInfo
	mode        OrderMode // OrderAuto means atomic batches
	resentTo    int64     // earlier messages may have been published before
	acked       int64     // earlier messages are known to be stored
	largest     int       // bytes of the largest published message
}

// Send publishes a batch and waits for its result; see Sender.
func (s *NATS) Send(ctx context.Context, b Batch) (accepted int, err error) {
	return sendAndWait(ctx, s, b)
}

// Start publishes a batch; see Pipeliner. With atomic batches or strict order, and after a failure,
// it also waits for acknowledgements.
func (s *NATS) Start(ctx context.Context, b Batch) Pending {
	if len(b.Messages) == 0 {
		return Result{}
	}
	p, err := s.newPublication(ctx, &b)
	if err != nil {
		return Result{Err: err}
	}
	if p.stopped = p.publishBatch(&b); p.stopped != nil {
		p.chain.failed.Store(true)
	}
	return p
}

// newPublication links a batch to its predecessor, and makes durable that it may have been sent.
func (s *NATS) newPublication(ctx context.Context, b *Batch) (*publication, error) {
	ms := b.Messages
	state := s.ledger.state(b.Source, ms[0].QueueOffset)
	state.mu.Lock()
	defer state.mu.Unlock()
	source := s.sources.activate(b.Source)
	c, err := s.connected()
	if source.chain == nil || !b.Continues {
		source.chain = &chain{conn: c}
	}
	switch {
	case err != nil:
	case ctx.Err() != nil:
		err = fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	case source.chain.failed.Load() || source.chain.conn != c:
		err = errAfterFailure
	default:
		err = state.verify(ms)
	}
	if err != nil {
		source.chain.failed.Store(true)
		return nil, err
	}

	p := &publication{
		s: s, c: c, ctx: ctx, state: state, source: source, chain: source.chain, generation: s.generation.Load(), began: time.Now(),
		envelope: s.newEnvelope(b, int(c.nc.MaxPayload())), upstreamTopic: b.topic(), slots: make([]slot, len(ms)),
		cautious: source.retrying, wrongStream: source.wrongStream,
	}
	if source.epoch != state.Epoch {
		source.order = orderCheck{}
	}
	if source.epoch != state.Epoch || source.generation != p.generation {
		s.sources.forgetAll(source)
	}
	source.epoch, source.generation, source.retrying = state.Epoch, p.generation, false

	position := decodePosition(state.Stream)
	p.recordRoute(&position, ms[0].QueueOffset)
	if s.o.Stream != "" && position.destination != position.route.destination {
		if c.described.Load() {
			p.beginPosition(&position, ms[0].QueueOffset)
			s.setPosition(state, &position)
		} else { // only an acknowledgement can show that the subject leads to the right stream
			p.cautious = true
		}
	}
	p.resentTo, p.acked = max(state.Sent, position.published), state.Acked
	p.chooseIDs(&position, ms[0].QueueOffset)
	p.fillSlots(ms)
	if err := state.announce(ms); err != nil {
		source.chain.failed.Store(true)
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	p.chain.unsettled++
	return p, nil
}

// chooseIDs sets the ids of a batch that begins at offset. If duplicates cannot be checked, the source
// changes to qualified ids for all messages that it has never published.
func (p *publication) chooseIDs(position *streamPosition, offset int64) {
	if from := max(offset, p.resentTo); !p.c.canCheckDuplicates() && position.qualify(from, from) {
		p.s.setPosition(p.state, position)
		p.state.savedHash = 0 // makes announce save the note
	}
	if position.bareEnd > 0 {
		p.ids.qualifiedFrom = position.bareEnd - 1
	}
	p.ids.replayedTo, p.ids.epoch = p.state.ReplayedTo, p.state.Epoch
}

// recordRoute notes where, and with which ids, the messages from offset on are about to go. If that
// has changed, it reports the unacknowledged ones, which the stream will not recognize.
func (p *publication) recordRoute(position *streamPosition, offset int64) {
	current := route{destination: p.s.identity(p.s.Destination()), ids: p.ids.identity()}
	if position.route == current {
		return
	}
	if position.route != (route{}) {
		p.state.reportDuplicates(offset, CauseRerouted)
	}
	position.route = current
	p.s.setPosition(p.state, position)
	p.state.savedHash = 0 // makes announce save the note
}

// beginPosition points a position at the configured stream, which gets the messages from offset on.
func (p *publication) beginPosition(position *streamPosition, offset int64) {
	var stream uint32
	if p.c.described.Load() {
		stream = p.s.streamID(p.s.info.Load())
	}
	position.moveTo(p.s.identity(p.s.Destination()), stream, offset)
}

// fillSlots sets up the slots, with the outcomes that earlier attempts have established.
func (p *publication) fillSlots(ms []message.Message) {
	for i := range ms {
		s := &p.slots[i]
		s.offset, s.fingerprint = ms[i].QueueOffset, cargo.Fingerprint(&ms[i])
		s.retried, s.firstCopy = s.offset < p.resentTo, s.offset >= p.resentTo
		known, ok := p.source.outcomes[s.offset]
		switch {
		case !ok || known.fingerprint != s.fingerprint:
		case known.stored() || rejection(known.err) != nil:
			*s = known
			s.remembered = true
		default:
			s.firstCopy = known.firstCopy
		}
	}
	if p.s.o.OnDuplicate != nil {
		p.copies = slices.Clone(ms)
		for i := range p.copies {
			p.copies[i].Body, p.copies[i].Properties = slices.Clone(ms[i].Body), slices.Clone(ms[i].Properties)
		}
	}
}

// publishBatch publishes the messages until one fails. It returns why it left some unpublished.
func (p *publication) publishBatch(b *Batch) error {
	ms, next := b.Messages, 0
	if err := p.prepare(p.cautious); err != nil {
		return err
	}
	if p.cautious {
		next = min(p.skipStored(0)+1, len(ms))
		if err := cmp.Or(p.awaitChain(), p.publishAndWait(ms, 0, next)); err != nil {
			return err
		}
		// The stream works now, so it should be able to describe itself.
		if !p.c.described.Load() && !p.c.silent.Load() {
			if err := p.prepare(true); err != nil {
				return err
			}
			p.c.silent.Store(!p.c.described.Load())
		}
	}
	if p.mode == OrderPipelined {
		return p.publishRun(ms, next, len(ms))
	}
	if err := p.awaitChain(); err != nil {
		return err
	}
	if p.mode == OrderStrict {
		return p.publishStrictly(ms, next, b.OrderingKey)
	}
	return p.publishAtomically(ms, next)
}

var errNoAcks = errors.New("the stream has no_ack set and would not acknowledge messages")

// prepare chooses how to publish, after inspecting the stream if asked to or if a loss is suspected.
func (p *publication) prepare(inspect bool) error {
	s, c := p.s, p.c
	if inspect && !c.silent.Load() || c.suspectsLoss() || c.handovers.Load() != s.ledger.handovers.Load() {
		if err := s.inspect(p.ctx, c); err != nil {
			return err
		}
		p.inspected = c.described.Load()
	}
	if s.generation.Load() != p.generation {
		return errSuperseded
	}
	p.info, p.mode = s.info.Load(), s.o.Order
	if p.info != nil && p.info.Config.NoAck {
		return errNoAcks
	}
	// A stream passes Nats-Expected-Stream on when it republishes, and the next stream then drops the
	// message. The header is therefore sent only where the subject may lead to a wrong stream.
	p.covered = p.info != nil && !c.missing.Load() && p.info.covers(p.subject)
	if p.expectedStream = ""; !p.covered && (p.info != nil || c.missing.Load() || p.wrongStream) {
		p.expectedStream = s.o.Stream
	}
	switch {
	case p.mode != OrderAuto:
	case p.info == nil || !p.info.Config.AllowAtomic:
		p.mode = OrderPipelined
	case p.info.Config.RePublish != nil: // the batch headers would be passed on as well
		p.mode = OrderStrict
	}
	return nil
}

// skipStored returns the index of the first message from i on that an earlier attempt has not stored.
func (p *publication) skipStored(i int) int {
	for i < len(p.slots) && p.slots[i].remembered && p.slots[i].stored() {
		i++
	}
	return i
}

// awaitChain waits for the answers to all earlier messages of the source. It fails unless they are stored.
func (p *publication) awaitChain() error {
	for _, f := range p.chain.flights {
		p.c.await(p.ctx, f)
	}
	if p.chain.flights = nil; p.chain.failed.Load() {
		return errAfterFailure
	}
	return nil
}

func (p *publication) publishAndWait(ms []message.Message, from, to int) error {
	return cmp.Or(p.publishRun(ms, from, to), p.awaitChain())
}

func (p *publication) newFlight(from, to int) *flight {
	return &flight{subject: p.subject, slots: p.slots[from:to], failed: &p.chain.failed, covered: p.covered, generation: p.generation}
}

// publishRun publishes ms[from:to] without waiting for their acknowledgements.
func (p *publication) publishRun(ms []message.Message, from, to int) error {
	f := p.newFlight(from, to)
	e, err := p.c.begin(p.ctx, f)
	if err != nil {
		return err
	}
	defer p.c.seal(f, e)
	p.last = f
	p.chain.flights = append(slices.DeleteFunc(p.chain.flights, (*flight).isDone), f)
	for i := from; i < to; i++ {
		if s := &p.slots[i]; s.remembered {
			if !s.stored() {
				return s.err
			}
			continue
		}
		if err := p.encode(e, &ms[i]); err != nil {
			return err
		}
		if err := p.c.publish(p.ctx, f, i-from, e, e.size()); err != nil {
			return err
		}
	}
	return nil
}

var errCheckCapacity = fmt.Errorf("%w: a message may be larger than the stream", ErrRestart)

// encode encodes m, and rejects it if it is larger than the whole stream. A stream that discards old
// messages would acknowledge it and then discard everything.
func (p *publication) encode(e *encoder, m *message.Message) error {
	if err := e.encode(&p.envelope, m); err != nil {
		return err
	}
	p.largest = max(p.largest, e.size())
	switch {
	case e.size() <= p.info.capacity(p.subject):
		return nil
	case p.inspected:
		return &RejectedError{Reason: fmt.Sprintf("larger than the stream's max_bytes of %d", p.info.Config.MaxBytes)}
	case p.cautious:
		return fmt.Errorf("cannot confirm that the stream's max_bytes is still %d, which a message exceeds", p.info.Config.MaxBytes)
	}
	return errCheckCapacity
}

// publishStrictly publishes ms[from:] in runs that have each value of the ordering key only once.
// Without a key, all messages share one value. A message that lacks the key has no order to keep.
func (p *publication) publishStrictly(ms []message.Message, from int, orderingKey string) error {
	seen := map[string]bool{}
	for from = p.skipStored(from); from < len(ms); from = p.skipStored(from) {
		to := from
		for clear(seen); to < len(ms); to++ {
			value, _ := message.Property(ms[to].Properties, orderingKey)
			if seen[string(value)] {
				break
			}
			if orderingKey == "" || len(value) > 0 {
				seen[string(value)] = true
			}
		}
		if err := p.publishAndWait(ms, from, to); err != nil {
			return err
		}
		from = to
	}
	return nil
}
