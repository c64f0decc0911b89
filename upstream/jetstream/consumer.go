package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/upstream/fetch"
)

const (
	// pullBatch is the most messages that are fetched and not acknowledged.
	pullBatch = 32
	// longPoll is how long the server holds a pull request when it has nothing.
	longPoll = 20 * time.Second
	// ackWait is after how long the server delivers again what was lost with a connection.
	ackWait = 10 * time.Second
	// callTimeout is long, for on a slow link an answer waits behind messages.
	callTimeout = 30 * time.Second
	// pullGrace is how late a pull request's heartbeat, or the notice of its expiry, may be.
	pullGrace = 3 * time.Second
	// idlePull is how long a pull waits on an empty consumer.
	idlePull = time.Hour
	// idleHeartbeat is how often the server confirms such a pull. It tells a waiting pull about a deleted consumer and a new
	// leader, but not that a crash or a broken link between servers has lost it. With pullGrace and a few round trips,
	// the interval stays below a minute. A shorter one would take an idle link beyond 0.8 MB a day.
	idleHeartbeat = 54 * time.Second
	// heartbeatBytes is the size of a heartbeat on the wire, with TLS and the headers of all packets.
	heartbeatBytes = 240
	// maxHeldBytes bounds the messages beyond one batch that wait in memory to be put in order.
	maxHeldBytes = 16 << 20
)

// A consumer reads from a durable pull consumer of JetStream.
//
// After a lost connection the server delivers new messages at once, and those that were
// lost only after ackWait. So nothing is stored until all messages that the server counts as
// unacknowledged are at hand; they are then put in order.
type consumer struct {
	fetch.Downlink
	fetch.Subscription
	fetcher fetcher

	// landed has the store times, by sequence, of the last batch: its acknowledgements may be lost.
	landed map[uint64]time.Time
	source string           // names the stream; "" before the first connection
	at     fetch.Checkpoint // after the highest sequence that was stored or skipped
	last   fetch.Position   // of the last message that was stored or skipped
	// recovered is the position that the log had at the start, until the first batch is stored.
	recovered fetch.Position

	unfiltered jetstream.Stream // the session's stream if all its messages are for this downlink, else nil

	call atomic.Pointer[deniableCall] // nil unless one is in flight
}

// A delivery is a message that is not acknowledged yet.
type delivery struct {
	*nats.Msg
	meta *nats.MsgMetadata
}

func (c *consumer) session(ctx context.Context) error {
	patient, cancel := fetch.Lingering(ctx)
	defer cancel()
	ctx, lost := context.WithCancelCause(ctx)
	defer lost(nil)
	conn, release, err := c.connect(patient, func(err error) { c.handleError(err, lost) })
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer release()
	if c.source == "" {
		c.load(fmt.Sprint(conn.Opts.Servers, c.apiPrefix(), c.Stream)) // another server can have a stream of the same name
	}
	// A new start checks what else the server has lost. Its new inbox also ends a request that has lost only a heartbeat.
	for err = c.consume(ctx, conn); errors.Is(err, errPullLost); err = c.consume(ctx, conn) {
		c.Logger().Info("the server has lost the downlink's pull request; sending another")
	}
	return fmt.Errorf("consumer %s of stream %s: %w", c.Group, c.Stream, cmp.Or(context.Cause(ctx), err))
}

// load reads the position from the store.
func (c *consumer) load(source string) {
	c.source, c.last, c.recovered = source, c.LoadPosition(source), c.LastStored(source)
	if at, subscribed := c.Checkpoint(source); subscribed {
		c.at = fetch.Checkpoint{Next: at.Next, Consumer: at.Consumer}
	}
}

// connect returns the sender's connection, or else a new one. onError gets its asynchronous errors and its end.
func (c *consumer) connect(ctx context.Context, onError func(error)) (conn *nats.Conn, release func(), err error) {
	conn, release, err = c.fetcher.driver.Share(ctx, onError)
	if conn != nil || err != nil {
		return conn, release, err
	}
	conn, err = c.fetcher.driver.Dial(ctx)
	if err != nil {
		return nil, nil, err
	}
	conn.SetClosedHandler(func(*nats.Conn) { onError(nats.ErrConnectionClosed) })
	conn.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { onError(err) })
	return conn, conn.Close, nil
}

// handleError ends the session, or only a deniable call, after an asynchronous error. The server reports
// a denied request only this way, and names only its subject.
func (c *consumer) handleError(err error, endSession context.CancelCauseFunc) {
	text := err.Error()
	names := func(tokens string) bool {
		return strings.Contains(text, "."+tokens+".") || strings.Contains(text, "."+tokens+`"`)
	}
	switch call := c.call.Load(); {
	case !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(text, "Publish to "):
		endSession(err)
	case call != nil && names(call.tokens):
		call.cancel(err)
	case names(c.Stream + "." + c.Group): // else it is for another user of the connection
		endSession(err)
	}
}

// A deniableCall is a request that the session can do without.
type deniableCall struct {
	tokens string // a part of its subject
	cancel context.CancelCauseFunc
}

