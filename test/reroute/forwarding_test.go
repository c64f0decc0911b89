package reroute

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

const (
	siteAt    = "127.0.2.1"
	localName = "readings"
	keys      = 8
)

// A site is a sidecar that forwards its readings to the topic, and fetches that topic as "commands".
type site struct {
	t        *testing.T
	wan      *endpoint
	sender   *rocketmq.Driver
	local    *client.Client
	producer *client.Producer

	sending longlock.Mutex // guards sent
	sent    int
}

func (c *cluster) startSite(downlinks downlink.Settings) *site {
	t, dir, listen := c.t, c.t.TempDir(), siteAt+":9700"
	s := &site{t: t, wan: c.net.from(siteAt)}
	var err error
	s.sender, err = rocketmq.New(rocketmq.Options{NameServers: c.names, Network: s.wan})
	must(t, err)
	onStore(t, dir, func(sp *spool.Spool) func(context.Context) error {
		built, err := sidecar.New(sidecar.Options{
			Dir: dir, RocketMQ: sidecar.RocketMQDoor{Listen: listen}, Sockets: sockets.SetOn(c.net), Downlinks: downlinks,
			Upstreams: map[string]lanes.Upstream{"core": {Name: "core", Sender: s.sender}},
			Lanes:     []lanerule.Rule{{Topics: []string{localName}, Upstream: "core", Rename: topic}},
		}, sp)
		must(t, err)
		return built.Run
	})
	s.local, err = client.New(client.Options{NameServers: []string{listen}, Network: c.net})
	must(t, err)
	background(t, s.local.Run)
	s.producer, err = s.local.NewProducer(client.ProducerOptions{Group: "sensors"})
	must(t, err)
	return s
}

// produce stores one numbered message for each key.
func (s *site) produce() {
	s.sending.Lock()
	defer s.sending.Unlock()
	for range keys {
		m := client.NewMessage(localName, []byte(strconv.Itoa(s.sent)), client.WithOrderingKey(fmt.Sprint("key-", s.sent%keys)))
		if _, err := s.producer.Send(context.Background(), m); err != nil {
			s.t.Error(err)
		}
		s.sent++
	}
}

// wantForwarded checks that the core has each message once, with each key in one queue and in order.
func (c *cluster) wantForwarded(s *site) {
	t, cl := c.t, c.connect()
	t.Helper()
	queues, err := cl.Queues(t.Context(), topic)
	must(t, err)
	found := 0
	for _, q := range queues {
		seen := map[int]int{} // by key
		for offset, more := int64(0), true; more; {
			r, err := cl.Pull(t.Context(), client.PullRequest{Queue: q, Group: "check", Offset: offset})
			must(t, err)
			for _, m := range r.Messages {
				n, _ := strconv.Atoi(string(m.Body))
				if n/keys != seen[n%keys] {
					t.Fatalf("%v has message %d after %d others of its key", q, n, seen[n%keys])
				}
				seen[n%keys]++
			}
			offset, more, found = r.Next, len(r.Messages) > 0, found+len(r.Messages)
		}
	}
	s.sending.Lock()
	defer s.sending.Unlock()
	if ranges := s.sender.Stats().Ranges; found != s.sent || len(ranges) > 0 {
		t.Errorf("the core has %d of %d messages; reported: %v", found, s.sent, ranges)
	}
}

func TestLanesResumeAtTheNewMaster(t *testing.T) {
	fixture.Slow(t)
	for _, outage := range []time.Duration{0, 90 * time.Second} {
		t.Run(outage.String(), func(t *testing.T) {
			eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
				s := c.startSite(nil)
				s.produce()
				time.Sleep(5 * time.Second)
				time.AfterFunc(100*time.Millisecond, s.produce)
				f.apply(c)
				time.Sleep(outage)
				s.produce()
				c.promote(1)
				time.Sleep(bound)
				c.wantForwarded(s)
			})
		})
	}
}

// The old master stores a request and falls silent before its response.
func TestUnacknowledgedMessagesArriveOnce(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newCore(t)
		s := c.startSite(nil)
		s.produce()
		time.Sleep(5 * time.Second)
		s.wan.deafTo.Store(new(host(0)))
		s.produce()
		time.Sleep(time.Second)
		c.failOver(faults[2])
		time.Sleep(bound)
		if c.wantForwarded(s); s.sender.Stats().Duplicates == 0 {
			t.Error("the new master recognized no message")
		}
	})
}

