package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/upstream/forward"
)

// atLeastOnce is reported when a Kafka cluster refuses transactions or idempotent producers, so that messages can repeat. See docs/upstreams/kafka.md.
var atLeastOnce = health.Kind{Code: "upstream-at-least-once", Severity: health.Notice,
	Fix: "Grant the rights that docs/upstreams/kafka.md lists. Sluice tries again every few minutes. To do without transactions, set transactions: false."}

// coordinatorTime is how long a new cluster may take to create its transaction log, after the first timeout.
const coordinatorTime = 30 * time.Second

// An idempotenceRefusal is the response with which the cluster has last ruled out a producer id.
type idempotenceRefusal struct {
	err error
	at  time.Time
}

// A forbiddenError says why the cluster or the user's rights rule out transactions with a cursor.
type forbiddenError struct{ reason string }

func (e *forbiddenError) Error() string { return e.reason }

func forbid(reason string) error { return &forbiddenError{reason} }

// forbidden returns what an error of the cursors or a coordinator says about transactions, or nil if it may pass.
// Falling back in an outage would make duplicates.
func (d *Driver) forbidden(ctx context.Context, err error) *forbiddenError {
	if known, ok := errors.AsType[*forbiddenError](err); ok {
		return known
	}
	switch {
	case hasCode(err, kerr.TransactionalIDAuthorizationFailed, kerr.ClusterAuthorizationFailed):
		return &forbiddenError{"the user may not write with the transactional ids that begin with " + namePrefix(d.Ledger().Edge())}
	case hasCode(err, kerr.TopicAuthorizationFailed):
		return &forbiddenError{"the user may not read and write the topic " + CursorTopic}
	case errors.Is(err, errNoCoordinator) && !d.hasCommitted():
		d.uncoordinatedAt.CompareAndSwap(nil, new(time.Now()))
		if time.Since(*d.uncoordinatedAt.Load()) < coordinatorTime {
			return nil
		}
		if _, err := d.cluster.refresh(ctx, "__transaction_state", false); hasCode(err, kerr.UnknownTopicOrPartition, kerr.TopicAuthorizationFailed) {
			return &forbiddenError{"the cluster has no transaction coordinator; it may have fewer brokers than transaction.state.log.replication.factor"}
		}
	case hasCode(err, outdated...), hasCode(err, kerr.OffsetOutOfRange), hasCode(err, kerr.UnknownServerError) && d.hasCommitted():
	case isDefinite(err):
		return &forbiddenError{"the cluster refuses transactions: " + err.Error()}
	}
	return nil
}

// fallBackAfter returns the error of a transaction, and falls back if that rules out further ones.
func (r *request) fallBackAfter(err error) error {
	if errors.Is(err, forward.ErrRestart) || hasCode(err, kerr.TopicAuthorizationFailed, kerr.InvalidTimestamp) { // about its records
		return err
	}
	if cause := r.d.forbidden(r.ctx, err); cause != nil {
		r.d.fallBack(cause)
		return fmt.Errorf("%w: %w", forward.ErrRestart, err)
	}
	return err
}

func (d *Driver) transactional() bool { return !d.o.NoTransactions && d.fallback.Load() == nil }

// hasCommitted reports whether the cluster has a cursor of the edge, which shows that it can run transactions.
func (d *Driver) hasCommitted() bool {
	table := d.lastTable.Load()
	return table != nil && table.newestRecord().name != ""
}

// fallBack sends without transactions from now on, or with them again if cause is nil.
func (d *Driver) fallBack(cause *forbiddenError) {
	switch previous := d.fallback.Swap(cause); {
	case previous == nil && cause != nil:
		d.o.Logger.Warn("forwarding at least once, without transactions", "cause", cause.reason)
	case previous != nil && cause == nil:
		d.o.Logger.Info("forwarding with transactions again")
	}
}

// retryTransactions ends the fallback if an empty transaction works.
func (d *Driver) retryTransactions(ctx context.Context) {
	p := producer{name: namePrefix(d.Ledger().Edge()) + "probe"}
	table, err := d.cursors.current(ctx, d.Ledger().Edge())
	if err == nil {
		_, err = p.initialize(ctx, d.cluster, d.transactionMillis.Load())
	}
	if err == nil {
		err = p.begin(ctx, d.cluster, []*batch{{partition: table.partition}})
	}
	if err == nil {
		err = p.end(ctx, d.cluster, false)
	}
	if cause := d.forbidden(ctx, err); cause != nil || err == nil {
		d.fallBack(cause)
	}
}

func (d *Driver) problems(upstream string) (found health.List) {
	if refusal := d.unsequenced.Load(); refusal != nil && !d.transactional() {
		found.Addf(atLeastOnce, upstream, "upstream %s gets messages at least once, so a lost response can repeat some: the cluster refuses idempotent producers: %v", upstream, refusal.err)
	} else if cause := d.fallback.Load(); cause != nil {
		found.Addf(atLeastOnce, upstream, "upstream %s gets messages at least once, so a crash of the sidecar can repeat some: %s", upstream, cause.reason)
	}
	return append(found, d.substitutes.problems(upstream)...)
}
