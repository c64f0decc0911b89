package jetstream

import (
	"cmp"
	"context"
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/upstream/fetch"
)

// A Dialer makes connections for downlinks. It is a Driver, or a user's Sender that has this method. Its method
// Domain, if it has one, names the JetStream domain.
type Dialer interface {
	Dial(context.Context) (*nats.Conn, error)
}

// NewFetcher returns a Fetcher that dials a connection for each downlink.
func NewFetcher(up Dialer) fetch.Fetcher { return fetcher{up: up} }

type fetcher struct {
	fetch.NoReplies
	up Dialer
	// share is Driver.Share, or nil for a user's Sender.
	share func(ctx context.Context, onError func(error)) (conn *nats.Conn, release func(), err error)
}

func (fetcher) Prepare(s fetch.Subscription) (fetch.Subscription, error) {
	s.To = cmp.Or(s.To, s.From)
	if err := s.Validate(); err != nil {
		return s, err
	}
	if s.Stream == "" || s.From == "" {
		return s, errors.New("a stream and a subject must be given")
	}
	return s, nil
}

// Use does nothing, because each downlink has its own consumer.
func (fetcher) Use([]fetch.Downlink) {}

func (f fetcher) Fetch(ctx context.Context, d fetch.Downlink) {
	c := &consumer{Downlink: d, Subscription: d.Subscription(), fetcher: f}
	d.Retry(ctx, fetch.Whole, nil, c.session)
}
