package streams

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestPoliciesDropOnlyWhatAMajorityWould(t *testing.T) {
	fixture.Slow(t)
	four, eight := Policy{MaxMessages: 4, WhenFull: DropOldest}, Policy{MaxMessages: 8, WhenFull: DropOldest}
	second, hour := Policy{TTL: time.Second}, Policy{TTL: time.Hour}
	elsewhere := Settings{Policies: []Policy{{Name: "s", Topics: []string{"other"}, TTL: time.Second}}}
	for name, c := range map[string]struct {
		own   Policy
		peers []Settings
		left  int64
	}{
		"equal limits":          {four, []Settings{with(four).Settings}, 4},
		"a higher limit":        {four, []Settings{with(eight).Settings}, 8},
		"a lower limit":         {eight, []Settings{with(four).Settings}, 8},
		"a peer that rejects":   {four, []Settings{with(Policy{MaxMessages: 4}).Settings}, 10},
		"one of three differs":  {four, []Settings{with(four).Settings, {}}, 4},
		"equal ages":            {second, []Settings{with(second).Settings}, 0},
		"a longer age":          {second, []Settings{with(hour).Settings}, 10},
		"the topic in no other": {second, []Settings{elsewhere}, 10},
	} {
		t.Run(name, func(t *testing.T) {
			u := with(c.own)
			u.peers = c.peers
			bubble(t, u, func(_ *testing.T, s *site) {
				s.put("t", 10, 100)
				pass(5 * time.Second)
				s.holds("s", c.left)
			})
		})
	}
}

func TestFullDiskShedsOnlyWithThePeer(t *testing.T) {
	drops := Policy{WhenFull: DropOldest}
	for name, c := range map[string]struct {
		peer     Policy
		capacity int64
		sheds    bool
	}{
		"both are full":     {drops, 0, true},
		"the peer has room": {drops, 1 << 30, false},
		"the peer rejects":  {Policy{}, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			u := with(drops)
			u.peers = []Settings{with(c.peer).Settings}
			var full atomic.Bool
			u.store.PeerLimits = func() ([]deletion.Limits, bool) {
				limits := deletion.Limits{MaxAge: time.Hour, Capacity: 1 << 30, Disk: 1 << 40}
				if full.Load() {
					limits.Capacity = c.capacity
				}
				return []deletion.Limits{limits}, false
			}
			disk := onFaultFS(t, &u)
			bubble(t, u, func(t *testing.T, s *site) {
				for range 20 {
					s.put("t", 1, 40<<10)
				}
				disk.SetFree(0)
				full.Store(true)
				pass(2 * time.Second)
				_, _ = s.offer("t", 1, 100) // it is rejected, but may shed
				if left := s.stream("s").Messages; left < 20 != c.sheds {
					t.Errorf("%d of 20 messages are left", left)
				}
			})
		})
	}
}
