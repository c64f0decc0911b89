package commands

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A receiver is an edge that has joined or is listed.
type receiver struct {
	id        string
	joined    time.Time       // for the first time; zero if it has not
	start     map[int32]int64 // by queue: the offset at that time; nil once the default downlink has read
	deleted   int64           // see outcome.List
	listed    fleet.Edge
	downlinks []missed.Reader // the latest first, because a removed downlink leaves its group behind
}

// receivers returns all edges, sorted by id.
func (s *Service) receivers() []*receiver {
	byID := map[string]*receiver{}
	enrolled, _ := s.Access.EnrolledIDs()
	for id := range enrolled {
		byID[id] = &receiver{id: id, joined: time.UnixMilli(s.Access.FirstJoin(id))}
	}
	for _, e := range s.Edges.List() {
		if e.State != fleet.Refused {
			byID[e.ID] = cmp.Or(byID[e.ID], &receiver{id: e.ID})
			byID[e.ID].listed = e
		}
	}
	readers, ownerOf := s.Missed.Readers(topic), s.Access.GroupOwners(maps.Keys(byID))
	slices.SortFunc(readers, func(a, b missed.Reader) int {
		return cmp.Or(cmp.Compare(b.Outcomes[0].Next, a.Outcomes[0].Next), b.ReportedAt.Compare(a.ReportedAt), cmp.Compare(a.Group, b.Group))
	})
	for _, d := range readers {
		owner := byID[ownerOf(d.Group)]
		for tag := range strings.SplitSeq(d.Tags, "||") { // only an edge that has not joined can choose its group
			if named := byID[strings.TrimSpace(tag)]; owner == nil && named != nil && named.joined.IsZero() {
				owner = named
			}
		}
		if owner == nil {
			continue
		}
		owner.deleted += d.Missed
		if d.Expected {
			owner.start = d.Start
		} else if d.Tags != "" {
			owner.downlinks = append(owner.downlinks, d)
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *receiver) int { return cmp.Compare(a.id, b.id) })
}

func accepts(d missed.Reader, tag string) bool {
	return d.Tags == "*" || slices.ContainsFunc(strings.Split(d.Tags, "||"), func(t string) bool { return strings.TrimSpace(t) == tag })
}

func (r *receiver) accepts(tag string) bool {
	return slices.ContainsFunc(r.downlinks, func(d missed.Reader) bool { return accepts(d, tag) })
}

// A tagFilter selects messages by the hashes of their tags.
type tagFilter []int64

func (f tagFilter) MatchTags(code int64) bool { return slices.Contains(f, code) }
func (tagFilter) MatchProperties([]byte) bool { return true }

// filter selects the commands that may be for the edge. It is nil if those with any tag may be.
func (r *receiver) filter() spool.Filter {
	f := tagFilter{message.TagHash([]byte(r.id)), message.TagHash([]byte(outcome.All))}
	for _, d := range r.downlinks {
		if d.Tags == "*" {
			return nil
		}
		for tag := range strings.SplitSeq(d.Tags, "||") {
			f = append(f, message.TagHash([]byte(strings.TrimSpace(tag))))
		}
	}
	return f
}

// unconfirmed reports whether the edge has neither subscribed nor reported.
func (r *receiver) unconfirmed() bool { return len(r.downlinks) == 0 && r.listed.Figures == nil }

// lacksDownlink goes by the edge's last report, unless a downlink was heard of since. Older releases do not report it.
func (r *receiver) lacksDownlink() bool {
	if r.listed.Figures == nil || r.listed.Commands == fleet.TakesCommands {
		return false
	}
	return !slices.ContainsFunc(r.downlinks, func(d missed.Reader) bool {
		return r.listed.Commands != fleet.TakesNoCommands || time.Since(d.ReportedAt) < r.listed.ReportAge
	})
}

// obstacle returns outcome.List.Obstacle for the commands with a tag.
func (s *Service) obstacle(r *receiver, tag string) string {
	switch {
	case s.Access.Revoked(r.id):
		return "is revoked"
	case !r.joined.IsZero() && !s.Access.MayReceive(r.id, topic):
		return "may not consume the topic commands; add it to the topics of 'sluice edge update " + r.id + " --consume'"
	case r.lacksDownlink() && r.listed.Commands == fleet.TakesNoCommands && !r.joined.IsZero():
		return "has no downlink for the topic commands; set sidecar.commands: true in its file, or with 'sluice edge apply'"
	case r.lacksDownlink():
		return "has no downlink for the topic commands; add one to its sidecar.downlinks"
	case len(r.downlinks) > 0 && !r.accepts(tag):
		return "has no downlink for the tag " + tag + "; add it to the tags of its downlink for commands"
	}
	return ""
}
