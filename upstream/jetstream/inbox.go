package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// An inbox sends pull requests and collects their messages. It has one subscription for the whole
// connection, so a message that arrives after its request has expired is still received.
type inbox struct {
	conn        *nats.Conn
	sub         *nats.Subscription
	pullSubject string

	held         map[uint64]delivery // by stream sequence
	redelivering bool                // the latest message had been delivered before
}

// errPullLost means that the server has neither ended a pull request nor said that it still has it.
var errPullLost = errors.New("the server has lost the pull request")

// pull requests n messages and waits until they have arrived or the request has expired. It sets no
// byte limit: the consumer's max_bytes applies only to requests that do, and would block a larger message.
// Unless heartbeat is 0, the server confirms the request at that interval, which is at most half of expires.
// silent means that the server has sent nothing for longer than it should.
func (in *inbox) pull(ctx context.Context, n int, expires, heartbeat time.Duration) (silent bool, err error) {
	request := fmt.Appendf(nil, `{"batch":%d,"expires":%d,"idle_heartbeat":%d}`, n, expires, heartbeat)
	if err := in.conn.PublishRequest(in.pullSubject, in.sub.Subject, request); err != nil {
		return false, err
	}
	began := time.Now()
	if silent, err := in.receive(ctx, n, cmp.Or(heartbeat, expires)+pullGrace); err != nil || len(in.held) > 0 || silent {
		return silent, err
	}
	wake.Sleep(ctx, minPullInterval-time.Since(began))
	return false, ctx.Err()
}

// minPullInterval keeps an idle downlink from spinning on a consumer with a very short max_expires.
const minPullInterval = 250 * time.Millisecond

// receive collects up to n messages. It returns early when a pull request expires, and with timedOut when
// the timeout has passed since the call or the last heartbeat.
func (in *inbox) receive(ctx context.Context, n int, timeout time.Duration) (timedOut bool, err error) {
	for deadline := time.Now().Add(timeout); n > 0; {
		limited, cancel := context.WithDeadline(ctx, deadline)
		m, err := in.sub.NextMsgWithContext(limited)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			return true, ctx.Err()
		} else if err != nil {
			return false, err
		}
		meta, err := m.Metadata() // fails for a status message
		switch status := m.Header.Get("Status"); {
		case err == nil:
			in.held[meta.Sequence.Stream], in.redelivering = delivery{m, meta}, meta.NumDelivered > 1
			n--
		case status == "100":
			deadline = time.Now().Add(timeout)
		case status == "404", status == "408":
			return false, nil
		default:
			return false, fmt.Errorf("pull request rejected: %s %s", status, m.Header.Get("Description"))
		}
	}
	return false, nil
}

// await waits for one message, or for the expiry of its request. It returns errPullLost if the server falls silent.
// maxExpires is the consumer's limit, or 0.
func (in *inbox) await(ctx context.Context, heartbeat, maxExpires time.Duration) error {
	expires := atMost(max(idlePull, 2*heartbeat), maxExpires)
	if expires < 2*heartbeat { // the server would reject it, so the expiry serves as the heartbeat
		expires = min(expires, heartbeat)
		heartbeat = 0
	}
	began := time.Now()
	silent, err := in.pull(ctx, 1, expires, heartbeat)
	// An early expiry is that of an earlier request. If it ended the wait, two requests would have heartbeats from then on.
	for err == nil && len(in.held) == 0 && (silent || time.Since(began) < expires/2) {
		if silent {
			if err := in.awaitTransfer(ctx); err != nil {
				return err
			}
		}
		silent, err = in.receive(ctx, 1, cmp.Or(heartbeat, expires)+pullGrace)
	}
	return err
}

// awaitTransfer returns errPullLost unless something was on its way. On a slow link, a message can take longer than a heartbeat's
// interval. The response to a ping follows it.
func (in *inbox) awaitTransfer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, idlePull) // the connection's own pings find a dead link
	defer cancel()
	if err := in.conn.FlushWithContext(ctx); err != nil {
		return err
	}
	if arrived, _, err := in.sub.Pending(); err != nil || arrived > 0 {
		return err
	}
	return errPullLost
}

// full reports whether the held messages must be stored to bound memory.
func (in *inbox) full() bool {
	const overhead = 512 // bytes of a message's structures
	size := 0
	for _, d := range in.held {
		size += d.Size() + overhead
	}
	return len(in.held) > pullBatch && size > maxHeldBytes
}
