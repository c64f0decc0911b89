package lanes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/internal/text/shell"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// maxWaiting bounds the messages that the status lists for one upstream.
const maxWaiting = 5

// messageWaiting is reported when an upstream does not accept the first message of a queue. See docs/troubleshooting.md#one-message-blocks-its-queue.
var messageWaiting = health.Kind{Code: "message-waiting", Severity: health.Degraded,
	Fix: "Correct the cause at the server. Messages wait on disk."}

// Waiting describes the queues of an upstream whose first message has failed, and may be the cause.
type Waiting struct {
	Count    int              `json:"count"`
	Messages []WaitingMessage `json:"messages"` // the few that have waited longest
	// ExhaustedAt is set if the whole backlog waits behind refused messages, and nothing else is left to try. Each of them
	// has been refused again since that time.
	ExhaustedAt time.Time `json:"exhausted_at,omitzero"`
	// Edges are the connected ones that a broker has made keep messages for this upstream.
	Edges []string `json:"edges,omitempty"`
}

// A WaitingMessage is a message that blocks its queue.
type WaitingMessage struct {
	Topic   string    `json:"topic"`
	Queue   int32     `json:"queue"`
	Offset  int64     `json:"offset"`
	Since   time.Time `json:"since"`
	Reason  string    `json:"reason"`            // the server's last response, or the error
	Overdue bool      `json:"overdue,omitempty"` // the problems name it
	Command string    `json:"command,omitempty"` // makes it a dead letter
	Series  string    `json:"series,omitempty"`  // of a relayed request, between the marks of a quotation

	dropAdvice string // how to drop the series
	unpaid     bool   // the budget is the cause
}

// Location returns the topic, queue and offset for people.
func (m WaitingMessage) Location() string {
	return fmt.Sprintf("topic %s, queue %d, offset %d", m.Topic, m.Queue, m.Offset)
}

// Err returns an error that names the oldest message and ends with its command, or else the edges. It is nil if nothing waits.
func (w Waiting) Err() error {
	if len(w.Messages) == 0 && len(w.Edges) > 0 {
		return fmt.Errorf("edges have yet to deliver what they had to keep while the broker was short of space: %s", units.Names(w.Edges))
	}
	if len(w.Messages) == 0 {
		return nil
	}
	m, others := w.Messages[0], ""
	if w.Count > 1 {
		others = fmt.Sprintf(", the oldest of %d that block queues,", w.Count)
	}
	return fmt.Errorf("the message at %s%s waits: %s; correct the cause, or make the message a dead letter with: %s",
		m.Location(), others, m.Reason, m.Command)
}

func (b *blocker) describe() WaitingMessage {
	q := b.forwarder.queue
	return WaitingMessage{
		Topic: q.Topic(), Queue: q.ID(), Offset: b.offset, Since: clock.Redate(b.since), Reason: b.reason,
		Command: b.forwarder.skipCommand(b.offset), Series: redact.Quote(b.series), dropAdvice: b.dropAdvice(), unpaid: b.unpaid,
	}
}

// dropAdvice returns how to drop all requests of the blocker's series, or "" if it has none.
func (b *blocker) dropAdvice() string {
	r := b.forwarder.lane.route.Load()
	if b.series == "" || r == nil {
		return ""
	}
	filter := lanerule.WithoutSeries(b.series)
	if r.Filter != "" {
		return "put the filter of its route in parentheses, and add " + redact.Quote("AND ("+filter+")")
	}
	return "give its route the filter " + redact.Quote(filter)
}

// skipCommand returns the command line that makes one message of the queue a dead letter.
func (f *forwarder) skipCommand(offset int64) string {
	command := fmt.Sprintf("sluice upstream skip %s --topic %s --queue %d --offset %d",
		f.lane.upstream, shell.Quote(f.queue.Topic()), f.queue.ID(), offset)
	c := cursorOf(f.queue, f.lane.upstream)
	if c != nil && c.Life() != 0 {
		command += fmt.Sprintf(" --generation %d", c.Life())
	}
	return command
}

// summarize sorts blockers by age, and describes the oldest.
func summarize(blockers []*blocker) Waiting {
	slices.SortFunc(blockers, func(a, b *blocker) int {
		p, q := a.forwarder.queue, b.forwarder.queue
		return cmp.Or(a.since.Compare(b.since), cmp.Compare(p.Topic(), q.Topic()), cmp.Compare(p.ID(), q.ID()), cmp.Compare(a.offset, b.offset))
	})
	w := Waiting{Count: len(blockers)}
	for _, b := range blockers[:min(len(blockers), maxWaiting)] {
		w.Messages = append(w.Messages, b.describe())
	}
	return w
}

