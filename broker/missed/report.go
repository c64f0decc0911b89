package missed

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/health"
)

const maxListed = 100 // reports

// A report is a copy of a subscription's count, which the status reads without a pass over all subscriptions.
type report struct {
	key
	messages int64
	inexact  bool
}

// AddUnacknowledged counts popped messages that are due for a retry, but have been deleted.
func (s *Subscription) AddUnacknowledged(messages int64) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.missedLocked(messages, false)
	s.changedLocked()
	s.table.saver.Soon()
}

// missedLocked adds to the report.
func (s *Subscription) missedLocked(messages int64, inexact bool) {
	r, t := &s.record, s.table
	if r.Missed == 0 {
		t.o.Logger.Warn("messages were deleted before a group read them; the status counts further ones",
			"group", s.key.group, "topic", s.key.topic, "messages", messages)
	}
	r.Missed += messages
	r.Inexact = r.Inexact || inexact
	s.publishLocked()
}

// publishLocked copies the count to the table's reports.
func (s *Subscription) publishLocked() {
	t := s.table
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.byTopic[s.key.topic][s.key.group] != s: // it has been forgotten
	case s.record.Missed > 0:
		t.reports[s.key] = report{s.key, s.record.Missed, s.record.Inexact}
	default:
		delete(t.reports, s.key)
	}
}

// list returns the reports, the largest first.
func (t *Table) list() []report {
	t.mu.RLock()
	all := slices.Collect(maps.Values(t.reports))
	t.mu.RUnlock()
	slices.SortFunc(all, func(a, b report) int {
		return cmp.Or(cmp.Compare(b.messages, a.messages), cmp.Compare(a.group, b.group), cmp.Compare(a.topic, b.topic))
	})
	return all
}

// ByGroup returns the number of reported messages of each group that has any.
func (t *Table) ByGroup() map[string]int64 {
	sums := map[string]int64{}
	for _, r := range t.list() {
		sums[r.group] += r.messages
	}
	return sums
}

// Problems implements health.Part. The subject of a problem is the group.
func (t *Table) Problems() []health.Problem {
	const gone = "messages of %s, which were deleted before it read them"
	var found health.List
	all := t.list()
	for _, r := range all[:min(len(all), maxListed)] {
		if r.inexact {
			found.Addf(health.MessagesMissed, r.group, "group %s may have missed %d "+gone+"; that includes any that its filter would have skipped", r.group, r.messages, r.topic)
		} else {
			found.Addf(health.MessagesMissed, r.group, "group %s has missed %d "+gone, r.group, r.messages, r.topic)
		}
	}
	if len(all) > maxListed { // the log names their groups and topics
		found[maxListed-1].Unlisted = len(all) - maxListed
	}
	return found
}

// DismissProblems implements health.Dismisser. After an error the reports are gone too, and Run repeats the save.
func (t *Table) DismissProblems(group string) (dismissed int, err error) {
	all := t.list()
	matches := func(r report) bool { return group == "" || r.group == group }
	if !slices.ContainsFunc(all[:min(len(all), maxListed)], matches) { // it is the subject of no problem
		return 0, nil
	}
	for _, r := range all {
		if s := t.lookup(r.key); s != nil && matches(r) {
			s.dismiss()
			dismissed++
		}
	}
	if err := t.saver.Save(); err != nil {
		return dismissed, fmt.Errorf("cannot save the dismissal, so a restart may report the missed messages again: %w", err)
	}
	return dismissed, nil
}

func (s *Subscription) dismiss() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.record.Missed, s.record.Inexact = 0, false
	s.publishLocked()
	s.changedLocked()
}
