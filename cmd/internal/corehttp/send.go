package corehttp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	sendTimeout  = 15 * time.Second // for one broker group
	sendAttempts = 3                // while nothing can have been stored
)

// A sending is one call of Store.
type sending struct {
	*session.Session
	brokers  *Brokers
	header   protocol.PutMessagesRequest
	messages []message.Message // QueueOffset is the number of each in its HTTP request
	results  []ingest.Stored
	stored   int // messages that have a result
}

// Store implements ingest.Options.Store. Each broker group stores all of its messages or none. Only ordering keys
// lead to more than one group.
func (b *Brokers) Store(ctx context.Context, c ingest.Client, topic string, messages []message.Message, marks []landing.Mark) ([]ingest.Stored, error) {
	shared, release := b.Sessions.Share(c)
	defer release()
	s := sending{Session: shared, brokers: b, header: protocol.PutMessagesRequest{Topic: topic}, messages: messages, results: make([]ingest.Stored, len(messages))}
	maxAge, first := session.RouteAge, int64(0)
	if len(marks) > 0 { // another host may already have used a newer route for the key
		s.header.Key, s.header.Fingerprint, first, maxAge = marks[0].Cursor.String(), marks[0].Fingerprint, marks[0].Sequence, 0
	}
	for i := range messages {
		messages[i].Topic, messages[i].QueueOffset = topic, first+int64(i)
	}
	for attempt := 1; ; attempt++ {
		err := s.attempt(ctx, maxAge)
		switch {
		case err == nil:
			return s.results, nil
		case s.stored > 0:
			return nil, partialError(err, s.stored, len(messages))
		case attempt == sendAttempts || !mayHaveMoved(err):
			return nil, sendError(err)
		}
		maxAge = 0
	}
}

// attempt sends the messages by a route that is not older than maxAge.
func (s *sending) attempt(ctx context.Context, maxAge time.Duration) error {
	route, err := s.brokers.writableRoute(ctx, s.header.Topic, maxAge, s.header.Key != "")
	if err != nil {
		return err
	}
	parts := s.brokers.place(route, s.messages, s.header.Key)
	if s.header.Key != "" && len(parts) == 1 {
		s.followKey(ctx, &parts[0])
	}
	if i := slices.IndexFunc(parts, func(p part) bool { return p.broker.Address == "" }); i >= 0 {
		return session.ErrAway(parts[i].broker)
	}
	for _, p := range parts {
		if err := s.put(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// followKey moves a part to another broker group that already has its idempotency key. That happens if the topic's
// groups have changed since the first request. A group that does not respond is taken not to have the key: otherwise
// each outage would stop all keys.
func (s *sending) followKey(ctx context.Context, p *part) {
	route, err := s.Route(ctx, s.header.Topic, session.RouteAge) // with the groups that are no longer writable
	if err != nil {
		return
	}
	for _, other := range route.Brokers {
		if other.Name == p.broker.Name || !s.Responsive(other) {
			continue
		}
		if _, err := s.Call(ctx, session.CallTimeout, other, protocol.NewRequest(protocol.PutMessages, &s.header, nil)); err == nil {
			p.broker = other
			for i := range s.messages {
				s.messages[i].QueueID %= max(other.Write, 1)
			}
			return
		}
	}
}

// put stores one part, and notes its results.
func (s *sending) put(ctx context.Context, p part) (err error) {
	size := 0
	for _, i := range p.indexes {
		size += message.RecordSize(&s.messages[i], false)
	}
	body := make([]byte, 0, size)
	for _, i := range p.indexes {
		if body, err = message.AppendRecord(body, &s.messages[i], false); err != nil {
			return health.OverLimit("properties", protocol.Errorf(protocol.MessageIllegal, "%v", err))
		}
	}
	s.header.Queues = p.broker.Write
	resp, err := s.Call(ctx, sendTimeout, p.broker, protocol.NewRequest(protocol.PutMessages, &s.header, body))
	if errcode.Is(err, protocol.ServiceNotAvailable) { // such as a full disk
		s.Avoid(p.broker)
	}
	if err != nil {
		return err
	}
	var results []ingest.Stored
	if err := protocol.Unmarshal(resp.Body, &results); err != nil || len(results) != len(p.indexes) {
		return fmt.Errorf("cannot read the response of broker %s; %s", p.broker.Name, protocol.RemarkUnknown)
	}
	for n, i := range p.indexes {
		s.results[i] = results[n]
	}
	s.stored += len(results)
	return nil
}

// mayHaveMoved reports whether a request has certainly stored nothing, and a new route may help.
func mayHaveMoved(err error) bool {
	unreachable := errors.Is(err, remoting.ErrNotSent) && !errors.Is(err, remoting.ErrTooLarge)
	turnedAway := errcode.Is(err, protocol.GoAway, protocol.TopicNotExist, protocol.ServiceNotAvailable)
	return unreachable || (turnedAway && errcode.ReasonOf(err) != errcode.OutcomeUnknown)
}

// sendError returns the error that the Door expects for the failure of an attempt.
func sendError(err error) error {
	switch {
	case errors.Is(err, remoting.ErrTooLarge):
		return health.OverLimit("batches",
			protocol.Errorf(protocol.MessageIllegal, "the messages and their properties are over the limit of %d bytes; send fewer at once", remoting.DefaultMaxFrame))
	case errors.Is(err, remoting.ErrNotSent):
		return ingest.Unavailable(err)
	case errors.Is(err, remoting.ErrUnknown):
		return errcode.Unknown(protocol.SystemError, err.Error())
	case errcode.Is(err, protocol.RequestCodeNotSupported):
		return ingest.Unavailable(fmt.Errorf("a broker is too old for the HTTP API, or is not the master: %w", err))
	case errcode.ReasonOf(err) == errcode.KeyConflict:
		return landing.ErrConflict
	}
	return err
}

// partialError is sendError after other broker groups have stored their parts. Its code never says that nothing is stored.
func partialError(err error, stored, total int) error {
	if err = sendError(err); errors.Is(err, landing.ErrConflict) {
		return err
	}
	return protocol.Errorf(protocol.SystemError, "%d of %d messages are stored, at other broker groups: %s", stored, total, protocol.AsError(err).Remark)
}
