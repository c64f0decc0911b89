package deadletters

import (
	"slices"
	"time"
)

// This file tries letters again whose producers would have repeated them. They stay refused meanwhile, also on disk, so
// a retry costs no rename, and nothing waits for it. A few letters of each queue are put on trial, one after the other.
// When one of those passes, even in part, all the others follow in their order.

const (
	retryFor, retryEvery = 24 * time.Hour, 30 * time.Second
	// reasonsPerTurn bounds the trials of letters whose reason differs from that of the oldest.
	reasonsPerTurn = 8
)

// A retry says why a refused letter is being sent.
type retry uint8

const (
	notRetried retry = iota
	onTrial
	following // a trial has passed
)

// retries is the schedule of one upstream.
type retries struct {
	last  time.Time // zero while it has no letter to try
	turns int
}

// retryUntil returns the end of the retries for a message that has just been refused, or zero if it gets none.
func (s *Store) retryUntil(h *header) time.Time {
	if !s.o.MayRetry(h.Topic, time.UnixMilli(h.Stored)) {
		return time.Time{}
	}
	return time.Now().Add(retryFor).UTC().Truncate(time.Second)
}

func (s *Store) mayRetry(e *entry) bool {
	return (e.stage == parked || e.stage == folded) && time.Now().Before(e.RetryUntil) && !s.retryUntil(&e.header).IsZero()
}

// startRetries begins the trials of an upstream if they are due, and returns a channel that fires at the next ones.
func (s *Store) startRetries(upstream string, r *retries) (<-chan time.Time, error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	if wait := time.Until(r.last.Add(retryEvery)); wait > 0 {
		return time.After(wait), nil
	}
	byQueue := map[queue][]*entry{}
	for _, e := range s.index.letters {
		switch {
		case e.Upstream != upstream:
		case s.mayRetry(e):
			byQueue[e.queue()] = append(byQueue[e.queue()], e)
		case e.retry != notRetried:
			s.update(func() { e.retry = notRetried })
		}
	}
	if len(byQueue) == 0 {
		r.last = time.Time{}
		return nil, nil
	}
	justRefused := r.last.IsZero()
	r.last = time.Now()
	if justRefused {
		return time.After(retryEvery), nil
	}
	r.turns++
	for _, letters := range byQueue {
		if err := s.startTrialLocked(letters, r.turns); err != nil {
			return nil, err
		}
	}
	return time.After(retryEvery), nil
}

func (s *Store) startTrialLocked(letters []*entry, turn int) error {
	if slices.ContainsFunc(letters, func(e *entry) bool { return e.retry != notRetried }) { // the last turn has not ended
		return nil
	}
	single := slices.DeleteFunc(slices.Clone(letters), func(e *entry) bool { return e.stage == folded })
	if len(single) == 0 {
		return s.moveLocked(waiting, letters[0])
	}
	s.update(func() {
		for _, e := range chooseTrials(single, turn) {
			e.retry = onTrial
		}
	})
	return nil
}

// chooseTrials returns the oldest letter, and the oldest with some other reasons, since their causes may end at other times.
// In case those letters are bad, it adds one more. Each turn has other choices.
func chooseTrials(letters []*entry, turn int) []*entry {
	var firsts []*entry
	seen := map[string]bool{letters[0].Reason: true}
	for _, e := range letters {
		if !seen[e.Reason] {
			seen[e.Reason], firsts = true, append(firsts, e)
		}
	}
	const stride = 1_000_003 // a prime above the number of letters, which spreads the turns over all of them
	chosen := []*entry{letters[0]}
	for i := range min(len(firsts), reasonsPerTurn) {
		chosen = append(chosen, firsts[(turn*reasonsPerTurn+i)%len(firsts)])
	}
	if others := int64(len(letters) - 1); others > 0 {
		chosen = append(chosen, letters[1+int64(turn)*stride%others])
	}
	return chosen
}

// noteDeliveredLocked reports the letters of a flight that have arrived after later messages without an operator's order.
// If one was on trial, the others of its queue follow.
func (s *Store) noteDeliveredLocked(letters []*entry) error {
	var late []Loss
	for _, e := range letters {
		wasBundled := e.Refusals == 0 && e.Line == "" && e.Due.IsZero()
		switch {
		case e.retry == notRetried && !wasBundled:
		case len(late) > 0 && late[len(late)-1].To == e.Offset:
			late[len(late)-1].To++
		default:
			late = append(late, Loss{Upstream: e.Upstream, Topic: e.Topic, Queue: e.Queue, From: e.Offset, To: e.Offset + 1})
		}
	}
	for _, loss := range late {
		s.o.Late(loss)
	}
	if !slices.ContainsFunc(letters, func(e *entry) bool { return e.retry == onTrial }) {
		return nil
	}
	return s.retryAllLocked(letters[0].queue())
}

// retryAllLocked follows a trial that has passed.
func (s *Store) retryAllLocked(q queue) error {
	var bundles []*entry
	for _, e := range s.index.letters {
		switch {
		case e.queue() != q || !s.mayRetry(e):
		case e.stage == folded:
			bundles = append(bundles, e)
		default:
			s.update(func() { e.retry = following })
		}
	}
	return s.moveLocked(waiting, bundles...)
}
