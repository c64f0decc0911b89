package kafka

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/clock"
)

// This file dates the records of a host whose clock is not set, or whose time a broker refuses. A record without a timestamp
// is the last resort, because it stops a Kafka Streams application.

// timestampsReplaced is reported when Kafka records cannot have this host's time, because its clock is not set or a broker refuses it.
var timestampsReplaced = health.Kind{Code: "upstream-timestamps-replaced", Severity: health.Degraded,
	Fix: "Set the clock that is wrong, this host's or the broker's. No restart is needed. Kafka Streams needs another timestamp extractor for records without a timestamp."}

const (
	// A substitute is used for substituteLifetime, and then the host's clock is tried again.
	substituteLifetime = time.Hour
	// newestRecordAge is how long a host without a date relies on one look at a partition's newest record.
	newestRecordAge = time.Minute
	// defaultLead is the default of message.timestamp.after.max.ms since Kafka 4.
	defaultLead    = time.Hour
	maxSubstitutes = 1 << 16
)

// A timeSource says where a timestamp comes from.
type timeSource uint8

const (
	fromHost timeSource = iota
	fromNewestRecord
	fromRefusal
)

// A substitute replaces the host's clock for one partition. It advances with the monotonic clock.
type substitute struct {
	source timeSource
	millis int64 // when it was made; noTimestamp if the source has no time
	made   time.Time
}

func (s substitute) now() int64 {
	if s.source == fromHost || s.millis == noTimestamp {
		return noTimestamp
	}
	return s.millis + time.Since(s.made).Milliseconds()
}

// valid reports whether s is recent, and the host's clock has not been set since.
func (s substitute) valid() bool {
	age := time.Since(s.made)
	return age < substituteLifetime && (time.Since(s.made.Round(0))-age).Abs() < clock.Tolerance
}

// substitutes are kept by partition, because each topic has its own limits, and each broker its own clock.
type substitutes struct {
	mu sync.Mutex
	of map[partition]substitute
}

func (s *substitutes) get(p partition) substitute {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.of[p]
}

func (s *substitutes) set(p partition, source timeSource, millis int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil || len(s.of) >= maxSubstitutes {
		s.of = map[partition]substitute{}
	}
	s.of[p] = substitute{source, millis, time.Now()}
}

// timestamp returns that of a partition's next batch.
func (s *substitutes) timestamp(p partition) (int64, timeSource) {
	now := time.Now()
	if known := s.get(p); known.valid() || !clock.IsSet(now) {
		return known.now(), known.source
	}
	return now.UnixMilli(), fromHost
}

// problems describes the substitutes in use.
func (s *substitutes) problems(upstream string) (found health.List) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cause, effect := "the broker refuses this host's time", ""
	if !clock.IsSet(time.Now()) {
		cause = "this host's clock is not set"
	}
	for p, known := range s.of {
		switch {
		case !known.valid(), p.topic == CursorTopic:
		case known.millis == noTimestamp:
			effect = "without a timestamp, at which Kafka Streams stops by default"
		case effect == "":
			effect = "with a timestamp from the broker's refusal or the partition's newest record"
		}
	}
	if effect != "" {
		found.Addf(timestampsReplaced, upstream, "upstream %s gets records %s: %s", upstream, effect, cause)
	}
	return found
}

// borrowTimes gives a host without a date the times of the newest records in the request's partitions.
func (r *request) borrowTimes() error {
	if clock.IsSet(time.Now()) {
		return nil
	}
	var lookups errgroup.Group
	for p := range r.last {
		known := r.d.substitutes.get(p)
		recent := known.millis != noTimestamp && time.Since(known.made) < newestRecordAge
		if known.valid() && (recent || known.source == fromRefusal) {
			continue
		}
		lookups.Go(func() error {
			newest, err := r.d.cluster.newestTimestamp(r.ctx, p)
			if err == nil {
				r.d.substitutes.set(p, fromNewestRecord, max(newest, known.now()))
			}
			return err
		})
	}
	return lookups.Wait()
}

// replaceTimes finds the next substitute for each batch whose timestamp is refused: after the host's clock or the newest
// record comes the time in the refusal, and after that none.
func (r *request) replaceTimes(batches []*batch) error {
	var lookups errgroup.Group
	for _, b := range batches {
		if hasCode(b.err, kerr.InvalidTimestamp) {
			lookups.Go(func() error { return r.d.replaceTime(r.ctx, b) })
		}
	}
	return lookups.Wait()
}

func (d *Driver) replaceTime(ctx context.Context, b *batch) error {
	newest, err := d.cluster.newestTimestamp(ctx, b.partition)
	if err != nil {
		return err
	}
	if b.stamp.timeSource == fromHost { // the newest record may be this host's, and time has passed since
		newest = max(newest, d.substitutes.get(b.partition).now())
	}
	source, millis := fromRefusal, int64(noTimestamp)
	if told, ok := timeInRefusal(b.err.Error(), newest); ok && b.stamp.timeSource != fromRefusal {
		millis = told
	} else if b.stamp.timeSource == fromHost {
		source, millis = fromNewestRecord, newest
	}
	d.substitutes.set(b.partition, source, millis)
	return nil
}

// timeInRefusal estimates a broker's time from the range of timestamps that its refusal names. That is its time minus and
// plus the topic's two limits. newest is the timestamp of the partition's newest record.
func timeInRefusal(text string, newest int64) (millis int64, ok bool) {
	var from, to int64
	_, bounds, _ := strings.Cut(text, "should be within ")
	if _, err := fmt.Sscanf(bounds, "[%d, %d]", &from, &to); err != nil {
		return 0, false
	}
	switch {
	case from < math.MinInt64/2: // a limit that is not set is the largest number, so the time is exact
		millis = from + math.MaxInt64
	case to < math.MinInt64/2: // the same, after an overflow
		millis = to - math.MaxInt64
	case max(from, 0) <= newest && newest <= to: // with two limits, the broker's time can be anywhere in the range
		millis = newest
	default: // the limits are equal, or the second is the default; the later guess keeps retention from deleting too early
		millis = max(from+(to-from)/2, to-defaultLead.Milliseconds())
	}
	return millis, clock.IsSet(time.UnixMilli(millis))
}
