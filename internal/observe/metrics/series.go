// Package metrics is how a part states its statistics for one scrape. Package exposition serves them.
package metrics

import (
	"slices"
	"strings"
)

// A Sample is the value of one series.
type Sample struct {
	Name, Help              string
	LabelNames, LabelValues []string
	Value                   float64 // of a histogram, the sum

	IsHistogram bool
	Count       uint64
	Buckets     map[float64]uint64
}

// Series writes metrics that have some labels in common. It prepends "sluice_" to their names. All series
// of one name must have the same label names, in the same order, and help text.
type Series struct {
	write         func(Sample)
	prefix        string
	names, values []string // of the labels
}

// NewSeries returns a Series without labels that passes its samples to write.
func NewSeries(write func(Sample)) Series { return Series{write: write, prefix: "sluice_"} }

// Prefixed returns a Series whose names start with prefix, after "sluice_".
func (s Series) Prefixed(prefix string) Series {
	s.prefix += prefix
	return s
}

// With returns a Series with one more label.
func (s Series) With(name, value string) Series {
	s.names = append(slices.Clip(s.names), name)
	s.values = append(slices.Clip(s.values), strings.ToValidUTF8(value, "?"))
	return s
}

// Put writes a counter if the name ends in _total, else a gauge.
func (s Series) Put(name string, value float64, help string) {
	s.add(name, Sample{Help: help, Value: value})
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

// Probes writes the results of /healthz and /readyz.
func (s Series) Probes(healthy, ready bool) {
	s.Flag("progressing", healthy, "1 while /healthz passes; 0 when a disk hangs or a part is stuck.")
	s.Flag("ready", ready, "1 while /readyz passes.")
}

// Histogram writes a histogram. buckets maps each finite upper bound to the cumulative count.
func (s Series) Histogram(name string, count uint64, sum float64, buckets map[float64]uint64, help string) {
	s.add(name, Sample{Help: help, Value: sum, IsHistogram: true, Count: count, Buckets: buckets})
}

func (s Series) add(name string, sample Sample) {
	sample.Name, sample.LabelNames, sample.LabelValues = s.prefix+name, s.names, s.values
	s.write(sample)
}
