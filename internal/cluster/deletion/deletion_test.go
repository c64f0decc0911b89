package deletion

import (
	"testing"
	"time"
)

func groupOf(members ...Limits) *Group { return &Group{Own: members[0], Peers: members[1:]} }

func TestMaxBytes(t *testing.T) {
	for _, c := range []struct {
		limits []int64
		want   int64
	}{
		{[]int64{5}, 5}, {[]int64{0}, 0}, {[]int64{5, 9}, 9}, {[]int64{5, 0}, 0},
		{[]int64{5, 9, 9}, 9}, {[]int64{0, 9, 9}, 9}, {[]int64{1, 1, 9, 9}, 9}, {[]int64{1, 2, 3, 0, 0}, 3},
	} {
		var members []Limits
		for _, limit := range c.limits {
			members = append(members, Limits{MaxBytes: limit})
		}
		if got := groupOf(members...).MaxBytes(); got != c.want {
			t.Errorf("limits %v give %d, want %d", c.limits, got, c.want)
		}
	}
}

func TestExpiry(t *testing.T) {
	right := Limits{Clock: 100_000, MaxAge: time.Minute, TopicAges: TopicAges{{[]string{"logs-*"}, 10 * time.Second}}}
	for _, wrong := range []Limits{{Clock: 100_000, MaxAge: time.Second}, {Clock: 900_000, MaxAge: time.Minute}} {
		for _, g := range []*Group{groupOf(wrong, right), groupOf(wrong, right, right)} {
			if all, logs, other := g.MaxAge(), g.TopicMaxAge("logs-a", time.Second), g.TopicMaxAge("b", time.Second); all != time.Minute || logs != 10*time.Second || other != Unlimited {
				t.Errorf("%+v: messages expire after %v, logs after %v, others after %v", g, all, logs, other)
			}
			if ahead := g.ClockAhead(time.Minute); ahead != (wrong.Clock > right.Clock) {
				t.Errorf("%+v: the clock is ahead: %t", g, ahead)
			}
		}
	}
}

func TestDisks(t *testing.T) {
	disk := func(capacity, size int64) Limits { return Limits{Capacity: capacity, Disk: size} }
	roomy := disk(800, 1000)
	for name, c := range map[string]struct {
		group        *Group
		accommodated bool
		capacity     int64
	}{
		"alone":                  {groupOf(disk(10, 1000)), true, Unlimited},
		"waiting":                {&Group{Own: roomy, Waiting: true}, false, Unlimited},
		"equal":                  {groupOf(roomy, roomy), true, 800},
		"somewhat fuller":        {groupOf(disk(720, 1000), roomy), true, 720},
		"somewhat smaller":       {groupOf(disk(480, 600), roomy, roomy), true, 480},
		"a smaller peer":         {groupOf(roomy, disk(480, 600)), true, 480},
		"much smaller":           {groupOf(disk(80, 100), roomy), false, 800},
		"filled by others":       {groupOf(disk(480, 1000), roomy, roomy), false, 800},
		"a peer is filled":       {groupOf(roomy, disk(0, 1000)), true, 800},
		"a majority is filled":   {groupOf(disk(0, 1000), disk(0, 1000), roomy), true, 0},
		"the peer keeps as much": {groupOf(disk(80, 100), Limits{MaxBytes: 80, Capacity: 800, Disk: 1000}), true, 80},
		"a peer of unknown size": {groupOf(disk(80, 100), Limits{}), true, 80},
	} {
		if accommodated, capacity := c.group.Accommodates(&c.group.Own), c.group.Capacity(); accommodated != c.accommodated || capacity != c.capacity {
			t.Errorf("%s: accommodated %t with capacity %d, want %t and %d", name, accommodated, capacity, c.accommodated, c.capacity)
		}
	}
}