// blockersOf returns the blockers of the lanes that prefer an upstream.
func blockersOf(upstream string, lanes map[*lane][]*forwarder) (found []*blocker) {
	for l, forwarders := range lanes {
		if l.upstream != upstream {
			continue
		}
		for _, f := range forwarders {
			found = append(found, f.currentBlockers()...)
		}
	}
	return found
}

// waiting describes the upstream's blocked queues for the status. backlog is that of all its queues.
func (s *scheduler) waiting(lanes map[*lane][]*forwarder, backlog int64) Waiting {
	blockers := slices.DeleteFunc(blockersOf(s.name, lanes), func(b *blocker) bool { return !b.suspect })
	if len(blockers) == 0 {
		return Waiting{}
	}
	w := summarize(blockers)
	w.ExhaustedAt = allExhaustedAt(blockers, backlog)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, b := range blockers[:len(w.Messages)] {
		cutOff := slices.ContainsFunc(s.cut, func(m *cutMessage) bool { return b.is(m) && !m.retryAt.IsZero() })
		w.Messages[i].Overdue = time.Now().After(b.overdue) && !cutOff // which is a problem of its own
	}
	return w
}

// allExhaustedAt returns Waiting.ExhaustedAt.
func allExhaustedAt(blockers []*blocker, backlog int64) time.Time {
	oldest, counted := time.Now(), map[*forwarder]bool{}
	for _, b := range blockers {
		f, at := b.forwarder, b.forwarder.snapshot()
		if !counted[f] && at.cursor != nil {
			counted[f] = true
			backlog -= at.backlog(f.queue.DispatchedMax())
			oldest = earlier(oldest, f.exhaustedAt())
		}
	}
	if backlog > 0 {
		return time.Time{}
	}
	return oldest
}

// withWaiting names the overdue messages of an upstream in the problems that report their failure: that of the upstream,
// or else of their lane. It adds a problem only where there is neither.
func withWaiting(found health.List, u *UpstreamStatus) health.List {
	byProblem := map[int][]WaitingMessage{}
	for _, m := range u.Waiting.Messages {
		if !m.Overdue {
			continue
		}
		if m.unpaid {
			found = append(found, m.overBudget(u.Name))
			continue
		}
		route := u.Name + "/" + m.Topic
		i := slices.IndexFunc(found, func(p health.Problem) bool {
			return (p.Subject == u.Name || p.Subject == route) && (p.Failure != "" || p.Code == messageWaiting.Code)
		})
		if i < 0 {
			i = len(found)
			found.Addf(messageWaiting, route, "upstream %s does not accept a message of %s, so its queue waits: %s", u.Name, m.Topic, m.Reason)
		}
		byProblem[i] = append(byProblem[i], m)
	}
	for i, messages := range byProblem {
		p, m := &found[i], messages[0]
		p.Fix += seriesAdvice(messages) + " Only if the server will never accept the message at " + m.Location() + ", make it a dead letter."
		if u.Waiting.Count > 1 && !strings.Contains(p.Cause, m.Reason) {
			p.Fix += " Its own error is: " + m.Reason
		}
		p.Command = m.Command
	}
	return found
}

// seriesAdvice returns sentences that name the series of waiting messages, and say how to drop the first.
func seriesAdvice(messages []WaitingMessage) (advice string) {
	for _, m := range messages {
		series := "The series " + m.Series + " of topic " + m.Topic
		switch {
		case m.dropAdvice == "", strings.Contains(advice, series+" "):
		case advice == "":
			advice = " " + series + " waits. To drop all its requests, now and in future, " + m.dropAdvice + "."
		default:
			advice += " " + series + " waits too."
		}
	}
	return advice
}

// blocked returns an error if all that the drain still waits for is behind messages that were refused during it, and
// nothing else is left to try.
func (d *drain) blocked() error {
	var blockers []*blocker
	for c, end := range d.ends {
		q := c.Queue()
		if c.Offset() >= end || cursorOf(q, d.name) != c || !d.set.plan.Load().rules.join(d.name, q.Topic()) {
			continue
		}
		f := d.set.forwarder(d.name, q)
		if f == nil || f.exhaustedAt().Before(d.began) {
			return nil
		}
		blockers = append(blockers, f.currentBlockers()...)
	}
	if len(blockers) == 0 {
		return nil
	}
	return fmt.Errorf("%s is not drained: %w", d.name, summarize(blockers).Err())
}
