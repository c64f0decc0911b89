package client

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// masterPause is the time between attempts while a broker has no master. A new master ends it early.
const masterPause = 250 * time.Millisecond

// errNoMaster marks failures that a fail-over in progress explains.
var errNoMaster = errors.New("waiting for a master")

// awaitsMaster reports whether a request has certainly had no effect, and may succeed after a fail-over.
func (c *Client) awaitsMaster(err error) bool {
	switch {
	case errors.Is(err, ErrClosed), errors.Is(err, ErrNotRunning):
		return false
	case errors.Is(err, errNoMaster):
		return true
	}
	return c.watch.expectsFailOvers() && (errors.Is(err, ErrNotSent) && errors.Is(err, ErrUnavailable) ||
		hasCode(err, protocol.ServiceNotAvailable) || hasCode(err, protocol.SlaveNotAvailable) || hasCode(err, protocol.GoAway))
}

// interrupted reports whether a fail-over may be why a request has failed, with or without an effect.
func (c *Client) interrupted(err error) bool {
	return c.awaitsMaster(err) || c.watch.expectsFailOvers() && errors.Is(err, remoting.ErrUnknown) && !errors.Is(err, ErrClosed)
}

// untilMaster repeats a request about a topic while repeat accepts its error, until ctx ends.
func (c *Client) untilMaster(ctx context.Context, topic string, repeat func(error) bool, request func() error) error {
	for {
		changed := c.MasterChanged()
		err := request()
		if err == nil || !repeat(err) {
			return err
		}
		c.startRefresh(topic, err)
		wake.SleepOr(ctx, masterPause, changed)
		if expired(ctx) {
			return err
		}
	}
}

// expired reports whether ctx has ended or is due to. Another attempt would replace the real error with a timeout.
func expired(ctx context.Context) bool {
	deadline, limited := ctx.Deadline()
	return ctx.Err() != nil || limited && !time.Now().Before(deadline)
}
