package waiting

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/health"
)

func (t *Table) countMissedLocked(name string, commands int64) {
	known := t.topics[name]
	if known.Missed == 0 {
		t.o.Logger.Warn("commands were deleted before a consumer had them; the status counts further ones", "topic", name, "commands", commands)
	}
	known.Missed += commands
	t.topics[name] = known
	t.saver.Soon()
}

// Problems implements health.Part. The subject of a problem is the topic.
func (t *Table) Problems() []health.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	var found health.List
	for _, name := range slices.Sorted(maps.Keys(t.topics)) {
		if missed := t.topicLocked(name).Missed; missed > 0 {
			p := health.MessagesMissed.Problemf(name, "commands in %s were deleted while they waited for a consumer, which may have missed up to %d", name, missed)
			p.Fix = "Start their consumer, and send them again if they are needed; then run 'sluice status dismiss'."
			found = append(found, p)
		}
	}
	return found
}

// DismissProblems implements health.Dismisser. After an error the problems are gone too, and Run repeats the save.
func (t *Table) DismissProblems(subject string) (dismissed int, err error) {
	t.mu.Lock()
	for name, known := range t.topics {
		if known.Missed > 0 && (subject == "" || subject == name) {
			known.Missed = 0
			t.topics[name] = known
			dismissed++
		}
	}
	t.mu.Unlock()
	if dismissed == 0 {
		return 0, nil
	}
	return dismissed, t.saver.Save()
}
