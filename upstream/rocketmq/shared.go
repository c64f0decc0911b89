package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// searchTimeout bounds how long a source waits for the broker to read its queue. What is not found by then is sent
// again, and reported.
const searchTimeout = 2 * time.Minute

var errForkFound = errors.New("the broker has other messages than the spool")

// SharedTo implements forward.Comparer. It compares whole runs, and then each message of the first run that differs.
func (p *publisher) SharedTo(from, to int64) (int64, error) {
	ctx, cancel := context.WithTimeout(p.ctx, searchTimeout)
	defer cancel()
	h := protocol.TallyLandedRequest{OpenLandingRequest: p.s.cursorName(&p.state.Note, p.topic), QueueID: p.target.QueueID, From: from, To: to}
	compare := func(run protocol.LandedRun) error {
		if same, err := p.state.Matches(run); !same {
			h.From, h.To = run.From, run.From+run.Count
			return cmp.Or(err, errForkFound)
		}
		from = max(from, run.From+run.Count)
		return nil
	}
	_, err := p.conn.tally(ctx, &h, compare)
	if errors.Is(err, errForkFound) {
		h.Singly = true
		_, err = p.conn.tally(ctx, &h, compare)
	}
	rejected := curable(err) && codeOf(err) != protocol.GoAway || errors.Is(err, forward.ErrNoCursor)
	if errors.Is(err, errForkFound) || rejected || ctx.Err() != nil {
		err = p.ctx.Err()
	}
	return from, err
}
