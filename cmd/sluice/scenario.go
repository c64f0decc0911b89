package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sidecar/simulate"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	policies "github.com/sluicemq/sluice/upstream/streams"
)

// A scenario is what simulate is asked, while it is put together.
type scenario struct {
	simulate.Scenario
	config   *configs.Sidecar
	link     int64             // bytes a second
	ratio    float64           // of compression
	measured float64           // ratio of the running sidecar's store; 0 if unknown
	profiles map[string]string // in use, by upstream
	inputs   map[string]string // as given, by stream
	metered  map[string]int64  // bytes a day that the running sidecar's links have carried, by upstream
}

func newScenario(c *configs.Sidecar, link int64, ratio float64) *scenario {
	s := &scenario{config: c, link: link, ratio: ratio, profiles: map[string]string{}, inputs: map[string]string{}}
	s.Store = simulate.Store{
		Bytes: int64(c.Store.MaxBytes), SegmentBytes: int64(c.Store.Segment), Index: c.Store.Index, FlushEvery: time.Duration(c.FlushWindow),
	}
	if c.Flush == spool.FlushAsync.String() {
		s.Store.Async, s.Store.FlushEvery = true, time.Duration(c.FlushInterval)
	}
	return s
}

// complete adds the links.
func (s *scenario) complete() simulate.Scenario {
	s.BacklogRates = map[string]float64{}
	for name, u := range s.config.Upstreams {
		limits := s.profile(name)
		s.Links = append(s.Links, simulate.Link{Name: name, Rate: min(s.link, cmp.Or(limits.Rate, s.link)), DailyBudget: limits.DailyBudget})
		if u.Kind == configs.KindMQTT && limits.Rate == 0 {
			s.BacklogRates[name] = forward.BacklogRate
		}
	}
	return s.Scenario
}

var secondsIn = map[string]float64{"s": 1, "m": 60, "h": 3600, "d": 86400}

// addRate adds traffic that is given as STREAM=COUNT/UNIT:SIZE[:INPUT].
func (s *scenario) addRate(text string) error {
	stream, rest, _ := strings.Cut(text, "=")
	count, rest, _ := strings.Cut(rest, "/")
	unit, rest, _ := strings.Cut(rest, ":")
	size, input, _ := strings.Cut(rest, ":")
	n, err1 := strconv.ParseFloat(count, 64)
	body, err2 := configs.ParseSize(size)
	if err1 != nil || err2 != nil || secondsIn[unit] == 0 {
		return errors.New("want STREAM=COUNT/UNIT:SIZE, such as default=200/s:300B")
	}
	if _, ok := inputCosts[input]; !ok && input != "" {
		return fmt.Errorf("unknown input %q: want one of %s", input, strings.Join(slices.Sorted(maps.Keys(inputCosts)), ", "))
	}
	s.inputs[stream] = input
	return s.add(stream, simulate.Flow{Rate: n / secondsIn[unit], RecordBytes: float64(body) + s.costOf(stream).record})
}

// addMeasured adds the traffic between two reports, and what the later one says of backlog, disk and links.
func (s *scenario) addMeasured(before, now *status.Report) error {
	s.measured = now.Spool.CompressionRatio
	earlier := map[string]policies.StreamStatus{}
	for _, st := range before.Streams {
		earlier[st.Name] = st
	}
	for _, st := range now.Streams {
		was, seen := earlier[st.Name], st.Accepted+st.Messages
		if seen == 0 || st.Name == policies.GapStream || st.Draining {
			continue
		}
		if err := s.add(st.Name, simulate.Flow{
			Rate:        float64(st.Accepted+st.Rejected-was.Accepted-was.Rejected) / (now.Uptime - before.Uptime).Seconds(),
			RecordBytes: float64(st.AcceptedBytes+st.Bytes) / float64(seen), Backlog: st.Messages, BacklogAge: st.Oldest,
			Unsent: map[string]float64{},
		}); err != nil {
			return usageError{err}
		}
		f := s.Flows[len(s.Flows)-1]
		var unchanged float64
		if len(f.Policy.OnChange.Fields) > 0 {
			unchanged = float64(st.Unchanged-was.Unchanged) / float64(max(st.Accepted-was.Accepted, 1))
		}
		for _, name := range f.Links {
			if unsent := 1 - (1-unchanged)*(1-s.filteredShare(before, now, st.Name, name)); unsent > 0 {
				f.Unsent[name] = unsent
			}
		}
	}
	if !slices.ContainsFunc(s.Flows, func(f simulate.Flow) bool { return f.Rate > 0 }) {
		return errors.New("the sidecar has seen no traffic; watch longer with --measure, or give it with --rate")
	}
	if sp := now.Spool; sp.DiskFree >= 0 {
		disk := sp.Bytes + sp.DiskFree
		reserve := max(int64(s.config.Store.MinFree), min(s.Store.SegmentBytes+disk/100, disk/10))
		s.Store.Bytes = min(cmp.Or(s.Store.Bytes, disk), max(disk-reserve, 1))
	}
	for _, u := range now.Upstreams {
		s.profiles[u.Name] = u.Profile
	}
	return nil
}

// add gives a flow the policy of a stream, and every upstream that gets any of its topics.
func (s *scenario) add(stream string, f simulate.Flow) error {
	settings := s.config.StreamSettings()
	f.Policy.Name = policies.DefaultStream
	if i := slices.IndexFunc(settings.Policies, func(p policies.Policy) bool { return p.Name == stream }); i >= 0 {
		f.Policy = settings.Policies[i]
	}
	if f.Policy.Name != stream {
		return fmt.Errorf("the configuration has no stream %q; name the sidecar's file with -c", stream)
	}
	if slices.ContainsFunc(s.Flows, func(other simulate.Flow) bool { return other.Policy.Name == stream }) {
		return fmt.Errorf("stream %s is given twice; give its sum", stream)
	}
	index := settings.Index()
	for _, lane := range s.config.Lanes {
		takes := slices.ContainsFunc(lane.Topics, func(pattern string) bool {
			return index.Of(pattern).Name == stream || slices.ContainsFunc(f.Policy.Topics, func(own string) bool { return overlap(pattern, own) })
		})
		if takes && !slices.Contains(f.Links, lane.Upstream) {
			f.Links = append(f.Links, lane.Upstream)
		}
	}
	s.compress(&f)
	s.Flows = append(s.Flows, f)
	return nil
}

// overlap tells whether some topic fits two patterns. Where both have a star, their ends decide.
func overlap(a, b string) bool {
	if !strings.Contains(a, "*") || !strings.Contains(b, "*") {
		ab, _ := path.Match(a, b)
		ba, _ := path.Match(b, a)
		return ab || ba
	}
	head := min(strings.Index(a, "*"), strings.Index(b, "*"))
	tail := min(len(a)-strings.LastIndex(a, "*"), len(b)-strings.LastIndex(b, "*")) - 1
	return a[:head] == b[:head] && a[len(a)-tail:] == b[len(b)-tail:]
}
