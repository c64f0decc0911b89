package jetstream

import (
	"cmp"
	"context"
	"errors"

	"github.com/sluicemq/sluice/upstream/fetch"
)

type fetcher struct {
	fetch.NoReplies
	driver *Driver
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
