package lanes

import "math"

// recordDecay is the weight that a message keeps in Record.Rejected with each later one.
const recordDecay = 0.95

// A Record says how a lane has fared under its current rule. Unlike its State, it does not change between two attempts.
type Record struct {
	Forwarded, Parked int64
	// Waiting is the backlog of the queues whose first message the upstream refuses.
	Waiting int64
	// Failing means that an attempt has failed since the last acknowledgement.
	Failing bool

	recent, recentParked float64
}

// Rejected returns the share of dead letters among the last few dozen messages.
func (r Record) Rejected() float64 { return r.recentParked / max(r.recent, 1) }

func (r *Record) add(c Counts) {
	r.Forwarded, r.Parked = r.Forwarded+c.Forwarded, r.Parked+c.Parked
	r.Failing = c.Failures > 0 || r.Failing && c.Forwarded == 0
	messages := float64(c.Forwarded + c.Parked)
	weight := math.Pow(recordDecay, messages)
	r.recent, r.recentParked = r.recent*weight+messages, r.recentParked*weight+float64(c.Parked)
}

func (l *lane) resetRecord() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.record = Record{}
}
