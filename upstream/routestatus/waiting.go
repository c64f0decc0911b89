package routestatus

import (
	"errors"
	"time"

	"github.com/sluicemq/sluice/upstream/undelivered"
)

// WaitingErr returns an error that names, for each upstream, the oldest message that blocks a queue. It returns nil if
// there is none.
func (r *Report) WaitingErr() (err error) {
	for i := range r.Upstreams {
		err = errors.Join(err, r.Upstreams[i].Waiting.Err())
	}
	return err
}

// ExhaustedSince reports whether all messages in transit wait behind ones that were refused again after a time, with
// nothing else left to try.
func (r *Report) ExhaustedSince(t time.Time) bool {
	for i := range r.Upstreams {
		u := &r.Upstreams[i]
		if u.Backlog > 0 && !u.Waiting.ExhaustedAt.After(t) {
			return false
		}
	}
	return r.Backlog > 0 && !r.Remaining().Without(undelivered.Backlog).InTransit()
}
