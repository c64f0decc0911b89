// Package counters counts a broker's sends and pulls, measures their latency, and derives rates from the counts.
//
// Counting takes no lock and allocates nothing. The mutex of Rates is a leaf lock.
package counters

import "sync/atomic"

// A Set counts what a broker has done since it started. The zero value is ready, and safe for concurrent use.
type Set struct {
	// See Totals.
	Stored, StoredBytes, Refused, Repeated, Pulls, Pulled, PulledBytes, EmptyPulls atomic.Int64
	// Denied counts the requests that access control has rejected.
	Denied atomic.Int64

	SendLatency Latency // from the arrival of a message until it is stored
	ReadLatency Latency // of a pull's read of the spool, without its long poll
}

// Totals is a snapshot of a Set. broker.Totals is converted from it, and must have the same fields.
type Totals struct {
	Stored      int64 // messages acknowledged as stored
	StoredBytes int64 // bytes of their records
	Refused     int64 // sends that were rejected
	Repeated    int64 // duplicate messages, which were not stored again
	Pulls       int64 // pulls that found messages
	Pulled      int64 // messages delivered to consumers
	PulledBytes int64 // bytes of their records
	EmptyPulls  int64 // pulls that found nothing
}

// Totals returns the current values.
func (s *Set) Totals() Totals {
	return Totals{
		Stored: s.Stored.Load(), StoredBytes: s.StoredBytes.Load(), Refused: s.Refused.Load(), Repeated: s.Repeated.Load(),
		Pulls: s.Pulls.Load(), Pulled: s.Pulled.Load(), PulledBytes: s.PulledBytes.Load(), EmptyPulls: s.EmptyPulls.Load(),
	}
}

// StoredTotals returns Stored and StoredBytes.
func (s *Set) StoredTotals() (messages, bytes int64) {
	return s.Stored.Load(), s.StoredBytes.Load()
}

// PulledTotals returns Pulled and PulledBytes.
func (s *Set) PulledTotals() (messages, bytes int64) {
	return s.Pulled.Load(), s.PulledBytes.Load()
}
