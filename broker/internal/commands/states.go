package commands

import (
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	// A search reads at most maxSearched of the topic's last messages. With a filter it reads little more than their
	// queue entries, and examines maxFiltered.
	maxSearched  = 100_000
	maxFiltered  = 2_000_000
	searchStep   = 2000
	maxBodyBytes = 256
)

// notes explain the states that an edge reports.
var notes = map[outcome.State]string{
	outcome.Unknown:  "the edge has passed it, and does not know what became of it",
	outcome.Untraced: "it has expired, was deleted, was being handed out at a crash or was lost with the store of the edge, which cannot tell whether it was consumed before",
	outcome.Expired:  "its time to live ended before all consumers had it",
	outcome.Refused:  "the edge cannot store it, or a consumer has rejected it",
	outcome.Missed:   "it was deleted, dropped or skipped before all consumers had it",
}

// recent returns an edge's last commands, and whether the topic has or may have earlier ones.
func (s *Service) recent(r *receiver, limit int, withBodies bool) (all []outcome.Command, truncated bool, err error) {
	queues, searched := s.queues(topic), maxSearched
	if r.filter() != nil {
		searched = maxFiltered
	}
	for _, q := range queues {
		first, enough := max(q.Min(), q.Max()-int64(searched/len(queues))), len(all)+limit
		for to := q.Max(); to > first && len(all) <= enough && err == nil; to -= searchStep {
			var found []outcome.Command
			found, err = s.read(r, q, max(to-searchStep, first), to, withBodies)
			all = append(slices.DeleteFunc(found, r.joinedAfter), all...)
		}
		if len(queues) > 1 {
			slices.SortStableFunc(all, func(a, b outcome.Command) int { return a.Sent.Compare(b.Sent) })
		}
		truncated = truncated || first > q.Min() || len(all) > limit
		all = all[max(len(all)-limit, 0):]
	}
	return all, truncated, err
}

// lookUp returns the command with a tag at a place, or none. It has no ID if the core has deleted it.
func (s *Service) lookUp(r *receiver, tag string, at outcome.Place) ([]outcome.Command, error) {
	q := s.Spool.LookupQueue([]byte(topic), at.Queue)
	if q == nil {
		return nil, nil
	}
	found, err := s.read(r, q, at.Offset, at.Offset+1, false)
	if at.Offset >= q.Min() {
		return found, err
	}
	c := outcome.Command{Place: at, To: tag}
	s.setState(&c, r, q, outcome.Missed)
	return []outcome.Command{c}, nil
}

// read returns an edge's commands in [from, to).
func (s *Service) read(r *receiver, q *spool.Queue, from, to int64, withBodies bool) (found []outcome.Command, err error) {
	now := s.Spool.Clock().Read()
	correction := s.Spool.Correction(q, now)
	err = query.EachRecord(s.Spool, q, from, to, r.filter(), func(v *message.View) {
		tag := property(v, message.PropertyTags)
		if tag != r.id && tag != outcome.All && (s.Access.Enrolled(tag) || !r.accepts(tag)) {
			return
		}
		c := outcome.Command{
			ID: property(v, message.PropertyUniqueKey), To: tag, Place: outcome.Place{Broker: s.Broker, Queue: q.ID(), Offset: v.QueueOffset()},
			Sent: time.UnixMilli(correction.StoredAt(v.PhysicalOffset(), v.StoreTimestamp())).UTC(),
		}
		unfetched := outcome.Waiting
		if outcome.IsOver(outcome.TimeToLive(message.ParseProperties(v.Properties())), now.Time.Sub(c.Sent)) {
			unfetched = outcome.Expired
		}
		s.setState(&c, r, q, unfetched)
		if withBodies && v.SysFlag()&message.Compressed == 0 {
			c.Body = strings.ToValidUTF8(string(v.Body()[:min(len(v.Body()), maxBodyBytes)]), "?")
		}
		found = append(found, c)
	})
	return found, err
}

// joinedAfter reports whether a command is from before the edge joined, and so was never meant for it.
func (r *receiver) joinedAfter(c outcome.Command) bool {
	earlier := c.Sent.Before(r.joined)
	if r.start != nil { // unlike the time of the join, it depends on no clock
		earlier = c.Offset < r.start[c.Queue]
	}
	return earlier && !slices.ContainsFunc(r.downlinks, func(d missed.Reader) bool {
		report, reports := d.Outcomes[c.Queue]
		return !reports || c.Offset >= report.Start || report.Ranges.At(c.Offset) != outcome.Unknown
	})
}

func property(v *message.View, name string) string {
	value, _ := message.Property(v.Properties(), name)
	return string(value)
}

// setState gives a command its state and note. unfetched applies if the edge has yet to fetch it.
// PulledTo is not saved. After a restart, a command that the edge has stored but not confirmed therefore looks
// unfetched, and can show as expired until the edge reports again.
func (s *Service) setState(c *outcome.Command, r *receiver, q *spool.Queue, unfetched outcome.State) {
	var d missed.Reader
	if len(r.downlinks) > 0 {
		d = r.downlinks[max(slices.IndexFunc(r.downlinks, func(d missed.Reader) bool { return accepts(d, c.To) }), 0)]
	}
	report := d.Outcomes[c.Queue]
	switch {
	case c.Offset < report.Next && !s.isCurrent(report, q):
		c.Note = "the core has lost messages since the edge's last report"
	case c.Offset < report.Next && report.Ranges.At(c.Offset) == outcome.Unknown && c.Offset < report.Start:
		c.Note = notes[outcome.Unknown]
	case c.Offset < max(report.Next, d.PulledTo[c.Queue]) && !accepts(d, c.To):
		c.State, c.Note = outcome.Missed, "the edge's downlink does not take its tag"
	case c.Offset < report.Next:
		c.State = report.Ranges.At(c.Offset)
		c.Note = notes[c.State]
	case c.Offset < d.Committed[c.Queue]:
		c.Note = "the downlink has passed it without a report, because its release sends none or an operator has reset it"
	case c.Offset < d.PulledTo[c.Queue] && unfetched != outcome.Waiting:
		c.Note = "it was on its way to the edge, which has not confirmed it"
	default:
		c.State, c.Note = unfetched, notes[unfetched]
	}
}

// isCurrent reports whether a report is of this history of the queue. After a loss, its offsets mean later messages.
func (s *Service) isCurrent(report outcome.Report, q *spool.Queue) bool {
	current := report.Next <= q.Max()
	err := query.EachRecord(s.Spool, q, report.Next-1, report.Next, nil, func(v *message.View) {
		current = report.Stored == 0 || v.StoreTimestamp() == report.Stored
	})
	return current && err == nil
}
