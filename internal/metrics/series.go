// Package metrics turns statistics that were read for one scrape into Prometheus's text format. Prometheus's client
// library would add 1.7 MB to the binary, so only the tests use it, to compare the output.
package metrics

import (
	"maps"
	"math"
	"slices"
	"strings"
)

// Series writes metrics that have some labels in common. It prepends "sluice_" to their names. All series
// of one name must have the same label names and help text.
type Series struct {
	families families
	prefix   string
	labels   []label // sorted by name
}

// Prefixed returns a Series whose names start with prefix, after "sluice_".
func (s Series) Prefixed(prefix string) Series {
	s.prefix += prefix
	return s
}

// With returns a Series with one more label.
func (s Series) With(name, value string) Series {
	at, _ := slices.BinarySearchFunc(s.labels, name, func(l label, name string) int { return strings.Compare(l.name, name) })
	s.labels = slices.Insert(slices.Clip(s.labels), at, label{name, strings.ToValidUTF8(value, "?")})
	return s
}

// Put writes a counter if the name ends in _total, else a gauge.
func (s Series) Put(name string, value float64, help string) {
	kind := "gauge"
	if strings.HasSuffix(name, "_total") {
		kind = "counter"
	}
	s.add(name, kind, help, sample{value: value})
}

// Count is Put for an integer.
func (s Series) Count(name string, value int64, help string) { s.Put(name, float64(value), help) }

// Flag writes a gauge that is 1 or 0.
func (s Series) Flag(name string, set bool, help string) {
	value := 0.0
	if set {
		value = 1
	}
	s.Put(name, value, help)
}

// Histogram writes a histogram. buckets maps each finite upper bound to the cumulative count.
func (s Series) Histogram(name string, count uint64, sum float64, buckets map[float64]uint64, help string) {
	bucket := func(bound float64, count uint64) sample {
		return sample{"_bucket", label{"le", formatFloat(bound)}, float64(count)}
	}
	var samples []sample
	for _, bound := range slices.Sorted(maps.Keys(buckets)) {
		samples = append(samples, bucket(bound, buckets[bound]))
	}
	samples = append(samples, bucket(math.Inf(1), count), sample{suffix: "_sum", value: sum}, sample{suffix: "_count", value: float64(count)})
	s.add(name, "histogram", help, samples...)
}

func (s Series) add(name, kind, help string, samples ...sample) {
	name = s.prefix + name
	f := s.families[name]
	if f == nil {
		f = &family{kind: kind, help: help}
		s.families[name] = f
	}
	f.metrics = append(f.metrics, metric{s.labels, samples})
}
