package monitor

import (
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// A summary is reused for twenty times as long as it took to read, within these bounds.
const (
	summaryReuse    = 20
	minSummaryReuse = 500 * time.Millisecond
	maxSummaryReuse = 5 * time.Second
)

type summaryCache struct {
	mu      longlock.Mutex // held during a read, which concurrent callers share
	report  *Report
	expires time.Time
}

// Summary returns a recent Report without the sidecar's lists of lanes and orphans, so its size does not depend
// on the number of topics. Callers share it and must not change it. Compute rates from its Time.
func (m *Monitor) Summary() *Report {
	c := &m.summary
	c.mu.Lock()
	defer c.mu.Unlock()
	if began := time.Now(); !began.Before(c.expires) {
		if c.report = m.Report(); c.report.Forwarding() != nil {
			c.report.Forwarding().Lanes, c.report.Forwarding().Orphans = nil, nil
		}
		c.expires = time.Now().Add(min(max(summaryReuse*time.Since(began), minSummaryReuse), maxSummaryReuse))
	}
	return c.report
}
