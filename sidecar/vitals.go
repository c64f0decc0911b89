package sidecar

import (
	"cmp"
	"context"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// Vitals says, by names for people, why things do not work, and nil for those that do: of the
// sidecar itself, and of the chosen upstreams with their lanes and downlinks.
func (s *Sidecar) Vitals(ctx context.Context, chosen func(upstream string) bool) map[string]error {
	progress := s.Progressing()
	vitals, probed := s.router.Vitals(ctx, chosen)
	vitals[health.SidecarSubject] = progress
	for _, d := range s.downlinks.Status() {
		if away, ok := probed[d.Upstream]; ok {
			vitals[health.DownlinkSubject(d.Upstream, d.Name)] = cmp.Or(away, health.Gather(d).Failure())
		}
	}
	return vitals
}
