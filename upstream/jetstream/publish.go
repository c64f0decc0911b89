package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A publication is one batch on its way to JetStream: its forward.Publisher, and the only request of that.
type publication struct {
	s          *Driver
	c          *natsConn
	ctx        context.Context
	state      *forward.State
	source     *natsSource
	chain      *chain
	generation uint64
	t          *forward.Transfer

	envelope
	slots   []forward.Slot
	copies  []message.Message // only for OnDuplicate
	last    *flight           // the only one that may be unfinished when Start returns
	stopped error             // why the unsent messages were not published

	doubt forward.Doubt
	floor floor
	found finding
	check checks // made by Wait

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

// Open implements forward.Driver.
func (s *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	if s.conn.Load() == nil { // a backlog at the start must not make the upstream look offline
		s.awaitFirstAttempt(ctx)
	}
	return &publication{s: s, ctx: ctx, t: t, state: t.State}
}

// Connect links the batch to its predecessor, which must have gone over the same connection.
func (p *publication) Connect([]message.Message) (caps forward.Caps, err error) {
	if p.c, err = p.s.connected(); err != nil || p.ctx.Err() != nil {
		return caps, cmp.Or(err, p.ctx.Err())
	}
	p.source = p.s.sources.activate(p.t.Source)
	if p.source.chain == nil || !p.t.Continues {
		p.source.chain = &chain{conn: p.c}
	}
	if p.chain = p.source.chain; p.chain.failed.Load() || p.chain.conn != p.c {
		return caps, forward.ErrAfterFailure
	}
	p.generation = p.s.generation.Load()
	return forward.Caps{Dedup: forward.DedupID, Pipelined: true, Unlocked: true, Generation: p.generation, Now: p.c.now()}, nil
}

// Prepare notes where, and with which ids, the messages go.
func (p *publication) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	s, first := p.s, ms[0].QueueOffset
	p.envelope, p.slots = s.newEnvelope(&p.t.Batch, int(p.c.nc.MaxPayload())), slots
	p.cautious, p.wrongStream, p.source.recheck = p.t.Retrying || p.source.recheck, p.source.wrongStream, false
	position := forward.DecodePosition(p.state.Stream)
	p.recordRoute(&position, first)
	if s.o.Stream != "" && position.Destination != position.Route.Destination {
		if p.c.described.Load() {
			p.beginPosition(&position, first)
		} else { // only an acknowledgement can show that the subject leads to the right stream
			p.cautious = true
		}
	}
	p.resentTo, p.acked = p.state.ResentTo(), p.state.Acked
	p.doubt = p.state.Doubt(first)
	p.floor = p.floorOf(&position)
	p.chooseIDs(&position, first)
	p.state.Stream = position.Encode()
	if s.o.OnDuplicate != nil {
		p.copies = slices.Clone(ms)
		for i := range p.copies {
			p.copies[i].Body, p.copies[i].Properties = slices.Clone(ms[i].Body), slices.Clone(ms[i].Properties)
		}
	}
	return p, nil
}

// Send publishes the batch. With atomic batches or strict order, and after a failure, it also waits for
// acknowledgements. The state is unlocked, because an inspection takes it.
func (p *publication) Send() (int, error) {
	if p.stopped = p.publishBatch(&p.t.Batch); p.stopped != nil {
		p.chain.failed.Store(true)
	}
	return len(p.slots), p.stopped
}

// Close implements forward.Publisher.
func (p *publication) Close() {}

// chooseIDs sets the ids of a batch that begins at offset. If duplicates cannot be checked, the source
// changes to qualified ids for all messages that it has never published.
func (p *publication) chooseIDs(position *forward.Position, offset int64) {
	if from := max(offset, p.resentTo); !p.c.canCheckDuplicates() && position.Qualify(from, from) {
		p.state.SaveBeforeSend()
	}
	if position.BareEnd > 0 {
		p.ids.qualifiedFrom = position.BareEnd - 1
	}
	p.ids.replayedTo, p.ids.epoch = p.state.ReplayedTo, p.state.Epoch
	p.ids.numbered = p.state.Source.Track >= forward.SelectionTrack
}

// recordRoute notes where, and with which ids, the messages from offset on are about to go. If that
// has changed, it reports the unacknowledged ones, which the stream will not recognize.
func (p *publication) recordRoute(position *forward.Position, offset int64) {
	current := forward.Route{Destination: p.s.identity(p.s.Destination()), IDs: p.ids.identity()}
	if position.Route == current {
		return
	}
	if position.Route != (forward.Route{}) {
		p.state.ReportDuplicates(offset, forward.CauseRerouted)
	}
	position.Route = current
	p.state.SaveBeforeSend()
}

// beginPosition points a position at the configured stream, which gets the messages from offset on.
func (p *publication) beginPosition(position *forward.Position, offset int64) {
	var stream uint32
	if p.c.described.Load() {
		stream = p.s.streamID(p.s.info.Load())
	}
	position.MoveTo(p.s.identity(p.s.Destination()), stream, offset)
}

// publishBatch publishes the messages until one fails. It returns why it left some unpublished.
func (p *publication) publishBatch(b *forward.Batch) error {
	ms, next := b.Messages, 0
	if err := p.prepare(p.cautious); err != nil {
		return err
	}
	if err := p.lookUp(ms); err != nil {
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
	if inspect && !c.silent.Load() || c.suspectsLoss() || c.handovers.Load() != s.Ledger().Handovers() {
		if err := s.inspect(p.ctx, c); err != nil {
			return err
		}
		p.inspected = c.described.Load()
	}
	if s.generation.Load() != p.generation {
		return errSuperseded
	}
	p.info = s.info.Load()
	p.mode = s.orderMode(p.info)
	if p.info != nil && p.info.Config.NoAck {
		return errNoAcks
	}
	// A stream passes Nats-Expected-Stream on when it republishes, and the next stream then drops the
	// message. The header is therefore sent only where the subject may lead to a wrong stream.
	p.covered = p.info != nil && !c.missing.Load() && p.info.covers(p.subject)
	if p.expectedStream = ""; !p.covered && (p.info != nil || c.missing.Load() || p.wrongStream) {
		p.expectedStream = s.o.Stream
	}
	return nil
}

// orderMode returns how to publish to a stream, whose description may be nil. OrderAuto means atomic batches.
func (s *Driver) orderMode(info *streamInfo) OrderMode {
	switch {
	case s.o.Order != OrderAuto:
		return s.o.Order
	case info == nil || !info.Config.AllowAtomic:
		return OrderPipelined
	case info.Config.RePublish != nil: // the batch headers would be passed on as well
		return OrderStrict
	}
	return OrderAuto
}

// skipStored returns the index of the first message from i on that an earlier attempt has not stored.
func (p *publication) skipStored(i int) int {
	for i < len(p.slots) && p.slots[i].Remembered && p.slots[i].Stored() {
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
		return forward.ErrAfterFailure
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
		if s := &p.slots[i]; s.Remembered {
			if !s.Stored() {
				return s.Err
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

var errCheckCapacity = fmt.Errorf("%w: a message may be larger than the stream", forward.ErrRestart)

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
		return &forward.RejectedError{Reason: fmt.Sprintf("larger than the stream's max_bytes of %d", p.info.Config.MaxBytes)}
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
