package agent

import (
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/status"
)

func TestReasonDecidesOnTheAttemptsAtAnOverlay(t *testing.T) {
	added := trial{baseline: &baseline{}}
	added.nextSettings.Downlinks = downlink.Settings{"d": {Upstream: "core"}}
	report := &status.Report{Downlinks: []downlink.Status{{Name: "d", Upstream: "core"}}}
	subject := health.DownlinkSubject("core", "d")
	for _, c := range []struct {
		reason protocol.Reason
		text   string
		want   int
	}{
		{errcode.Denied, "reworded", 1},
		{"", "NO_PERMISSION: User:a has no permission to access Topic:t", 1},
		{"", "connection refused", attemptsAfterFailure},
		{errcode.LoginRejected, `there is no user "has no permission to access"`, attemptsAfterFailure},
	} {
		now := reload.Vitals{subject: health.List{{Failure: c.text, Reason: c.reason}}.Failure()}
		if got := added.suspects(now, report)[subject]; got != c.want {
			t.Errorf("%q with the reason %q allows %d attempts, want %d", c.text, c.reason, got, c.want)
		}
	}
}
