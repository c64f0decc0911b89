package status

import "github.com/sluicemq/sluice/upstream"

// notePossibleLosses adds a problem for each upstream with ranges that were neither repaired nor dismissed.
func (r *Report) notePossibleLosses() {
	for _, u := range r.Upstreams {
		var messages int64
		var first *upstream.Range
		for i := range u.Sender.Ranges {
			if lost := &u.Sender.Ranges[i]; lost.Unresolved {
				if messages += lost.To - lost.From; first == nil {
					first = lost
				}
			}
		}
		if first != nil {
			r.notef("upstream %s may have lost %d messages, the first in topic %s (%s); use 'sluice upstream replay' or 'dismiss'",
				u.Name, messages, first.Source.Topic, first.Cause)
		}
	}
}
