// Package counters counts a broker's sends and pulls, measures their latency, and derives rates from the counts.
//
// Counting takes no lock and allocates nothing. The mutex of Rates is a leaf lock.
package counters

import "sync/atomic"

// Counters count what an engine has done since it started. Safe for concurrent
// use.
type Set struct {
	Stored, StoredBytes, Refused, Repeated, Pulls, Pulled, PulledBytes, EmptyPulls, Denied atomic.Int64

	SendLatency Latency // how long messages took from their arrival until they were stored
	ReadLatency Latency // how long pulls took to read the store, without their wait for messages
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
func (c *Set) Totals() Totals {
	return Totals{
		Stored: c.Stored.Load(), StoredBytes: c.StoredBytes.Load(), Refused: c.Refused.Load(), Repeated: c.Repeated.Load(),
		Pulls: c.Pulls.Load(), Pulled: c.Pulled.Load(), PulledBytes: c.PulledBytes.Load(), EmptyPulls: c.EmptyPulls.Load(),
	}
}

func (c *Set) StoredTotals() (messages, bytes int64) {
	return c.Stored.Load(), c.StoredBytes.Load()
}
func (c *Set) PulledTotals() (messages, bytes int64) {
	return c.Pulled.Load(), c.PulledBytes.Load()
}
