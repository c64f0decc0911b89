package commands

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// commandUnclaimed is reported when no edge will take the commands with some tag or in some topic. It ends when a downlink asks for them, or after a
// day.
var commandUnclaimed = health.Kind{Code: "command-unclaimed", Severity: health.Notice,
	Fix: "Correct the tag or the topic, or give the edge a downlink. Send commands with 'sluice edge send', which checks the edge."}

const (
	noticeFor  = 24 * time.Hour
	maxNotices = 20
	maxTags    = 1000
	maxTagLen  = 128
)

// unclaimed has the tags of recent commands that no edge is known to take.
type unclaimed struct {
	mu     sync.Mutex
	byTag  map[string]tagUse
	topics []string // see reviewOwnTopics

	receivers []*receiver // see Unclaimed
	listed    time.Time
}

type tagUse struct {
	last  time.Time
	cause string // empty while the edge may yet turn out to have a downlink
}

// Run looks at the tags of new commands until ctx ends. again returns a channel that is closed now and then, and when
// the topics change.
func (s *Service) Run(ctx context.Context, again func() <-chan struct{}) {
	next, grown := map[int32]int64{}, wake.NewSignal()
	for _, q := range s.queues(topic) {
		next[q.ID()] = q.DispatchedMax()
	}
	for ownTopics := s.reviewOwnTopics(nil); ctx.Err() == nil; ownTopics = s.reviewOwnTopics(ownTopics) {
		due, watches, tags := again(), map[*spool.Queue]*spool.Watch{}, map[string]bool{}
		for _, q := range s.queues(topic) {
			end := q.DispatchedMax()
			if s.Access.HasEnrollments() { // otherwise it is a topic like any other
				s.addTags(tags, q, max(next[q.ID()], end-maxSearched), end)
				watches[q] = &spool.Watch{Grown: grown.Notify}
				if !q.Watch(end, watches[q]) {
					grown.Notify()
				}
			}
			next[q.ID()] = end
		}
		s.review(tags)
		select {
		case <-ctx.Done():
		case <-due:
		case <-grown:
		}
		if s.Access.HasEnrollments() {
			wake.Sleep(ctx, time.Second/2) // a review takes a pass over all edges and topics
		}
		for q, w := range watches {
			q.Unwatch(w)
		}
	}
}

func (s *Service) addTags(tags map[string]bool, q *spool.Queue, from, to int64) {
	_ = query.EachRecord(s.Spool, q, from, to, nil, func(v *message.View) { // the spool reports damage
		if tag, _ := message.Property(v.Properties(), message.PropertyTags); len(tag) <= maxTagLen {
			tags[string(tag)] = true
		}
	})
}

// review adds the tags of new commands, and drops those that are old or have found an edge.
func (s *Service) review(added map[string]bool) {
	u := &s.unclaimed
	u.mu.Lock()
	uses := map[string]tagUse{}
	maps.Copy(uses, u.byTag)
	u.mu.Unlock()
	for tag := range added {
		uses[tag] = tagUse{time.Now(), uses[tag].cause}
	}
	if len(uses) == 0 {
		return
	}
	receivers, kept := s.receivers(), map[string]tagUse{}
	for tag, use := range uses {
		if len(kept) == maxTags || time.Since(use.last) > noticeFor {
			continue
		}
		cause, taken := s.whyUnclaimed(receivers, tag)
		if cause != "" && use.cause == "" && len(kept) < maxNotices {
			s.Logger.Warn("no edge will take a command", "tag", tag, "cause", cause)
		}
		if !taken {
			kept[tag] = tagUse{use.last, cause}
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.byTag = kept
}

// whyUnclaimed returns neither a cause nor taken while an edge that may take a tag has yet to connect.
func (s *Service) whyUnclaimed(receivers []*receiver, tag string) (cause string, taken bool) {
	cause = "it is no edge's id, and no downlink takes it"
	if i, found := slices.BinarySearchFunc(receivers, tag, func(r *receiver, id string) int { return cmp.Compare(r.id, id) }); found && tag != outcome.All {
		receivers = receivers[i : i+1]
		cause = "edge " + tag + " " + s.obstacle(receivers[0], tag)
	}
	for _, r := range receivers {
		switch {
		case !r.accepts(tag) && tag != r.id && tag != outcome.All, s.obstacle(r, tag) != "":
		case r.accepts(tag):
			return "", true
		default:
			cause = ""
		}
	}
	return cause, false
}

// Unclaimed returns for each new command a warning if no edge will take it, and else "". Listing the edges takes a pass
// over all of them, so it trusts a list of the last second unless that leads to a warning.
func (s *Service) Unclaimed(commands []message.Message) []string {
	u := &s.unclaimed
	u.mu.Lock()
	receivers, current := u.receivers, time.Since(u.listed) < time.Second
	u.mu.Unlock()
	if warnings, some := s.warningsOf(receivers, commands); current && !some {
		return warnings
	}
	receivers = s.receivers()
	u.mu.Lock()
	u.receivers, u.listed = receivers, time.Now()
	u.mu.Unlock()
	warnings, _ := s.warningsOf(receivers, commands)
	return warnings
}

func (s *Service) warningsOf(receivers []*receiver, commands []message.Message) (warnings []string, some bool) {
	warnings = make([]string, len(commands))
	byTag := map[string]string{}
	for i := range commands {
		tag, _ := commands[i].Property(message.PropertyTags)
		if _, known := byTag[tag]; !known {
			byTag[tag], _ = s.whyUnclaimed(receivers, tag)
		}
		if cause := byTag[tag]; cause != "" {
			warnings[i], some = fmt.Sprintf("no edge will take a command with the tag %.128q: %s", tag, cause), true
		}
	}
	return warnings, some
}

// Problems implements health.Part. The subject of a problem is the tag or the topic.
func (s *Service) Problems() (found []health.Problem) {
	u := &s.unclaimed
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, tag := range slices.Sorted(maps.Keys(u.byTag)) {
		if use := u.byTag[tag]; use.cause != "" && len(found) < maxNotices {
			found = append(found, commandUnclaimed.Problemf(strings.ToValidUTF8(tag, "?"), "no edge will take the commands with the tag %q: %s", tag, use.cause))
		}
	}
	for _, name := range u.topics {
		found = append(found, commandUnclaimed.Problemf(name, "no downlink has asked for the commands in the topic %s", name))
	}
	return found
}
