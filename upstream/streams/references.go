package streams

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	// maxReferences bounds the keys that one stream remembers.
	maxReferences = 16384
	// minUncompared is how many messages in a row must lack something before that is reported.
	minUncompared = 5
)

// references has the last forwarded values of each key of a stream with OnChange. They are not saved: the first message
// of a key after a start or a reload is forwarded. Guarded by Table.comparing.
type references struct {
	paths      []bodyfield.Path // the listed fields, and then the key's if it is a field
	thresholds []float64        // of the listed fields
	keyName    string           // the property with the key; empty if the key is a field
	heartbeat  time.Duration

	byKey   map[referenceKey]*reference
	sweptAt time.Time
	seed    maphash.Seed
	values  []bodyfield.Value // scratch
	keyText []byte            // scratch
	obstacles
}

// obstacles has what keeps a stream from recognizing unchanged messages.
type obstacles struct {
	uncompared    int            // messages in a row that lacked the key or a field
	lacked        bodyfield.Path // by the last of those; empty for the key
	comparedUntil time.Time      // a heartbeat after the last message that had all
	fullUntil     time.Time      // a heartbeat after a key last found no space
}

// A referenceKey is the hash of a topic, an origin and an ordering key, which can be long.
type referenceKey [sha256.Size]byte

// A reference is the last message of a key that is to be forwarded.
type reference struct {
	at       time.Time
	born     int64 // ms since 1970
	readings []reading

	queue  *spool.Queue // nil until it is stored
	offset int64
}

// A reading is the value of one field.
type reading struct {
	hash   uint64  // of its JSON text
	number float64 // NaN unless the field has a threshold, and is a number or a string with one
}

// newReferences returns nil for a policy without OnChange.
func newReferences(p *Policy) *references {
	paths, thresholds, _ := p.OnChange.parse() // Settings.Check has reported the error
	if len(paths) == 0 {
		return nil
	}
	r := &references{
		paths: paths, thresholds: thresholds, keyName: p.OrderingKey, heartbeat: cmp.Or(p.OnChange.Heartbeat, defaultHeartbeat),
		byKey: map[referenceKey]*reference{}, seed: maphash.MakeSeed(),
	}
	if p.KeyField != "" {
		r.paths, r.keyName = append(r.paths, p.KeyField), ""
	}
	r.values = make([]bodyfield.Value, len(r.paths))
	return r
}

// judge reports whether a message may stay local. Otherwise the message becomes its key's reference, which is returned.
// One that must be forwarded, or lacks a field, leaves its key without a reference.
func (r *references) judge(m *message.Message, mustGo bool, now time.Time) (unchanged bool, _ *reference) {
	defer clear(r.values) // they point into the body
	key, keyed := r.read(m)
	missing := slices.IndexFunc(r.values[:len(r.thresholds)], func(v bodyfield.Value) bool { return v == nil })
	switch {
	case mustGo:
	case !keyed:
		r.uncompared++
		r.lacked = ""
	case missing >= 0:
		r.uncompared++
		r.lacked = r.paths[missing]
	default:
		r.uncompared = 0
		r.comparedUntil = now.Add(r.heartbeat)
		return r.compare(key, m.BornTimestamp, now)
	}
	delete(r.byKey, key)
	return false, nil
}

// read sets r.values, and returns the key of a message.
func (r *references) read(m *message.Message) (_ referenceKey, ok bool) {
	bodyfield.Of(m).Read(r.paths, r.values)
	var key []byte
	if r.keyName == "" {
		key = r.values[len(r.values)-1].Text()
	} else {
		key, _ = message.Property(m.Properties, r.keyName)
	}
	from, _ := message.Property(m.Properties, origin.PropertyFrom) // that upstream does not get the message
	r.keyText = append(r.keyText[:0], m.Topic...)
	for _, part := range [...][]byte{origin.Of(m.Properties), from, key[:min(len(key), message.MaxPropertiesLen)]} {
		r.keyText = append(append(r.keyText, 0x02), part...) // no topic or property has this byte
	}
	return sha256.Sum256(r.keyText), len(key) > 0 && len(key) < message.MaxPropertiesLen
}

// compare is judge for a message whose values are complete.
func (r *references) compare(key referenceKey, born int64, now time.Time) (unchanged bool, _ *reference) {
	last := r.byKey[key]
	// The born times show the heartbeats in a backlog that arrives at once.
	if last != nil && now.Sub(last.at) < r.heartbeat && max(born-last.born, last.born-born) < r.heartbeat.Milliseconds() && !r.movedFrom(last) {
		return true, nil
	}
	if last == nil {
		if !r.makeSpace(now) {
			return false, nil
		}
		last = &reference{readings: make([]reading, len(r.thresholds))}
		r.byKey[key] = last
	}
	last.at, last.born = now, born
	for i := range last.readings {
		last.readings[i] = reading{hash: maphash.Bytes(r.seed, r.values[i]), number: r.number(i)}
	}
	return false, last
}

func (r *references) movedFrom(last *reference) bool {
	for i, was := range last.readings {
		if was.hash == maphash.Bytes(r.seed, r.values[i]) {
			continue
		}
		// In binary, -17.8 is a little less than 0.5 above -18.3. So the rounding error counts as movement.
		is := r.number(i)
		rounding := max(math.Abs(is), math.Abs(was.number)) * 0x1p-50
		within := math.Abs(is-was.number)+rounding < r.thresholds[i] // false for NaN
		if !within {
			return true
		}
	}
	return false
}

func (r *references) number(field int) float64 {
	if r.thresholds[field] > 0 {
		if number, err := strconv.ParseFloat(string(r.values[field].Text()), 64); err == nil {
			return number
		}
	}
	return math.NaN()
}

// makeSpace reports whether another key fits, once those that are older than the heartbeat have gone.
func (r *references) makeSpace(now time.Time) bool {
	if len(r.byKey) == maxReferences && now.Sub(r.sweptAt) >= time.Second {
		maps.DeleteFunc(r.byKey, func(_ referenceKey, last *reference) bool { return now.Sub(last.at) >= r.heartbeat })
		r.sweptAt = now
	}
	if len(r.byKey) == maxReferences {
		r.fullUntil = now.Add(r.heartbeat)
	}
	return len(r.byKey) < maxReferences
}

// describe returns why unchanged messages are forwarded, or "". Other messages among the readings are no obstacle.
func (o *obstacles) describe(now time.Time) string {
	switch {
	case now.Before(o.fullUntil):
		return fmt.Sprintf("it has more than %d ordering keys, and compares no further ones", maxReferences)
	case o.uncompared < minUncompared || now.Before(o.comparedUntil):
		return ""
	case o.lacked == "":
		return fmt.Sprintf("its last %d messages could not be compared, and the newest has no ordering key", o.uncompared)
	}
	return fmt.Sprintf("its last %d messages could not be compared, and the newest has no JSON field %s", o.uncompared, o.lacked)
}
