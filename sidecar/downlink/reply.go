package downlink

import (
	"context"
	"errors"
	"path"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/internal/commands/replyto"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// Reply passes a reply to the upstream that the request came from, and returns nil once the requester has it.
// token is the request's return address. Nothing is stored or retried. The error has the code ServiceNotAvailable
// if the upstream has not responded, and SystemError if it cannot reach the requester.
func (s *Set) Reply(ctx context.Context, token string, reply *message.Message) error {
	to, err := replyto.Parse(token)
	if err != nil {
		return err
	}
	l := s.current()[to.Downlink]
	if l == nil {
		return protocol.Errorf(protocol.InvalidParameter, "cannot reply: the request's downlink %.64q does not exist", to.Downlink)
	}
	matched, _ := path.Match(l.To, to.Topic) // the pattern is checked
	if l.fetcher == nil || !matched {
		return replyto.ErrMalformed
	}
	err = l.fetcher.Reply(ctx, l.forDriver(l.name), fetch.ReturnAddress{
		Topic: to.Topic, Cluster: to.Cluster, Broker: to.Broker, Client: to.Client, Correlation: to.Correlation, LogOffset: to.LogOffset,
	}, reply)
	if errors.Is(err, fetch.ErrNoReplies) {
		return replyto.ErrMalformed
	}
	return err
}

// replyClientID returns the local REPLY_TO_CLIENT of a request, or "" for the zero address.
func (l *link) replyClientID(to fetch.ReturnAddress) string {
	if to == (fetch.ReturnAddress{}) {
		return ""
	}
	return replyto.Address{
		Downlink: l.name, Topic: to.Topic, Cluster: to.Cluster, Broker: to.Broker, Client: to.Client, Correlation: to.Correlation, LogOffset: to.LogOffset,
	}.ClientID()
}
