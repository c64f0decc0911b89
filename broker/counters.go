package broker

import "github.com/sluicemq/sluice/broker/internal/counters"

// Counters count what an engine has done since it started. Safe for concurrent
// use.
type Counters struct {
	set counters.Set
}

// Totals is a reading of the Counters.
type Totals struct {
	Stored      int64 // messages acknowledged as stored
	StoredBytes int64 // bytes of their records
	Refused     int64 // sends answered with an error
	Repeated    int64 // messages that were sent again and not stored again
	Pulls       int64 // pulls that found messages
	Pulled      int64 // messages handed to consumers
	PulledBytes int64 // bytes of their records
	EmptyPulls  int64 // pulls that found nothing
}

// Totals reads all counters.
func (c *Counters) Totals() Totals { return Totals(c.set.Totals()) }
