package monitor

import (
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/clock"
)

// clockWrong is reported when the host's clock is not set, or is a minute or more away from another that it knows.
var clockWrong = health.Kind{Code: "clock-wrong", Severity: health.Degraded,
	Fix: "Set the clock that is wrong, best with a time service. No restart is needed."}

// ClockProblems reports a wrong wall clock. A difference between replicas is left to the problem clocks-differ.
func ClockProblems(c *clock.Clock) (found health.List) {
	switch f := c.Fault(); {
	case f.Unset && f.Of == "":
		found.Addf(clockWrong, "", "this host's clock is not set, and shows %s", c.Now().UTC().Format(time.DateOnly))
	case f.Unset:
		found.Addf(clockWrong, "", "this host's clock is not set: it shows %s, which is %s %s", c.Now().UTC().Format(time.DateOnly), fleet.FormatSkew(f.Ahead), f.Of)
	case f.Of != "" && !strings.HasPrefix(f.Of, "replica "):
		found.Addf(clockWrong, "", "this host's clock is %s %s", fleet.FormatSkew(f.Ahead), f.Of)
	}
	return found
}
