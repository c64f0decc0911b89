package jetstream

import (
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

// pull requests n messages and waits until they have arrived or the request has expired. It sets no
// byte limit: the consumer's max_bytes applies only to requests that do, and would block a larger message.
// expired means that the server has ended the request and no message is held.
func (in *inbox) pull(ctx context.Context, n int, expires time.Duration) (expired bool, err error) {
	request := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, n, expires)
	if err := in.conn.PublishRequest(in.pullSubject, in.sub.Subject, request); err != nil {
		return false, err
	}
	began := time.Now()
	if err := in.receive(ctx, n, expires+pullGrace); err != nil || len(in.held) > 0 {
		return false, err
	}
	took := time.Since(began)
	wake.Sleep(ctx, minPullInterval-took)
	return took < expires+pullGrace, ctx.Err()
}

// minPullInterval keeps an idle downlink from spinning on a consumer with a very short max_expires.
const minPullInterval = 250 * time.Millisecond

// receive collects up to n messages. It returns early on a timeout or when a pull request expires.
func (in *inbox) receive(ctx context.Context, n int, timeout time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for range n {
		m, err := in.sub.NextMsgWithContext(limited)
		if errors.Is(err, context.DeadlineExceeded) {
			return ctx.Err()
		} else if err != nil {
			return err
		}
		meta, err := m.Metadata()
		if err != nil { // a status message
			if status := m.Header.Get("Status"); status != "404" && status != "408" {
				return fmt.Errorf("pull request rejected: %s %s", status, m.Header.Get("Description"))
			}
			return nil
		}
		in.held[meta.Sequence.Stream], in.redelivering = delivery{m, meta}, meta.NumDelivered > 1
	}
	return nil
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
