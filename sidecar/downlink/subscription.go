package downlink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream"
)

// A Subscription says what is fetched from an upstream, and where it is stored.
type Subscription struct {
	Upstream string // its name
	// Sender knows the way there: an *upstream.RocketMQ or an *upstream.NATS. It need not run.
	Sender upstream.Sender

	From   string // a RocketMQ topic or a NATS subject; both may have wildcards
	Tags   string // RocketMQ: "a || b"; default all
	Stream string // NATS: the stream that has the subject
	Group  string // the consumer group or durable consumer, this sidecar's alone; default sluice-<edge>-<name>

	// FromEnrollment starts a new group at the first join of the edge's id instead of the oldest message.
	FromEnrollment bool

	To  string        // the local topic; default From
	TTL time.Duration // from when the upstream stored a message; 0: only what messages say themselves

	MinBackoff, MaxBackoff time.Duration // see upstream.Backoff

	pattern string // of RocketMQ topics: From, or the one that has matched From; else empty
}

type rocketUpstream interface {
	ShareClient(context.Context) (*upstream.SharedClient, error)
}

type natsUpstream interface {
	Dial(context.Context) (*nats.Conn, error)
}

func (s Subscription) withDefaults(name, edge string) Subscription {
	s.Group, s.To = cmp.Or(s.Group, identity.DownlinkGroup(edge, name)), cmp.Or(s.To, s.From)
	if _, ok := s.Sender.(rocketUpstream); ok && strings.Contains(s.From, "*") {
		s.pattern = s.From
	}
	return s
}

func (s Subscription) check() error {
	if s.pattern != "" && s.To == s.From { // its topics must keep their names
		s.From = strings.ReplaceAll(s.From, "*", "x")
		s.To = s.From
	}
	if err := cmp.Or(message.ValidateTopic(s.To), message.ValidateGroup(s.Group)); err != nil {
		return err
	}
	if message.IsSystemTopic(s.To) {
		return fmt.Errorf("%s is a topic of the broker's own", s.To)
	}
	switch s.Sender.(type) {
	case rocketUpstream:
		return message.ValidateTopic(s.From)
	case natsUpstream:
		if s.Stream == "" || s.From == "" {
			return errors.New("a stream and a subject must be given")
		}
		return nil
	}
	return fmt.Errorf("there is no upstream %q that can be subscribed to", s.Upstream)
}
