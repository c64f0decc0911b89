package jetstream

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/upstream/forward"

	natsjs "github.com/nats-io/nats.go/jetstream"
)

// ErrNoStream is wrapped, beside ErrUnavailable, when no stream takes a subject:
// somebody has to create or change one.
var ErrNoStream = errors.New("no stream takes the subject")

// JetStream error codes that the sender acts on by number.
const (
	codeInvalidJSON    natsjs.ErrorCode = 10025
	codeNoMessage      natsjs.ErrorCode = 10037
	codeStreamExists   natsjs.ErrorCode = 10058
	codeStreamNotFound natsjs.ErrorCode = 10059
	codeWrongStream    natsjs.ErrorCode = 10060
	codeStoreFailed    natsjs.ErrorCode = 10077
	codeAtomicDisabled natsjs.ErrorCode = 10174
	codeBatchTooLarge  natsjs.ErrorCode = 10199
	codeBatchDuplicate natsjs.ErrorCode = 10201
)

// errorCode returns the JetStream error code in err, or 0.
func errorCode(err error) natsjs.ErrorCode {
	if api, ok := errors.AsType[*natsjs.APIError](err); ok {
		return api.ErrorCode
	}
	return 0
}

// An errorClass says what follows from an error response to a publish.
type errorClass uint8

const (
	classTransient errorClass = iota // passes by itself, or when there is free space
	classBusy                        // transient, and asks for a pause
	classSettings                    // transient, but only a change of the stream or account helps
	classPermanent                   // the fault of this message
)

// classify covers every code that nats-server 2.15 can answer a publish with; see
// processJetStreamMsgWithBatch, processJetStreamAtomicBatchMsg and checkMsgHeadersPreClusteredProposal
// there. An error that would hit every message is never permanent, because it would turn a backlog
// into dead letters. Unknown codes are transient.
func classify(e *natsjs.APIError) errorClass {
	switch e.ErrorCode {
	case 10054, // above the stream's max_msg_size
		10097: // headers above 64 KiB
		return classPermanent
	case codeStoreFailed:
		// The other descriptions mean a full stream or a closed store. Older servers have the typo.
		if e.Description == "message too large" || e.Description == "message to large" {
			return classPermanent
		}
	case 10158, // an earlier copy of the message is being replicated
		10167, // the stream's inbound queue is full
		10210: // too many open atomic batches
		return classBusy
	case codeWrongStream,
		10109,        // sealed stream
		10120,        // the account has no limits for this replica count
		10169, 10172, // counter stream
		codeAtomicDisabled:
		return classSettings
	case 10070, 10071, 10164, 10193, // expected last id or sequence
		10111,        // rollup
		10165, 10166, // message TTL
		10168, 10170, 10171, // counter increment
		10188, 10190, 10191, 10192, 10203, 10212, // schedule
		10175, 10177, 10179, 10200, // malformed atomic batch
		10185, // required API level
		10227: // stream source
		// The sender sets none of the headers that cause these, so something on the way adds them.
		return classSettings
	}
	// Among the rest are full storage (10002, 10023), a change of leader (10009, 10063), and batches that are
	// sent again in smaller parts (10176, codeBatchTooLarge, codeBatchDuplicate).
	return classTransient
}

// rejection returns the *RejectedError that err stands for, or nil.
func rejection(err error) *forward.RejectedError {
	if api, ok := errors.AsType[*natsjs.APIError](err); ok && classify(api) == classPermanent {
		return &forward.RejectedError{Reason: api.Description}
	}
	return forward.Rejection(err)
}

// Explain classifies the failure of a publish.
func (p *publication) Explain(err error) error {
	api, answered := errors.AsType[*natsjs.APIError](err)
	if answered {
		err = redact.QuoteIn(err, api.Description)
	}
	switch {
	case errors.Is(err, forward.ErrRestart):
		return err
	case errors.Is(err, nats.ErrNoResponders) && p.covered: // the next attempt finds out if it was deleted or changed
		p.c.leaderless.Store(true)
		err = fmt.Errorf("stream %s does not respond; it may be electing a leader, or its server may be out of reach: %w", p.s.o.Stream, err)
	case errors.Is(err, nats.ErrNoResponders), errors.Is(err, errOtherStream), errorCode(err) == codeWrongStream:
		if p.s.o.Stream != "" {
			err = fmt.Errorf("expected stream %s: %w", p.s.o.Stream, err)
		}
		if failure := p.c.createErr.Load(); failure != nil {
			err = fmt.Errorf("%w; %w", err, *failure)
		}
		err = fmt.Errorf("%w %q: %w", ErrNoStream, p.subject, err)
	case answered && classify(api) == classBusy:
		err = &forward.BusyError{After: forward.BusyPause, Err: err}
	case answered && classify(api) == classSettings:
		err = fmt.Errorf("cannot publish to %q until the stream or account is changed: %w", p.subject, err)
	}
	return err
}
