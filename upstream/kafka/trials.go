package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A broker refuses a request above its size limit by closing the connection. This file sends the trials and probes with which
// the core tells that from an outage; see forward.ClosedError.

var errStaleProbe = fmt.Errorf("%w: an earlier request has stored the probe", forward.ErrNextTrial)

// isAlone reports whether the request has only the record of its first message. Unanswered batches may have others.
func (r *request) isAlone() bool {
	b := r.batches[0]
	return len(r.batches) == 1 && b.count == 1 && (b.offsets == nil || b.lastOffset() == r.slots[0].Offset)
}

// startTrial is pool.start on a connection of its own, which first stays idle. It returns when the call is done.
func (r *request) startTrial(ctx context.Context, address string, request kmsg.Request) *call {
	cluster := r.d.cluster
	c, err := cluster.logIn(ctx, address, link.NewMeter(cluster.timeout))
	if err != nil {
		return failedCall(err)
	}
	defer c.close(net.ErrClosed)
	wake.Sleep(ctx, r.transfer.Idle)
	began := time.Now()
	trial := c.start(ctx, request)
	if _, err := await[kmsg.Response](ctx, trial); trial.sent && forward.ClosedByPeer(err) {
		r.closedAfter = time.Since(began)
		r.tried = cluster.responds(ctx, address)
	}
	return trial
}

// responds reports whether a broker is up. Where the core's witness may have gone to another broker, this one must also
// show that it does not close at every produce request.
func (c *cluster) responds(ctx context.Context, address string) bool {
	var request kmsg.Request = &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	if c.liveBrokers() > 1 {
		request = &kmsg.ProduceRequest{Acks: -1}
	}
	_, err := await[kmsg.Response](ctx, c.start(ctx, address, request))
	return err == nil
}

// closeOf returns the error of a failed batch, as a *forward.ClosedError if the broker may have closed the connection at it.
func (r *request) closeOf(b *batch) error {
	if !b.sent || !forward.ClosedByPeer(b.err) {
		return b.err
	} else if !r.tried || !r.isAlone() {
		return &forward.ClosedError{Err: &forward.StaleError{Err: b.err}}
	}
	return &forward.ClosedError{Err: fmt.Errorf("%w, after a record of %d bytes", b.err, len(b.records)), Tried: true, After: r.closedAfter}
}

// probe sends a message ahead of its turn. In a transaction that is a dry run, which has no cursor and is aborted.
func (r *request) probe() error {
	switch {
	case len(r.batches) == 0:
		return errStaleProbe
	case r.transactional:
		err := r.write(r.batches)
		r.slots[0].Partial = err == nil
		if _, broken := errors.AsType[*connError](err); !broken {
			err = cmp.Or(err, r.source.end(r.ctx, r.d.cluster, false))
		}
		return err
	}
	r.source.probed = max(r.source.probed, r.slots[0].Offset)
	// The core remembers the probe's outcome. The retry stays that of the messages before it.
	defer r.session.keep(r.transfer.Source, r.retry, 0)
	r.retry = &retry{messages: map[int64]sentMessage{}}
	return r.sendIdempotent()
}
