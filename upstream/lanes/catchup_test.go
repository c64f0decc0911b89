package lanes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/mqtt"
	"github.com/sluicemq/sluice/upstream/streams"
)

// An mqttSite forwards to an MQTT server.
type mqttSite struct {
	*site
	network *memnet.Network
	server  *mqtttest.Server
}

func simulateMQTT(t *testing.T, name string, test func(*testing.T, mqttSite)) {
	t.Run(name, func(t *testing.T) {
		simulate(t, func(t *testing.T, s *site) {
			network := memnet.New()
			test(t, mqttSite{s, network, mqtttest.Start(t, network, mqtttest.Config{Delay: 10 * time.Millisecond})})
		})
	})
}

func (s mqttSite) start() {
	sender, err := mqtt.New(mqtt.Options{URL: "mqtt://" + s.server.Address(), Network: s.network})
	s.must(err)
	s.tune(func(u *Upstream) { u.Sender = sender })
	s.site.start()
}

// outage runs f while the server is down, and returns as it comes back.
func (s mqttSite) outage(f func()) {
	s.server.Stop()
	f()
	pass(5 * time.Second)
	s.server.Restart()
	s.RetryNow()
}

// wantPace requires that three seconds of the pace and its burst of one second arrive, besides the live messages.
func (s mqttSite) wantPace(livePerSecond int) {
	s.t.Helper()
	before := len(s.server.Messages())
	for range 30 {
		pass(50 * time.Millisecond)
		s.put("t", "live", livePerSecond/10)
		pass(50 * time.Millisecond)
	}
	within(s.t, "messages of the backlog", len(s.server.Messages())-before-3*livePerSecond, 3*forward.BacklogRate, 5*forward.BacklogRate)
}

func TestBacklogIsPacedWhateverCausedIt(t *testing.T) {
	fixture.Slow(t)
	const backlog = 2000
	for name, cause := range map[string]func(mqttSite){
		"outage": func(s mqttSite) { s.outage(func() { s.put("t", "k", backlog) }) },
		"small queues": func(s mqttSite) {
			s.outage(func() {
				for i := range 50 {
					s.put(fmt.Sprint("t", i), "k", backlog/50)
				}
			})
		},
		"restart": func(s mqttSite) {
			s.outage(func() { s.put("t", "k", backlog); s.stop() })
			s.start()
		},
		"replay": func(s mqttSite) {
			s.put("t", "k", backlog)
			pass(time.Second)
			want(s.t, "messages of a live burst", len(s.server.Messages()), backlog)
			_, err := s.Replay(t.Context(), "core", "", time.Now().Add(-time.Minute))
			s.must(err)
		},
		"end of a rate": func(s mqttSite) {
			s.limit(Profile{Rate: 100})
			s.reload()
			s.put("t", "k", backlog)
			s.must(s.plan.Load().schedulers["core"].chooseProfile("free"))
		},
		"end of a budget": func(s mqttSite) {
			s.limit(Profile{DailyBudget: 5000})
			s.reload()
			s.put("t", "k", backlog)
			pass(2 * time.Minute)
			s.must(s.plan.Load().schedulers["core"].chooseProfile("free"))
		},
	} {
		simulateMQTT(t, name, func(t *testing.T, s mqttSite) {
			s.start()
			cause(s)
			s.wantPace(0)
			problems := health.Gather(s.Status())
			want(t, fmt.Sprint("only the notice in ", problems), len(problems) == 1 && problems.Has(backlogPaced), true)
			s.drained()
			want(t, "problems afterwards", len(s.Status().Problems()), 0)
		})
	}
}

func TestPaceComesOnTopOfLiveTraffic(t *testing.T) {
	fixture.Slow(t)
	for _, order := range []streams.Order{streams.OrderQueue, streams.OrderKey, streams.OrderNone} {
		simulateMQTT(t, fmt.Sprint(order), func(_ *testing.T, s mqttSite) {
			s.policies["t"] = streams.Policy{Order: order}
			s.start()
			s.outage(func() { s.put("t", "k", 5000) })
			s.wantPace(1000)
		})
	}
}

func TestPaceKeepsPrioritiesAndHoldsUpNoOtherQueue(t *testing.T) {
	simulateMQTT(t, "alarms", func(t *testing.T, s mqttSite) {
		s.policies["alarms"] = streams.Policy{Priority: 5}
		s.start()
		s.outage(func() { s.put("t", "k", 2000); s.put("alarms", "k", 600) })
		pass(2500 * time.Millisecond)
		want(t, "old alarms that wait", s.lane("alarms").Backlog, 0)
		s.put("other", "k", 10)
		pass(50 * time.Millisecond)
		want(t, "live messages that wait", s.lane("other").Backlog, 0)
		want(t, "state", s.lane("t").State, Throttled)
	})
}

func TestPaceSparesARateAndFilteredMessages(t *testing.T) {
	for name, configure := range map[string]func(*site){
		"rate":   func(s *site) { s.limit(Profile{Rate: 1 << 30}) },
		"filter": func(s *site) { s.settings.Rules[0].Filter = "k = 'wanted'" },
	} {
		simulateMQTT(t, name, func(t *testing.T, s mqttSite) {
			configure(s.site)
			s.start()
			s.outage(func() {
				for range 30 {
					s.put("t", "wanted", 1)
					s.put("t", "other", 99)
				}
			})
			pass(2 * time.Second)
			want(t, "backlog", s.lane("t").Backlog, 0)
		})
	}
}

func TestMessagesWithoutASubscriberStayAProblem(t *testing.T) {
	simulateMQTT(t, "every other one", func(t *testing.T, s mqttSite) {
		var code byte
		s.server.Configure(func(c *mqtttest.Config) {
			c.Judge = func(mqtttest.Message) mqtttest.Verdict { code ^= 0x10; return mqtttest.Verdict{Code: code} }
		})
		s.start()
		s.put("t", "k", 600)
		s.drained()
		s.server.Configure(func(c *mqtttest.Config) { c.Judge = nil })
		s.put("t", "k", 10)
		s.drained()
		for _, part := range []string{"no subscriber for 300 ", `topic "t"`, "replay core --since 2056-01-01T00:00:00Z --topic t'"} {
			if got := s.Problems(); len(got) != 1 || !strings.Contains(fmt.Sprint(got), part) {
				t.Errorf("got %v, want one problem with %q", got, part)
			}
		}
	})
}
