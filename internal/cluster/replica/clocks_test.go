package replica

import (
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
)

// withClocks runs a test on three settled replicas, once with a positive error of a clock and once with a negative one.
func withClocks(t *testing.T, test func(a *arbiter, h []*host, misset func(*host))) {
	for _, ahead := range []time.Duration{2 * time.Minute, -2 * time.Minute} {
		withElectedGroup(t, 3, 2, func(a *arbiter, g *group, h []*host) {
			clocks := map[*host]*hostclock.Host{}
			for _, host := range h {
				clocks[host] = new(hostclock.Host)
				host.o.Store.Clock = clocks[host].Boot()
			}
			g.startAll()
			a.settle(h...)
			test(a, h, func(h *host) { clocks[h].Set(ahead) })
		})
	}
}

func TestSlaveWithAWrongClockIsElectedLast(t *testing.T) {
	fixture.Slow(t)
	withClocks(t, func(a *arbiter, h []*host, misset func(*host)) {
		old, slaves := a.settle(h...)
		misset(slaves[0])
		time.Sleep(3 * time.Second)
		if err := slaves[0].Promote(a.g.t.Context(), false); err == nil || !strings.Contains(err.Error(), "clock") {
			a.g.t.Errorf("its promotion returned %v", err)
		}
		term := a.term()
		old.sendMany("a", 3)
		old.stop()
		time.Sleep(10 * time.Second)
		if st := slaves[1].Status(); st.State != Serving || st.Term != term+1 {
			a.g.t.Errorf("after term %d, the other slave is %s in term %d", term, st.State, st.Term)
		}
	})
}

func TestWrongMasterHandsOverToConfirmedSlaves(t *testing.T) {
	fixture.Slow(t)
	withClocks(t, func(a *arbiter, h []*host, misset func(*host)) {
		old, slaves := a.settle(h...)
		time.Sleep(3 * time.Second)
		term := a.term()
		misset(old)
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			for _, slave := range slaves {
				if c := slave.o.Store.Clock; !c.Read().Wall.Confirmed {
					a.g.t.Fatalf("replica %d has the fault %+v", slave.o.ID, c.Fault())
				}
			}
		}
		if master, _ := a.settle(h...); master == old || a.term() != term+1 {
			a.g.t.Errorf("master %d of term %d is followed by %d in term %d", old.o.ID, term, master.o.ID, a.term())
		}
	})
}

func TestSettingAllClocksKeepsTheMaster(t *testing.T) {
	fixture.Slow(t)
	withClocks(t, func(a *arbiter, h []*host, misset func(*host)) {
		master, slaves := a.settle(h...)
		term := a.term()
		for _, host := range append([]*host{master}, slaves...) {
			misset(host)
			time.Sleep(time.Second)
		}
		time.Sleep(10 * time.Second)
		if a.term() != term {
			a.g.t.Errorf("term %d follows term %d", a.term(), term)
		}
	})
}

func TestWhoseClockIsWrong(t *testing.T) {
	const unset = -86 * 365 * 24
	for name, c := range map[string]struct {
		own                   time.Duration // hours ahead, as are the others
		replicas, controllers []time.Duration
		wrong                 bool
	}{
		"alone":                        {8, nil, nil, false},
		"unset":                        {unset, nil, nil, true},
		"the others are unset":         {0, []time.Duration{unset, unset}, nil, false},
		"outvoted":                     {8, []time.Duration{0, 0}, nil, true},
		"all differ":                   {0, []time.Duration{4, 8}, []time.Duration{0, 4, 8}, false},
		"a pair with one controller":   {0, []time.Duration{8}, []time.Duration{8}, false},
		"the witness agrees":           {0, []time.Duration{8}, []time.Duration{0, 8, 0}, false},
		"the witness disagrees":        {8, []time.Duration{0}, []time.Duration{0, 8, 0}, true},
		"only the controllers are off": {0, []time.Duration{0}, []time.Duration{8, 8, 8}, false},
		"before it has heard a master": {8, nil, []time.Duration{0, 8, 0}, true},
	} {
		date := func(hours time.Duration) time.Time { return time.Now().Add(hours * time.Hour) }
		own := clock.New(clock.Options{Wall: func() time.Time { return date(c.own) }})
		for id, hours := range c.replicas {
			own.Observe(clockName(int64(id)), date(hours), 0)
		}
		var controllers []clock.Setting
		for _, hours := range c.controllers {
			controllers = append(controllers, clock.Setting{Zero: date(hours).Add(-own.Read().Uptime).UnixMilli()})
		}
		if wrong := clockWrong(own, controllers); wrong != c.wrong {
			t.Errorf("%s: the clock is wrong: %t", name, wrong)
		}
	}
}
