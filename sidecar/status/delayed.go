package status

import (
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/upstream/routestatus"
)

func (v *View) delayed(out *strings.Builder, d routestatus.Delayed) {
	if d.Upstream+d.Local > 0 {
		fmt.Fprintf(out, "Delayed  %d to be forwarded when due, %d for local consumers only\n", d.Upstream, d.Local)
	}
}

func (s series) delayed(d routestatus.Delayed) {
	const help = "Messages that wait for their due time: to be forwarded (upstream), or for local consumers only (local)."
	s.with("for", "upstream").Count("delayed_messages", d.Upstream, help)
	s.with("for", "local").Count("delayed_messages", d.Local, help)
}
