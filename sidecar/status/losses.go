package status

import (
	"cmp"
	"fmt"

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
			noun := "messages"
			if messages == 1 {
				noun = "message"
			}
			r.notef("upstream %s may have lost %d %s, the first in topic %s (%s); %s",
				u.Name, messages, noun, first.Source.Topic, first.Cause, lossAdvice(&u, messages, first))
		}
	}
}

// lossAdvice names the remedy for possibly lost messages. It advises a replay only if one can bring some back.
func lossAdvice(u *Upstream, messages int64, first *upstream.Range) string {
	replay := "'sluice upstream replay " + cmp.Or(first.Source.For, u.Name) + "'"
	dismiss := "'sluice upstream dismiss " + u.Name + "'"
	switch {
	case u.Unreplayable == 0:
		return "use " + replay + " or " + dismiss
	case u.Unreplayable < messages:
		return fmt.Sprintf("the spool no longer has %d of them: resend those at the source, use %s for the rest, then %s", u.Unreplayable, replay, dismiss)
	}
	return "the spool no longer has them: resend them at the source if you can, then use " + dismiss
}
