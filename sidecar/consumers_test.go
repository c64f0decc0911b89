package sidecar

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func (i *instance) reports(code, subject string) bool {
	return slices.ContainsFunc(i.sidecar.Status().Health, func(p health.Problem) bool { return p.Code == code && p.Subject == subject })
}

func TestUnreadMessagesGoLastAndAreReported(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		small := func(s *setup) {
			s.Spool.SegmentBytes, s.Spool.MaxBytes, s.Spool.MaxMessageBytes = 64<<10, 512<<10, 32<<10
		}
		s := start(t, dir, nil, small)
		overflow := func(topic string) {
			for range 60 {
				s.must(topic, strings.Repeat("x", 15<<10))
			}
			time.Sleep(10 * time.Second)
		}
		s.must("orders", "unread")
		s.events("?group=g", "").want("unread")
		overflow("readings")
		s.stop()
		s = start(t, dir, nil, small)
		overflow("readings")
		s.events("?group=g", "").want("unread")
		if s.reports("messages-missed", "g") {
			t.Error("a group that has missed nothing is reported")
		}
		s.stop()
		s = start(t, dir, nil, small)
		overflow("orders")
		s.events("?group=late", "")
		s.stop()
		s = start(t, dir, nil, small)
		if !s.reports("messages-missed", "g") || s.reports("messages-missed", "late") || s.sidecar.Status().Status != storestatus.Degraded {
			t.Errorf("after the deletion: %v", s.sidecar.Status().Problems)
		}
	})
}

func TestStatusShowsDeadLettersOfLocalGroups(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), nil, nil)
		s.must("orders", "poison")
		s.events("?group=g", "").want("poison")
		s.request(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Group: "g", DelayLevel: -1}, nil)
		await(t, "the notice", func() bool { return s.reports("group-dead-letters", "g") })
		if r := s.sidecar.Status(); r.Status != storestatus.OK || r.Remaining().Total > 0 {
			t.Errorf("the status is %s, and a drain waits for %+v", r.Status, r.Remaining())
		}
	})
}
