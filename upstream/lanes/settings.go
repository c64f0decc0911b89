package lanes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// Settings are what can change while a Set runs.
type Settings struct {
	Rules     []lanerule.Rule
	Upstreams map[string]Upstream // by name
}

// An Upstream is a destination of lanes. Its name, not its address, is its identity: the
// sender may be replaced without anything being lost.
type Upstream struct {
	Name    string
	Sender  forward.Sender  // comparable; run by the Set, at most once
	Limit   spool.Limit     // most messages and bytes in one batch; default 1024 and 1 MiB
	Backoff forward.Backoff // default 1 s to 15 s

	Profiles   map[string]Profile // DefaultProfile has no limits unless it is given
	Profile    string             // the one in force until an operator says otherwise
	FreshShare float64            // part of the link that live data is sure of, below 1; 0: nothing overtakes

	StallAfter    time.Duration // without an acknowledgement; default 1 min
	FailoverAfter time.Duration // of failures, until lanes turn to the next upstream; default 30 s
}

// A Profile is what a kind of link may carry, in bytes on the wire. 0 sets no limit.
type Profile struct {
	Rate        int64 // per second
	DailyBudget int64
	Linger      time.Duration // the least time between two sends of new messages
}

func (p Profile) link() fleet.Link { return fleet.Link{Rate: p.Rate, DailyBudget: p.DailyBudget} }

// DefaultProfile names the profile that every upstream has.
const DefaultProfile = lanerule.DefaultProfile

func (u Upstream) withDefaults() Upstream {
	u.Limit = spool.Limit{Messages: cmp.Or(u.Limit.Messages, 1024), Bytes: cmp.Or(u.Limit.Bytes, 1<<20)}
	u.Backoff.Max = cmp.Or(u.Backoff.Max, 15*time.Second)
	u.Profile = cmp.Or(u.Profile, DefaultProfile)
	u.StallAfter = cmp.Or(u.StallAfter, time.Minute)
	u.FailoverAfter = cmp.Or(u.FailoverAfter, 30*time.Second)
	return u
}

func (u *Upstream) hasProfile(name string) bool {
	_, ok := u.Profiles[name]
	return ok || name == DefaultProfile
}

func (u Upstream) check() error {
	switch {
	case u.Sender == nil:
		return errors.New("it has no sender")
	case !u.hasProfile(u.Profile):
		return fmt.Errorf("there is no profile %q", u.Profile)
	case u.FreshShare < 0 || u.FreshShare >= 1:
		return fmt.Errorf("a fresh share of %g: want at least 0 and less than 1", u.FreshShare)
	}
	return nil
}

// compile checks the settings and returns their rules, ready for use.
func (s Settings) compile() (rules, error) {
	for _, name := range slices.Sorted(maps.Keys(s.Upstreams)) {
		u := s.Upstreams[name]
		if err := u.withDefaults().check(); err != nil {
			return nil, fmt.Errorf("upstream %s: %w", name, err)
		}
	}
	var all rules
	for _, given := range s.Rules {
		for _, name := range append([]string{given.Upstream}, given.Failover...) {
			if _, ok := s.Upstreams[name]; !ok {
				return nil, fmt.Errorf("route %v: there is no upstream %q", given.Topics, name)
			}
		}
		r, err := compileRule(given)
		if err != nil {
			return nil, fmt.Errorf("route %v: %w", given.Topics, err)
		}
		all = append(all, r)
	}
	return all, nil
}
