package enroll

import "time"

// A Run names one process of an edge in its handshakes, so that the core can tell live copies apart.
type Run string

// A Claim is a step with which a gateway settles which run of an enrollment may connect. A master responds to each
// with the Run that holds the enrollment there, if any.
type Claim string

// The steps.
const (
	Look  Claim = "look"  // responds at once, so the run may be dead
	Probe Claim = "probe" // closes the connections of other runs, unless one responds
	Evict Claim = "evict" // closes them in any case
)

// ProbeTimeout returns how long a run may take to show that it is alive. An edge that starts after a power cut waits
// this long. A copy that is Request.Waiting keeps trying, and must not win at the first stall of the other's link.
func ProbeTimeout(waiting bool) time.Duration {
	if waiting {
		return 15 * time.Second
	}
	return 5 * time.Second
}

// Run returns the random name of this process.
func (m *Member) Run() Run { return m.run }

// InUse returns the refusal of a run while another one is connected.
func InUse(edge string) error {
	return Cloned.Refusef("another sidecar is connected as edge %s; this copy of its data directory waits until that one is gone", edge)
}
