package timestamps

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/clock"
)

const (
	subject = "timestamps"
	// maxListed bounds the ranges in the text of the problem.
	maxListed = 3
)

// wrongTimestamps is reported when messages have left with times from a wrong clock, which the sidecar cannot correct any more.
var wrongTimestamps = health.Kind{Code: "timestamps-wrong", Severity: health.Degraded,
	Fix: "Correct or delete these messages at their destination if their times matter. Then run 'sluice status dismiss timestamps'."}

// undated reports whether even the best dating of the period is impossible.
func (p *period) undated() bool {
	return !clock.IsSet(time.UnixMilli(p.First + p.shift(p.newest().Revision)))
}

// dates describes the times that a setting gives to the period.
func (p *period) dates(zero int64) string {
	format := func(ms int64) string { return time.UnixMilli(ms + zero - p.stored().Zero).UTC().Format(time.RFC3339) }
	if p.Last == open {
		return "from " + format(p.First) + " on"
	}
	return "between " + format(p.First) + " and " + format(p.Last)
}

// fault describes the times of the period that cannot be corrected any more, or returns "".
func (p *period) fault(now clock.Reading) string {
	if p.Dismissed {
		return ""
	}
	if p.undated() && !p.sameBoot(now) {
		return fmt.Sprintf("messages dated %s are from a boot in which the clock was never set", p.dates(p.newest().Zero))
	}
	if p.Told != 0 && !p.sameBoot(now) {
		return fmt.Sprintf("messages of an earlier boot are dated %s, but arose %s by an upstream's clock", p.dates(p.newest().Zero), p.dates(p.Told))
	}
	for _, d := range p.Datings {
		if d.Delivered && !within(clock.Tolerance, d.Setting, p.newest().Setting) {
			sent := *p
			sent.Last = min(p.Last, cmp.Or(d.Until, p.Last))
			return fmt.Sprintf("messages that were sent before the clock was set, or an upstream told the time, are dated %s, but arose %s", sent.dates(d.Zero), sent.dates(p.newest().Zero))
		}
	}
	return ""
}

// Problems returns one problem for all wrong times, with the newest ranges.
func (t *Table) Problems() []health.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.followLocked()
	var faults []string
	for _, p := range slices.Backward(t.content.Periods) {
		if fault := p.fault(t.followed); fault != "" {
			faults = append(faults, fault)
		}
	}
	if len(faults) == 0 {
		return nil
	}
	if len(faults) > maxListed {
		faults = append(faults[:maxListed], fmt.Sprintf("and %d more", len(faults)-maxListed))
	}
	return health.List{wrongTimestamps.Problemf(subject, "%s", strings.Join(faults, "; "))}
}

// DismissProblems implements health.Dismisser. After an error the problem is gone too, and Run repeats the save.
func (t *Table) DismissProblems(of string) (dismissed int, err error) {
	if of != "" && of != subject {
		return 0, nil
	}
	t.mu.Lock()
	t.content.Periods = slices.Clone(t.content.Periods)
	for i := range t.content.Periods {
		if p := &t.content.Periods[i]; p.fault(t.followed) != "" {
			p.Dismissed, dismissed = true, 1
		}
	}
	t.mu.Unlock()
	if dismissed == 0 {
		return 0, nil
	}
	return dismissed, t.saver.Save()
}
