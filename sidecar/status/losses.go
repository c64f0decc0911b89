package status

import (
	"cmp"

	"github.com/sluicemq/sluice/upstream"
)

// possiblyLost returns the number of messages in unresolved ranges, and the oldest such range or nil.
func (u *Upstream) possiblyLost() (messages int64, first *upstream.Range) {
	for i := range u.Sender.Ranges {
		if r := &u.Sender.Ranges[i]; r.Unresolved {
			messages, first = messages+r.To-r.From, cmp.Or(first, r)
		}
	}
	return messages, first
}

// notePossibleLosses adds a problem for each upstream with ranges that were neither repaired nor dismissed.
func (r *Report) notePossibleLosses() {
	for _, u := range r.Upstreams {
		if messages, first := u.possiblyLost(); first != nil {
			r.notef("upstream %s may have lost %d messages, the first in topic %s (%s); use 'sluice upstream replay' or 'dismiss'",
				u.Name, messages, first.Source.Topic, first.Cause)
		}
	}
}