// deniable makes a request whose subject has these tokens. If the user lacks the right, it returns
// nats.ErrPermissionViolation and the session continues.
func deniable[T any](ctx context.Context, c *consumer, tokens string, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.call.Store(&deniableCall{tokens, cancel})
	defer c.call.Store(nil)
	result, err := request(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return result, err
}

// apiPrefix returns the prefix of JetStream API subjects in the upstream's domain.
func (c *consumer) apiPrefix() string {
	if domain := c.fetcher.driver.o.Domain; domain != "" {
		return "$JS." + domain + ".API."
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
	if err := c.resume(ctx, js, durable.CachedInfo()); err != nil {
		return err
	}
	sub, err := conn.SubscribeSync(c.fetcher.driver.o.InboxPrefix + "." + inboxToken()) // short, for each heartbeat has it
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }()             // the server then drops a waiting pull; it fails only with the connection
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
		c.Online(fetch.Whole, int64(info.NumPending)+int64(info.NumAckPending))
		now, config := clockOf(info), info.Config
		want := info.NumAckPending - len(in.held)
		if want <= 0 || in.full() {
			if want > 0 {
				c.Logger().Warn("cannot hold all unacknowledged messages in memory; storing some out of order", "unacknowledged", info.NumAckPending)
			}
			if err := c.settle(ctx, in.held, want <= 0, now); err != nil {
				return err
			}
			clear(in.held)
			c.Online(fetch.Whole, int64(info.NumPending))
			want = int(min(max(info.NumPending, 1), pullBatch))
		} else if !in.redelivering && atMost(pullBatch+1, config.MaxAckPending) > pullBatch {
			// The server would fill each pull with new messages until the lost ones are due.
			if _, err := in.receive(ctx, want, config.AckWait+time.Second); err != nil {
				return err
			}
			want = info.NumAckPending - len(in.held)
			if want <= 0 {
				continue
			}
		}
		// Beyond max_waiting, the server rejects a plain request, but drops one with heartbeats without a word.
		if info.NumPending == 0 && want == 1 && len(in.held) == 0 && info.NumWaiting < config.MaxWaiting {
			if err := c.awaitMessage(ctx, in, config.MaxRequestExpires); err != nil {
				return err
			}
			size = 1
			continue
		}
		began := time.Now()
		n := atMost(min(want, size), config.MaxRequestBatch, config.MaxAckPending)
		if _, err := in.pull(ctx, n, atMost(longPoll, config.MaxRequestExpires), 0); err != nil {
			return err
		}
		// No more is asked for than the link carries in a few seconds.
		size = min(2*size, pullBatch)
		if time.Since(began) > min(ackWait, config.AckWait)/4 {
			size = 1
		}
	}
}

// clockOf returns the server's clock. Servers before 2.10 do not tell their time.
func clockOf(info *jetstream.ConsumerInfo) fetch.Clock {
	return fetch.Clock{Said: cmp.Or(info.TimeStamp, time.Now()), At: time.Now()}
}

// awaitMessage pulls until a message arrives or the request is lost. A small daily budget makes the heartbeats rarer.
func (c *consumer) awaitMessage(ctx context.Context, in *inbox, maxExpires time.Duration) error {
	for len(in.held) == 0 {
		heartbeat := max(idleHeartbeat, c.fetcher.driver.link.PingInterval(heartbeatBytes, c.UpstreamDownlinks()))
		if err := in.await(ctx, heartbeat, maxExpires); err != nil {
			return err
		}
	}
	return nil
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

func (d delivery) position() fetch.Position {
	return fetch.Position{Offset: int64(d.meta.Sequence.Stream), Stored: d.meta.Timestamp.UnixNano()}
}

// isStored reports whether only the acknowledgement of a message was lost: with a connection, or in a crash of either
// end. A first delivery of an old message after c.at is not such a case: an operator has recreated the consumer to get
// it again.
func (c *consumer) isStored(d delivery) bool {
	at := d.position()
	upTo := func(last fetch.Position) bool { return at.Offset <= last.Offset && at.Stored <= last.Stored }
	return c.landed[d.meta.Sequence.Stream].Equal(d.meta.Timestamp) ||
		d.meta.NumDelivered > 1 && upTo(c.recovered) ||
		at.Offset < c.at.Next && upTo(c.LastStored(c.source))
}

// take stores a batch that is in the order of its stream, and saves the position. Only if the batch is complete, which
// means that no other message is unacknowledged, does it get marks: a mark says that all earlier messages are stored.
func (c *consumer) take(ctx context.Context, batch []delivery, complete bool, now fetch.Clock) error {
	landed := map[uint64]time.Time{}
	var messages []fetch.Message
	for _, d := range batch {
		landed[d.meta.Sequence.Stream] = d.meta.Timestamp
		// The filter of a consumer that cannot be updated may be wider than From.
		if c.isStored(d) || !subjectsOverlap(c.From, d.Subject) {
			continue
		}
		m := d.message(c.Name)
		if complete {
			m.Source, m.Position = c.source, d.position()
		}
		messages = append(messages, m)
	}
	if err := c.Store(ctx, fetch.Whole, messages, now); err != nil {
		stored, _ := c.Checkpoint(c.source) // it may have a part of the batch
		c.at.Next = max(c.at.Next, stored.Next)
		return err
	}
	c.landed, c.last = landed, batch[len(batch)-1].position()
	c.at.Next = max(c.at.Next, c.last.Offset+1)
	if complete {
		c.recovered = fetch.Position{}
	}
	return c.Save(ctx, c.source, c.at)
}

// settle stores messages as take does, and acknowledges them.
func (c *consumer) settle(ctx context.Context, held map[uint64]delivery, complete bool, now fetch.Clock) error {
	if len(held) == 0 {
		return nil
	}
	var batch []delivery
	for _, sequence := range slices.Sorted(maps.Keys(held)) {
		batch = append(batch, held[sequence])
	}
	if err := c.checkSequences(ctx, batch); err != nil {
		return err
	}
	if err := c.take(ctx, batch, complete, now); err != nil {
		return err
	}
	last := batch[len(batch)-1]
	for _, d := range batch[:len(batch)-1] {
		if err := d.Ack(); err != nil {
			return err
		}
	}
	ctx, cancel := fetch.Lingering(ctx)
	defer cancel()
	ctx, expire := context.WithTimeout(ctx, callTimeout)
	defer expire()
	return last.AckSync(nats.Context(ctx))
}