func TestLanesStayWithTheirBrokerDuringItsFailOver(t *testing.T) {
	fixture.Slow(t)
	eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
		c.startBroker("broker-b", t.TempDir(), 2, 10920, 1)
		c.createTopic(address(0, 10910), address(2, 10920))
		s := c.startSite(nil)
		s.produce()
		time.Sleep(5 * time.Second)
		time.AfterFunc(100*time.Millisecond, s.produce)
		c.failOver(f)
		time.Sleep(bound)
		c.wantForwarded(s)
	})
}

// startDownlink runs a site with a downlink, and returns the commands that follow a first one.
func (c *cluster) startDownlink() <-chan string {
	c.createTopic(address(0, 10910))
	s, got := c.startSite(downlink.Settings{"commands": {Upstream: "core", From: topic, To: "commands"}}), make(chan string, 10)
	o := client.ConsumerOptions{Group: "devices", Subscriptions: []client.Subscription{{Topic: "commands"}}, FromWhere: client.FromFirst}
	_, err := s.local.Consume(c.t.Context(), o, func(_ context.Context, m *client.Message) error {
		got <- string(m.Body)
		return nil
	})
	must(c.t, err)
	c.send("before")
	time.Sleep(5 * time.Second)
	within(c.t, time.Now(), "the first command", got)
	return got
}

func TestDownlinksResumeAtTheNewMaster(t *testing.T) {
	fixture.Slow(t)
	eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
		got := c.startDownlink()
		f.apply(c)
		time.Sleep(45 * time.Second)
		c.promote(1)
		promoted := time.Now()
		c.send("after")
		if body := within(t, promoted, "the next command", got); body != "after" {
			t.Errorf("got %q", body)
		}
	})
}

// An idle sidecar does not watch the name servers, so only a missing ping shows a silent master.
func TestIdleDownlinksResumeAtTheNewMaster(t *testing.T) {
	fixture.Slow(t)
	eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
		got := c.startDownlink()
		time.Sleep(10 * time.Minute)
		failed := time.Now()
		promoted := c.failOver(f)
		c.send("after")
		if f.name == "silent" {
			time.Sleep(40*time.Second - bound - time.Since(failed))
			promoted = time.Now()
		}
		if body := within(t, promoted, "the next command", got); body != "after" {
			t.Errorf("got %q", body)
		}
	})
}

func TestAnIdleSidecarSendsToTheNewMasterAtOnce(t *testing.T) {
	fixture.Slow(t)
	eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
		c.createTopic(address(0, 10910))
		s := c.startSite(nil)
		s.produce()
		time.Sleep(10 * time.Minute)
		c.failOver(f)
		s.produce()
		time.Sleep(bound)
		c.wantForwarded(s)
	})
}

func TestRareReadingsNeedNoNewConnectionUntilAFailOver(t *testing.T) {
	fixture.Slow(t)
	eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
		c.createTopic(address(0, 10910))
		s := c.startSite(nil)
		s.produce()
		time.Sleep(5 * time.Minute)
		before := s.wan.dials.Load()
		for range 3 {
			s.produce()
			time.Sleep(5 * time.Minute)
		}
		if dials := s.wan.dials.Load() - before; dials > 0 {
			t.Errorf("%d new connections", dials)
		}
		c.failOver(f)
		s.produce()
		time.Sleep(bound)
		c.wantForwarded(s)
	})
}

func TestADeadLinkIsRarelyDialled(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newCore(t)
		s := c.startSite(nil)
		s.produce()
		time.Sleep(5 * time.Second)
		s.wan.only.Store(new("")) // a refusal takes no time, so only back-offs limit the attempts
		c.net.setSilent(siteAt, true)
		s.produce()
		time.Sleep(2 * time.Minute)
		before := s.wan.dials.Load()
		time.Sleep(10 * time.Minute)
		dials := s.wan.dials.Load() - before
		if t.Logf("%d dials in ten minutes", dials); dials > 600 {
			t.Error("that is more than one a second")
		}
		s.wan.only.Store(nil)
		c.net.setSilent(siteAt, false)
		time.Sleep(time.Minute)
		c.wantForwarded(s)
	})
}
