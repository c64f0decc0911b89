package mqtt

// This file gives a slow server more time to acknowledge the oldest message in flight; see link.Allowance.

func (c *connection) allowOldestLocked() {
	r := c.flights[0].request
	c.meter.Allow(r.d.allowance.For(r.t.Source))
}

// answeredLocked restarts the timeout. complete means that the oldest message has its last acknowledgement.
func (c *connection) answeredLocked(complete bool) {
	f := &c.flights[0]
	f.waited = max(f.waited, c.meter.TimeAnswer())
	if complete {
		f.request.d.allowance.Answered(f.request.t.Source, f.waited)
	}
}

// raiseAllowanceLocked follows a timeout. Any of the sources in flight may come first on the next connection.
func (c *connection) raiseAllowanceLocked() {
	allowed := c.meter.Exceeded()
	if allowed == 0 {
		return
	}
	for _, f := range c.flights {
		f.request.d.allowance.Exceeded(f.request.t.Source, allowed)
	}
}
