package upstream

import (
	"cmp"
	"context"
	"slices"
	"unique"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
)

// This file compares a selection with a table. The log can have a message several times, after replays, and a producer can
// send equal messages. So the verdicts are made for each group of a forward.RowCount, once all of its messages are known.

// maxPassMessages is about how many messages one pass keeps in memory, each with about 100 bytes.
const maxPassMessages = 1 << 18

// A lookedUp is a message with its rows.
type lookedUp struct {
	forward.RowCount
	host   unique.Handle[string] // with number, its lanes.Selector.Identity
	number int64
	excuse edge.Verdict // why it may have no row

	leg    *Leg
	survey *survey
	offset int64
}

// compareRows looks up the row of each message. Each pass takes a share of the groups.
func (p *routeProof) compareRows(ctx context.Context, surveys []*survey) error {
	var messages int64
	for _, s := range surveys {
		messages += s.messages
	}
	passes := uint64(messages+maxPassMessages-1) / maxPassMessages
	for pass := range passes {
		inPass := func(m *message.Message) bool {
			id, _ := message.Property(m.Properties, message.PropertyUniqueKey)
			return (xxhash.Sum64(id)+uint64(m.Time()))%passes == pass
		}
		var all []lookedUp
		for _, s := range surveys {
			var err error
			if all, err = p.lookUp(ctx, all, s, inPass); err != nil {
				p.leg(p.ask.Origin).Counts[edge.Unasked] += messages
				return err
			}
		}
		messages -= int64(len(all))
		slices.SortFunc(all, func(a, b lookedUp) int { return cmp.Compare(a.Group, b.Group) })
		var failed []judged
		for len(all) > 0 {
			n := 1
			for n < len(all) && all[n].Group == all[0].Group && all[0].Group != 0 {
				n++
			}
			for _, j := range judgeGroup(all[:n]) {
				if j.verdict.Failed() {
					failed = append(failed, j)
				} else {
					j.leg.Counts[j.verdict]++
				}
			}
			all = all[n:]
		}
		slices.SortFunc(failed, func(a, b judged) int { return cmp.Compare(a.offset, b.offset) })
		for _, j := range failed {
			j.leg.note(j.verdict, j.survey.describe(ctx, j.offset))
		}
	}
	return nil
}

// lookUp appends the messages of a survey that are in a pass.
func (p *routeProof) lookUp(ctx context.Context, all []lookedUp, s *survey, inPass func(*message.Message) bool) ([]lookedUp, error) {
	lane, err := p.router.laneOf(s.cursor, p.course, edge.Superseded)
	if err != nil {
		return nil, err
	}
	// The selected messages of one read may be few, so those of several share a request.
	var batch []message.Message
	var batchBytes int
	flush := func() error {
		counts, err := s.CountRows(ctx, batch)
		for i, c := range counts {
			m := &batch[i]
			host, number := s.Identity(m)
			one := lookedUp{RowCount: c, host: unique.Make(host), number: number, leg: p.legOf(s, m), survey: s, offset: m.QueueOffset}
			if m.QueueOffset >= s.cursor.Offset {
				one.excuse = edge.Pending
			} else if c.Equal == 0 {
				one.excuse = lane.Excuse(m)
			}
			all = append(all, one)
		}
		batch, batchBytes = batch[:0], 0
		return err
	}
	err = s.eachMarked(ctx, func(ms []message.Message, _, _ int64) error {
		for _, m := range ms {
			if p.course.Wants(&m) && inPass(&m) {
				m.Body, m.Properties = slices.Clone(m.Body), slices.Clone(m.Properties)
				batch, batchBytes = append(batch, m), batchBytes+int(m.StoreSize)
			}
		}
		if batchBytes < lookUpBytes {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return all, err
}

// lookUpBytes is the size of the records at which they are looked up.
const lookUpBytes = 512 << 10

type judged struct {
	*lookedUp
	verdict edge.Verdict
}

// judgeGroup returns a verdict for each different message of a group, and one for each row too many.
func judgeGroup(group []lookedUp) (best []judged) {
	var rows, bestEqual int64
	var excuse edge.Verdict
	for i := range group {
		if group[i].excuse == edge.Pending {
			return []judged{{&group[i], edge.Pending}}
		}
		rows = max(rows, group[i].InGroup)
		excuse = cmp.Or(excuse, group[i].excuse)
	}
	// Each host's messages stand for all of the group. The host that knows of most counts, and then the one that fits best.
	slices.SortFunc(group, func(a, b lookedUp) int {
		return cmp.Or(cmp.Compare(a.host.Value(), b.host.Value()), cmp.Compare(a.number, b.number), cmp.Compare(b.Equal, a.Equal))
	})
	group = slices.CompactFunc(group, func(a, b lookedUp) bool { return a.host == b.host && a.number == b.number })
	for next := 0; next < len(group); {
		var verdicts []judged
		var equal int64
		used := map[uint64]int64{} // rows by content
		for host := group[next].host; next < len(group) && group[next].host == host; next++ {
			j := judged{lookedUp: &group[next]}
			used[j.Content]++
			if used[j.Content] <= j.Equal {
				j.verdict, equal = edge.Equal, equal+1
			}
			verdicts = append(verdicts, j)
		}
		if cmp.Or(cmp.Compare(len(verdicts), len(best)), cmp.Compare(equal, bestEqual)) > 0 {
			best, bestEqual = verdicts, equal
		}
	}
	spare := rows - bestEqual
	for i := range best {
		switch j := &best[i]; {
		case j.verdict != "":
		case spare > 0:
			j.verdict, spare = edge.Different, spare-1
		default:
			j.verdict = cmp.Or(excuse, edge.Missing)
		}
	}
	for range spare {
		best = append(best, judged{best[0].lookedUp, edge.Doubled})
	}
	return best
}
