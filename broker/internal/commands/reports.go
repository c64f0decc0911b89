package commands

import "github.com/sluicemq/sluice/internal/fleet/outcome"

// KeepReport stores the body of a group's commit in the topic of commands, and reports whether that is an edge's report.
// It is saved with the group's subscription, where every release looks for it.
func (s *Service) KeepReport(group string, queue int32, body []byte) bool {
	report, err := outcome.ParseReport(body)
	subscription := s.Missed.Subscribe(topic, group)
	if err != nil || subscription == nil {
		return false
	}
	subscription.Reported(queue, report)
	return true
}
