//go:build soak

package soak

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/test/harness/netns"
	"github.com/sluicemq/sluice/test/soak/ledger"
)

// These faults check their own messages, which the ledger does not know. No other fault overlaps with them.

// maxTimeError allows for a core that tells whole seconds, and for a slow response.
const maxTimeError = 30 * time.Second

// passNightWithoutLink switches an edge off for longer than the ttl of its probes. It then boots twice without a link or
// a date. The probes of both boots must arrive, and those of the second with their true times.
func passNightWithoutLink(st step) {
	h, waiver := st.hosts[0], st.core.waiveDelays()
	here, there := namespaces(st.hosts), namespaces(st.core.hosts)
	st.network.SetBetween(here, there, netns.Quality{Loss: 1})
	dateAtBoot := pick(st.rng, []func(*host) time.Time{(*host).date, epoch})
	boot := func(off time.Duration) ledger.ID {
		powerOff(h)
		date := dateAtBoot(h)
		st.skip(off)
		h.setDate(date)
		powerOn(h)
		id := ledger.ID(time.Now().UnixMilli()) // beyond the ledger's own
		st.must(st.post(outgoing{id: id, topic: probes}))
		st.sleep(st.hold / 2)
		return id
	}
	first := boot(lengthOfNight(st))
	began := time.Now()
	second := boot(0)
	ended := time.Now()
	if st.rng.IntN(2) == 0 {
		st.note("sets the clock before the link returns")
		h.setClock(0)
		st.sleep(st.hold / 2)
	}
	st.await("the core's clocks", st.core.clocksAgree)
	st.network.SetBetween(here, there, netns.Quality{})

	born := st.core.awaitMessages(probes, body(first), body(second))[1].BornTimestamp
	if taken := time.UnixMilli(born).Add(-st.skipped()); taken.Before(began.Add(-maxTimeError)) || taken.After(ended.Add(maxTimeError)) {
		st.fatalf("a probe from between %v and %v is dated %v", began, ended, taken)
	}
	h.setClock(0)
	waiver.Close(time.Now())
}

// clocksAgree returns nil once no host of the site doubts its clock.
func (at *site) clocksAgree() error {
	for _, h := range at.hosts {
		s, err := h.status()
		if err != nil {
			return err
		}
		for _, p := range s.Health {
			if p.Code == clockWrongCode || p.Code == clocksDifferCode {
				return h.describe(p)
			}
		}
	}
	return nil
}

// outlastMaxAge sends commands to a topic without a consumer, lets the edge delete later messages by their age, and
// restarts it. The commands must still be there for their first consumer.
func outlastMaxAge(st step) {
	h, usual, topic := st.hosts[0], st.config, commands+"-"+st.name
	restartWith := func(config string) {
		h.stop()
		st.config = config
		start(h)
	}
	st.await("the topic "+topic, func() error { return st.core.awaitMaster().command("topic", "create", topic) })
	restartWith(strings.NewReplacer("store: {", "store: {max_age: 2s, ", "downlinks: {", "downlinks: {own: {upstream: core, from: "+topic+"}, ").Replace(usual))
	_, _ = h.sluice("group", "delete", probeGroup, "--yes", "-n", h.Addr(rocketMQPort)) // only an earlier round can have left it

	_, before := st.awaitExtent(topic, func(_, _ int64) bool { return true })
	command := fmt.Appendf(nil, "sent at %v", time.Now())
	st.core.awaitSend(topic, command)
	st.awaitExtent(topic, func(_, end int64) bool { return end > before })
	_, earlier := st.awaitExtent(bulk, func(_, _ int64) bool { return true })
	for range 20 { // two segments
		st.awaitSend(bulk, make([]byte, 15<<10))
		st.sleep(pollInterval / 4)
	}
	st.awaitExtent(bulk, func(oldest, _ int64) bool { return oldest > earlier })
	pick(st.rng, []func(step){stop, kill, cutPower})(st)
	st.sleep(3 * pollInterval)
	if oldest, _ := st.awaitExtent(topic, func(_, _ int64) bool { return true }); oldest > before {
		st.fatalf("%s has deleted a command that waited for its first consumer", st.name)
	}
	st.awaitMessages(topic, command)
	restartWith(usual)
}

func (at *site) awaitSend(topic string, body []byte) {
	at.await("a send to "+topic, func() error {
		_, err := at.producer.Send(at.ctx, client.NewMessage(topic, body))
		return err
	})
}

// awaitExtent waits until the sums of the oldest offsets and of the ends of a topic's queues meet a condition.
func (at *site) awaitExtent(topic string, reached func(oldest, end int64) bool) (oldest, end int64) {
	at.await("the offsets of "+topic, func() error {
		oldest, end = 0, 0
		err := at.eachQueue(topic, func(ctx context.Context, q client.Queue) error {
			first, err := at.sdk.MinOffset(ctx, q)
			if err != nil {
				return err
			}
			last, err := at.sdk.MaxOffset(ctx, q)
			oldest, end = oldest+first, end+last
			return err
		})
		if err == nil && !reached(oldest, end) {
			return fmt.Errorf("they are %d to %d", oldest, end)
		}
		return err
	})
	return oldest, end
}

// awaitMessages consumes a topic from its oldest message on, until that has messages with all the bodies.
func (at *site) awaitMessages(topic string, bodies ...[]byte) []*client.Message {
	found := make([]*client.Message, len(bodies))
	at.await("messages in "+topic, func() error {
		err := at.eachQueue(topic, func(ctx context.Context, q client.Queue) error {
			oldest, err := at.sdk.MinOffset(ctx, q)
			if err != nil {
				return err
			}
			result, err := at.sdk.Pull(ctx, client.PullRequest{Queue: q, Group: probeGroup, Offset: oldest, Max: 1024})
			if err != nil {
				return err
			}
			for _, m := range result.Messages {
				if i := slices.IndexFunc(bodies, func(b []byte) bool { return slices.Equal(b, m.Body) }); i >= 0 {
					found[i] = m
				}
			}
			return at.sdk.CommitOffset(ctx, probeGroup, q, result.Next)
		})
		if i := slices.Index(found, nil); err == nil && i >= 0 {
			return fmt.Errorf("%s lacks %q", at.name, bodies[i])
		}
		return err
	})
	return found
}

func (at *site) eachQueue(topic string, f func(context.Context, client.Queue) error) error {
	ctx, cancel := context.WithTimeout(at.ctx, requestTimeout)
	defer cancel()
	at.sdk.ForgetRoutes()
	queues, err := at.sdk.Queues(ctx, topic)
	for i := 0; err == nil && i < len(queues); i++ {
		err = f(ctx, queues[i])
	}
	return err
}
