package downlink

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// ackWait is after how long the server delivers again what was lost with a connection.
	ackWait = 10 * time.Second
	// callTimeout is long, for on a slow link an answer waits behind messages.
	callTimeout = 30 * time.Second
	// pullGrace is how long after a pull request's expiry the server's response may take.
	pullGrace = 5 * time.Second
	// maxHeldBytes bounds the messages beyond one batch that wait in memory to be put in order.
	maxHeldBytes = 16 << 20
)

// A consumer reads from a durable pull consumer of JetStream.
//
// After a lost connection the server delivers new messages at once, and those that were
// lost only after ackWait. So nothing is stored until all messages that the server counts as
// unacknowledged are at hand; they are then put in order.
type consumer struct {
	*link
	up natsUpstream

	// landed has the store times, by sequence, of the last batch: its acknowledgements may be lost.
	landed map[uint64]time.Time
	last   *checkpoint
}

// A delivery is a message that is not acknowledged yet.
type delivery struct {
	*nats.Msg
	meta *nats.MsgMetadata
}

func (c *consumer) session(ctx context.Context) error {
	patient, cancel := lingering(ctx)
	defer cancel()
	conn, err := c.up.Dial(patient)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer conn.Close()
	ctx, lost := context.WithCancelCause(ctx)
	defer lost(nil)
	conn.SetClosedHandler(func(*nats.Conn) { lost(nats.ErrConnectionClosed) })
	conn.SetErrorHandler(cancelOnError(lost))
	if c.last == nil { // another server's stream of the same name has another checkpoint
		c.last = c.loadCheckpoint(fmt.Sprint(conn.Opts.Servers, c.apiPrefix(), c.Stream))
	}
	err = c.consume(ctx, conn)
	return fmt.Errorf("consumer %s of stream %s: %w", c.Group, c.Stream, cmp.Or(context.Cause(ctx), err))
}

// apiPrefix returns the prefix of JetStream API subjects in the upstream's domain.
func (c *consumer) apiPrefix() string {
	if up, ok := c.up.(interface{ Domain() string }); ok && up.Domain() != "" {
		return "$JS." + up.Domain() + ".API."
	}
	return jetstream.DefaultAPIPrefix
}

func (c *consumer) consume(ctx context.Context, conn *nats.Conn) error {
	js, err := jetstream.NewWithAPIPrefix(conn, c.apiPrefix(), jetstream.WithDefaultTimeout(callTimeout))
	if err != nil {
		return err
	}
	durable, err := c.openDurable(ctx, js)
	if err != nil {
		return err
	}
	sub, err := conn.SubscribeSync(conn.NewInbox())
	if err != nil {
		return err
	}
	if err := sub.SetPendingLimits(-1, -1); err != nil { // pull requests bound it
		return err
	}
	return c.follow(ctx, durable, &inbox{
		conn: conn, sub: sub, held: map[uint64]delivery{},
		pullSubject: c.apiPrefix() + "CONSUMER.MSG.NEXT." + c.Stream + "." + c.Group,
	})
}

func (c *consumer) follow(ctx context.Context, durable jetstream.Consumer, in *inbox) error {
	for size := 1; ; {
		info, err := durable.Info(ctx) // which also finds a black hole
		if err != nil {
			return err
		}
		c.answered(whole, int64(info.NumPending)+int64(info.NumAckPending))
		// Servers before 2.10 do not tell their time.
		now, config := clock{cmp.Or(info.TimeStamp, time.Now()), time.Now()}, info.Config
		want := info.NumAckPending - len(in.held)
		if want <= 0 || in.full() {
			if want > 0 {
				c.log.Warn("cannot hold all unacknowledged messages in memory; storing some out of order", "unacknowledged", info.NumAckPending)
			}
			if err := c.settle(ctx, in.held, now); err != nil {
				return err
			}
			clear(in.held)
			c.answered(whole, int64(info.NumPending))
			want = int(min(max(info.NumPending, 1), batchSize))
		} else if !in.redelivering && atMost(batchSize+1, config.MaxAckPending) > batchSize {
			// The server would fill each pull with new messages until the lost ones are due.
			if err := in.receive(ctx, want, config.AckWait+time.Second); err != nil {
				return err
			}
			if want = info.NumAckPending - len(in.held); want <= 0 {
				continue
			}
		}
		began := time.Now()
		n := atMost(min(want, size), config.MaxRequestBatch, config.MaxAckPending)
		if err := in.pull(ctx, n, atMost(longPoll, config.MaxRequestExpires)); err != nil {
			return err
		}
		// No more is asked for than the link carries in a few seconds.
		if size = min(2*size, batchSize); time.Since(began) > min(ackWait, config.AckWait)/4 {
			size = 1
		}
	}
}

// atMost returns n or the lowest limit below it. A limit that is not positive means unlimited.
func atMost[T int | time.Duration](n T, limits ...T) T {
	for _, limit := range limits {
		if limit > 0 {
			n = min(n, limit)
		}
	}
	return n
}

// settle stores messages in the order of their stream, and acknowledges them.
func (c *consumer) settle(ctx context.Context, held map[uint64]delivery, now clock) error {
	if len(held) == 0 {
		return nil
	}
	order, landed := slices.Sorted(maps.Keys(held)), map[uint64]time.Time{}
	var arrivals []arrival
	for _, sequence := range order {
		d := held[sequence]
		landed[sequence] = d.meta.Timestamp
		// The filter of a consumer that cannot be updated may be wider than From.
		if !c.landed[sequence].Equal(d.meta.Timestamp) && subjectsOverlap(c.From, d.Subject) {
			arrivals = append(arrivals, d.arrival(c.name))
		}
	}
	if err := c.land(ctx, whole, arrivals, now); err != nil {
		return err
	}
	c.landed = landed
	last := held[order[len(order)-1]]
	c.last.save(position{offset: int64(last.meta.Sequence.Stream), stored: last.meta.Timestamp.UnixNano()})
	for _, sequence := range order[:len(order)-1] {
		if err := held[sequence].Ack(); err != nil {
			return err
		}
	}
	ctx, cancel := lingering(ctx)
	defer cancel()
	ctx, expire := context.WithTimeout(ctx, callTimeout)
	defer expire()
	return last.AckSync(nats.Context(ctx))
}
