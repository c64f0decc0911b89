package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/text/redact"
)

// errorOf returns nil for the code 0. A broker's own text is quoted.
func errorOf(code int16, text *string) error {
	if code == 0 {
		return nil
	}
	if text == nil || *text == "" {
		return kerr.ErrorForCode(code)
	}
	return &codeError{kerr.TypedErrorForCode(code), *text}
}

// A codeError is an error code with a broker's text in place of the general one.
type codeError struct {
	code *kerr.Error
	text string
}

func (e *codeError) Error() string { return e.code.Message + ": " + serverText(e.text) }
func (e *codeError) Unwrap() error { return e.code }

// serverText returns the start of a broker's text, escaped and marked as foreign.
func serverText(text string) string {
	escaped := fmt.Sprintf("%.300q", text)
	return redact.Quote(escaped[1 : len(escaped)-1])
}

// hasCode reports whether a broker has responded with one of the codes.
func hasCode(err error, codes ...*kerr.Error) bool {
	code, ok := errors.AsType[*kerr.Error](err)
	return ok && slices.Contains(codes, code)
}

// isResponse reports whether a broker has responded with any error code.
func isResponse(err error) bool {
	_, ok := errors.AsType[*kerr.Error](err)
	return ok
}

// isDefinite reports whether a broker has refused a request, and waiting would not help.
func isDefinite(err error) bool {
	_, login := errors.AsType[*loginError](err)
	return errors.Is(err, errUnsupported) || isResponse(err) && !login && !kerr.IsRetriable(err) && !hasCode(err, underWay...)
}

// The classes of error codes, after the brokers' LogValidator, UnifiedLog and TransactionCoordinator.
var (
	// tooLarge is about a batch, and so permanent only for a batch of one record.
	tooLarge = []*kerr.Error{kerr.MessageTooLarge, kerr.RecordListTooLarge}
	// fenced means that the coordinator has ended the transaction: it took too long, or a clone has the id.
	fenced = []*kerr.Error{kerr.ProducerFenced, kerr.InvalidProducerEpoch}
	// outOfSequence means that a partition does not continue a producer's sequence.
	outOfSequence = append([]*kerr.Error{
		kerr.InvalidProducerIDMapping, kerr.UnknownProducerID, kerr.OutOfOrderSequenceNumber, kerr.DuplicateSequenceNumber,
	}, fenced...)
	// outdated is cured by new metadata or a new producer epoch.
	outdated = append([]*kerr.Error{
		kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition, kerr.FencedLeaderEpoch, kerr.NotCoordinator, kerr.InvalidTxnState, kerr.TransactionAbortable,
	}, outOfSequence...)
	// mayBeStored can follow an append.
	mayBeStored = []*kerr.Error{
		kerr.RequestTimedOut, kerr.NotEnoughReplicasAfterAppend, kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition,
		kerr.KafkaStorageError, kerr.UnknownServerError, kerr.NetworkException,
	}
	// underWay means that the cluster is doing what the request needs.
	underWay = []*kerr.Error{kerr.ConcurrentTransactions, kerr.CoordinatorLoadInProgress, kerr.OffsetNotAvailable}
)

// poll repeats a request that changes nothing while the cluster responds with one of the codes, for at most limit.
func poll(ctx context.Context, limit time.Duration, codes []*kerr.Error, request func() error) error {
	backoff := wake.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for end := time.Now().Add(limit); ; {
		pause := backoff.Next()
		if err := request(); !hasCode(err, codes...) || time.Until(end) < pause || !wake.Sleep(ctx, pause) {
			return err
		}
	}
}

// only returns the element of a list in a response, which must have one for the one of the request.
func only[T any](list []T) (*T, error) {
	if len(list) != 1 {
		return nil, errIncomplete
	}
	return &list[0], nil
}

var errIncomplete = errors.New("a broker's response does not match the request")
