package downlink

import (
	"cmp"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/upstream/fetch"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A Subscription says what is fetched from an upstream, and where it is stored.
type Subscription struct {
	Upstream string // its name
	// Sender knows the way there, in its Features.Downlinks.
	Sender forward.Sender

	From   string // a RocketMQ topic, a NATS subject or an MQTT filter; all may have wildcards
	Tags   string // RocketMQ: "a || b"; default all
	Stream string // NATS: the stream that has the subject
	Group  string // the consumer group or durable consumer, this sidecar's alone; default sluice-<edge>-<name>

	AddPrefix, RemovePrefix string // MQTT: what is put before, and first taken from, the topic of each message

	// FromEnrollment starts a new group at the first join of the edge's id instead of the oldest message.
	FromEnrollment bool

	To  string        // the local topic; default From
	TTL time.Duration // from when the upstream stored a message; 0: only what messages say themselves

	MinBackoff, MaxBackoff time.Duration // see forward.Backoff

	pattern     string // of RocketMQ topics: From, or the one that has matched From; else empty
	keepsTopics bool   // see fetch.Subscription
}

// KeepsTopics reports whether local MQTT subscribers get the messages under their own MQTT topics.
func (s Subscription) KeepsTopics() bool {
	prepared, _ := s.prepare("", "") // the result does not depend on what is invalid
	return prepared.keepsTopics
}

// fetcher returns the part of the upstream's driver that receives messages, or nil.
func (s Subscription) fetcher() fetch.Fetcher {
	if s.Sender == nil {
		return nil
	}
	return s.Sender.Features().Downlinks
}

// withDefaults sets the defaults that all kinds of upstream share.
func (s Subscription) withDefaults(name, edge string) Subscription {
	s.Group = cmp.Or(s.Group, identity.DownlinkGroup(edge, name))
	return s
}

// prepare returns the subscription with all its defaults, and why it is invalid.
func (s Subscription) prepare(name, edge string) (Subscription, error) {
	s = s.withDefaults(name, edge)
	fetcher := s.fetcher()
	if fetcher == nil {
		s.To = cmp.Or(s.To, s.From)
		return s, cmp.Or(s.forDriver(name).Validate(), fmt.Errorf("there is no upstream %q that can be subscribed to", s.Upstream))
	}
	p, err := fetcher.Prepare(s.forDriver(name))
	s.From, s.To, s.Tags, s.Stream, s.Group = p.From, p.To, p.Tags, p.Stream, p.Group
	s.AddPrefix, s.RemovePrefix, s.FromEnrollment = p.AddPrefix, p.RemovePrefix, p.FromEnrollment
	s.pattern, s.keepsTopics = p.Pattern, p.KeepsTopics
	return s, cmp.Or(err, p.Validate())
}

func (s Subscription) forDriver(name string) fetch.Subscription {
	return fetch.Subscription{
		Name: name, Upstream: s.Upstream, From: s.From, To: s.To, Tags: s.Tags, Stream: s.Stream, Group: s.Group,
		AddPrefix: s.AddPrefix, RemovePrefix: s.RemovePrefix, FromEnrollment: s.FromEnrollment,
		Pattern: s.pattern, KeepsTopics: s.keepsTopics,
	}
}
