// Package simulate works out what an outage of all upstreams would do to a sidecar: when each
// stream fills, what is refused or dropped, how long draining takes, and what is written to
// flash. Messages are taken for a fluid that comes at constant rates. The package touches
// neither files nor clocks.
package simulate

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/upstream/streams"
)

// Horizon is the longest outage, and how long draining is followed.
const Horizon = 365 * day

const day = 24 * time.Hour

// RecordOverhead is about how many bytes a stored message is longer than its body, with a short
// topic and no properties of its own.
const RecordOverhead = 220

// A Scenario is a sidecar, its traffic and an outage.
type Scenario struct {
	Offline time.Duration
	Store   Store
	Flows   []Flow
	Links   []Link
	// BacklogRates are the messages a second by which a backlog may shrink, for the links that have such a pace.
	BacklogRates map[string]float64
}

// A Store is what matters of spool.Options.
type Store struct {
	Bytes, SegmentBytes int64
	Async               bool
	FlushEvery          time.Duration // the interval under Async, else the window
	Index               bool
	Batch               int // messages that come together and share a flush; 0 is 1
}

// A Flow is the traffic of one stream.
type Flow struct {
	Policy      streams.Policy
	Rate        float64  // messages a second
	RecordBytes float64  // of one as it is stored
	WireBytes   float64  // of one as it is sent; 0: RecordBytes
	StoreRatio  float64  // by which the store compresses them when it gets full; 0: it does not
	Links       []string // that its messages wait for; none for a stream that stays local
	// Unsent is the part of the messages, from 0 to 1, that a link does not carry. They take only space.
	Unsent map[string]float64

	Backlog    int64         // messages that it holds when the outage begins
	BacklogAge time.Duration // of the oldest of them
}

// A Link is the way to one upstream after the outage.
type Link struct {
	Name        string
	Rate        int64 // bytes a second
	DailyBudget int64 // bytes; 0: none
}

// Bounds that keep all sums within int64.
const (
	maxRate      = 1e7  // messages a second
	maxBytesRate = 1e10 // bytes a second
)

func (s *Scenario) check() error {
	switch {
	case s.Offline <= 0 || s.Offline > Horizon:
		return fmt.Errorf("an outage of %v: want more than 0 and at most 365d", s.Offline)
	case s.Store.Bytes <= 0 || s.Store.SegmentBytes <= 0:
		return errors.New("the size of the store is not known: set sidecar.store.max_bytes")
	}
	for _, f := range s.Flows {
		if possible := f.Rate >= 0 && f.Rate <= maxRate && f.RecordBytes >= 1 && f.Rate*f.RecordBytes <= maxBytesRate; !possible {
			return fmt.Errorf("stream %s: %g messages of %g bytes a second: want what a sidecar can take", f.Policy.Name, f.Rate, f.RecordBytes)
		}
		for _, name := range f.Links {
			if !slices.ContainsFunc(s.Links, func(l Link) bool { return l.Name == name && l.Rate > 0 }) {
				return fmt.Errorf("stream %s: the link to %s has no speed", f.Policy.Name, name)
			}
		}
	}
	return nil
}
