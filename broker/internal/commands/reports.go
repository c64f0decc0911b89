package commands

import (
	"encoding/json"
	"sync"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/rocketmq/missed"
)

// reports are the last ones of a downlink, by queue. They are saved as the attachment of its group's subscription.
type reports map[int32]outcome.Report

func decodeReports(attachment json.RawMessage) reports {
	all := reports{}
	if json.Unmarshal(attachment, &all) != nil || all == nil { // the edge has sent none
		return reports{}
	}
	return all
}

// A downlink is a group with which an edge reads the topic.
type downlink struct {
	missed.Reader
	reports func() reports // decodes them at the first call, because most queries concern few edges
}

func newDownlink(r missed.Reader) downlink {
	return downlink{r, sync.OnceValue(func() reports { return decodeReports(r.Attachment) })}
}

// KeepReport stores the body of a group's commit in the topic of commands, and reports whether that is an edge's report.
func (s *Service) KeepReport(group string, queue int32, body []byte) bool {
	report, err := outcome.ParseReport(body)
	subscription := s.Missed.Subscribe(topic, group)
	if err != nil || subscription == nil {
		return false
	}
	sameHistory := s.endsAsReported(decodeReports(subscription.Attachment())[queue], queue)
	subscription.Attach(func(attachment json.RawMessage) json.RawMessage {
		all := decodeReports(attachment)
		all[queue] = report.After(all[queue], sameHistory)
		text, _ := json.Marshal(all) // it has only numbers
		return text
	})
	return true
}

// endsAsReported reports whether a queue still has the very message with which a report ends. A report that names none
// cannot be checked.
func (s *Service) endsAsReported(r outcome.Report, queue int32) bool {
	return r.Stored != 0 && s.Spool.StoreTime(s.Spool.LookupQueue([]byte(topic), queue), r.Next-1) == r.Stored
}
