package node

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
)

func (n *Node) newUpstreams(c *configs.Config) (map[string]lanes.Upstream, error) {
	s := c.Forwarding()
	upstreams := map[string]lanes.Upstream{}
	for _, name := range slices.Sorted(maps.Keys(s.Upstreams)) {
		sender, err := n.newSender(c, name)
		if err != nil {
			return nil, fmt.Errorf("upstream %s: %w", name, err)
		}
		upstreams[name] = forwardingOptions(name, s.Upstreams[name], sender)
	}
	return upstreams, nil
}

// LinkProfiles returns the rate limits, daily budgets and lingers of an upstream by profile name.
func LinkProfiles(u configs.Upstream) map[string]lanes.Profile {
	profiles := map[string]lanes.Profile{lanes.DefaultProfile: {Rate: int64(u.Rate), DailyBudget: int64(u.DailyBudget), Linger: time.Duration(u.Linger)}}
	for _, p := range u.Profiles {
		profiles[p.Name] = lanes.Profile{Rate: int64(p.Rate), DailyBudget: int64(p.DailyBudget), Linger: time.Duration(p.Linger)}
	}
	return profiles
}

func forwardingOptions(name string, u configs.Upstream, sender forward.Sender) lanes.Upstream {
	return lanes.Upstream{
		Name: name, Sender: sender,
		Limit:    spool.Limit{Messages: int(u.Batch.Messages), Bytes: int(u.Batch.Bytes)},
		Backoff:  forward.Backoff{Min: time.Duration(u.Backoff.Min), Max: time.Duration(max(u.Backoff.Max, u.Backoff.Min))},
		Profiles: LinkProfiles(u), Profile: u.Profile, FreshShare: float64(u.FreshShare) / 100,
		StallAfter:    time.Duration(max(u.StallAfter, u.Timeout)), // the default must not cut a long timeout short
		FailoverAfter: time.Duration(u.FailoverAfter),
	}
}
