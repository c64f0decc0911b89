package commands

import (
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// topicUse is what the last pass has seen of a topic such as commands-ID.
type topicUse struct {
	messages int64
	grownAt  time.Time
}

// reviewOwnTopics finds the topics named commands-* that have recent messages and no reader. It takes its last result,
// or nil at the start.
func (s *Service) reviewOwnTopics(before map[string]topicUse) map[string]topicUse {
	uses := map[string]topicUse{}
	if !s.Access.HasEnrollments() {
		return uses
	}
	var unread []string
	for name := range s.Topics.View().All() {
		edge, own := strings.CutPrefix(name, enroll.CommandsOf)
		if !own {
			continue
		}
		use := topicUse{grownAt: before[name].grownAt}
		for _, q := range s.queues(name) {
			use.messages += q.DispatchedMax()
		}
		if before != nil && use.messages > before[name].messages {
			use.grownAt = time.Now()
		}
		uses[name] = use
		mayRead := func(r missed.Reader) bool { return !r.Expected || !s.Access.HasRun(edge) }
		if time.Since(use.grownAt) < noticeFor && !slices.ContainsFunc(s.Missed.Readers(name), mayRead) {
			unread = append(unread, name)
		}
	}
	slices.Sort(unread)
	s.unclaimed.mu.Lock()
	defer s.unclaimed.mu.Unlock()
	s.unclaimed.topics = unread[:min(len(unread), maxNotices)]
	return uses
}
