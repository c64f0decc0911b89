package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// compressOver is the size above which a body is sent alone, because RocketMQ compresses only single messages.
const compressOver = 4096

// errAllSent ends a batchSender. It is not io.EOF, which the error of a broken connection may wrap.
var errAllSent = errors.New("all messages are sent")

// A batchSender sends the bodies of a source in order, with one request in flight. A request has the bodies that are
// waiting, and is stored as a whole or not at all, so no body is stored after one that has failed.
type batchSender struct {
	producer *client.Producer
	template message.Message
	source   bodySource
	singly   bool     // each request has one body
	waiting  [][]byte // read from the source, and not stored yet
}

// sendNext stores the next bodies, and returns a result for each, or errAllSent.
func (s *batchSender) sendNext(ctx context.Context) (results []client.SendResult, err error) {
	if len(s.waiting) == 0 {
		s.waiting, err = s.source()
		if errors.Is(err, io.EOF) {
			return nil, errAllSent
		} else if err != nil {
			return nil, err
		}
	}
	bodies := s.waiting[:s.nextCount()]
	results, err = s.send(ctx, bodies)
	_, rejected := errors.AsType[*protocol.Error](err)
	switch {
	case err == nil:
		s.waiting = s.waiting[len(bodies):]
		return results, nil
	case len(bodies) == 1:
		return nil, err
	case errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrNotSent):
		return nil, fmt.Errorf("%w; the next %d may be stored too, but no later one", err, len(bodies))
	case rejected && !errors.Is(err, client.ErrDenied): // a limit on size, rate or backlog may still admit single messages
		s.singly = true
		return s.sendNext(ctx)
	}
	return nil, err
}

// nextCount returns how many of the waiting bodies share the next request.
func (s *batchSender) nextCount() int {
	if s.singly {
		return 1
	}
	if large := slices.IndexFunc(s.waiting, func(body []byte) bool { return len(body) > compressOver }); large >= 0 {
		return max(large, 1)
	}
	return len(s.waiting)
}

// send makes one request, with the producer's retries.
func (s *batchSender) send(ctx context.Context, bodies [][]byte) ([]client.SendResult, error) {
	messages := make([]*message.Message, len(bodies))
	for i, body := range bodies {
		messages[i] = new(s.template)
		messages[i].Body = body
	}
	if len(messages) > 1 {
		return s.producer.SendAll(ctx, messages...)
	}
	result, err := s.producer.Send(ctx, messages[0])
	return []client.SendResult{result}, err
}
