//go:build interop

package interop

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/test/harness"
)

// A probe is a stock producer and consumer on a topic of their own; see Probe.java.
type probe struct {
	name   string // and topic
	client client
	args   []string
	// second puts the topic on a second broker too.
	second  bool
	process *process
}

// A probeLog is what a probe has printed. Times are in ms since 1970.
type probeLog struct {
	sent     []probeEvent // text is the broker's name
	failures []probeEvent // text is the error
	got      map[string][]int64
}

type probeEvent struct {
	at           int64
	number, text string
}

func (p *probe) log() probeLog {
	h := probeLog{got: map[string][]int64{}}
	for _, line := range p.process.lines() {
		f := append(strings.SplitN(line, " ", 4), "", "", "")
		at, _ := strconv.ParseInt(f[1], 10, 64)
		switch e := (probeEvent{at, f[2], f[3]}); f[0] {
		case "sent":
			h.sent = append(h.sent, e)
		case "failed":
			h.failures = append(h.failures, e)
		case "got":
			h.got[e.number] = append(h.got[e.number], at)
		}
	}
	return h
}

// awaitRecovery waits until the replicated broker has acknowledged a send after a time, and every message up to
// that one is consumed.
func (p *probe) awaitRecovery(b *testing.B, after time.Time) {
	waitFor(b, p.name+" has recovered", func(context.Context) error {
		time.Sleep(200 * time.Millisecond) // parsing takes time from the clients
		h := p.log()
		for _, e := range h.sent {
			if h.got[e.number] == nil {
				return fmt.Errorf("message %s is acknowledged and not consumed", e.number)
			}
			if e.at > after.UnixMilli() && e.text == "broker-a" {
				return nil
			}
		}
		return fmt.Errorf("no send succeeds:\n%s", tail(p.process))
	})
}

var digits = regexp.MustCompile(`[0-9]{3,}`)

// report prints what the probe has seen since a time.
func (p *probe) report(since time.Time) {
	h, from := p.log(), since.UnixMilli()
	var pause, delay, repeats int64
	for i, e := range h.sent {
		if got := h.got[e.number]; i > 0 && e.at >= from {
			pause = max(pause, e.at-h.sent[i-1].at)
			if got != nil {
				delay = max(delay, got[0]-e.at)
			}
		}
	}
	for _, times := range h.got {
		if len(times) > 1 && times[len(times)-1] >= from {
			repeats++
		}
	}
	fmt.Printf("  %-16s sends paused %5.1f s, longest delivery %5.1f s, %d repeated\n", p.name, float64(pause)/1000, float64(delay)/1000, repeats)
	failures := map[string]int{}
	for _, e := range h.failures {
		if e.at >= from {
			failures[digits.ReplaceAllString(e.text, "N")]++
		}
	}
	for _, text := range slices.Sorted(maps.Keys(failures)) {
		fmt.Printf("      %4d x %.150s\n", failures[text], text)
	}
}

// BenchmarkStockClientsInAFailOver prints what Apache's clients see when the master of three nodes is killed, is stopped or
// hands over. An ended master stays down until all have recovered. Each round begins at another point of their 30 s cycle.
func BenchmarkStockClientsInAFailOver(b *testing.B) {
	c := startCore(b)
	probes := startProbes(b, c)
	for b.Loop() {
		for _, wait := range []time.Duration{2 * time.Second, 10 * time.Second, 20 * time.Second} {
			for _, how := range []string{"kill -9", "SIGTERM", "hand-over"} {
				time.Sleep(wait)
				master, leader, _ := c.settle(b)
				began := time.Now()
				if err := c.replaceMaster(b.Context(), master, how); err != nil {
					b.Fatal(err)
				}
				ended := time.Now()
				for _, p := range probes {
					p.awaitRecovery(b, ended)
				}
				fmt.Printf("%s of the master (Raft leader too: %t)\n", how, master == leader)
				for _, p := range probes {
					p.report(began)
				}
				if how != "hand-over" {
					master.start(b)
				}
			}
		}
	}
}

func (c core) replaceMaster(ctx context.Context, master *coreNode, how string) error {
	switch how {
	case "kill -9":
		master.process.kill()
		return nil
	case "SIGTERM":
		return master.process.stop()
	}
	promotion := control.Client{Sockets: nodetest.ControlSockets(c.after(master).data)}
	return promotion.Call(ctx, http.MethodPost, replica.PromoteRoute, struct{}{}, nil)
}

func startProbes(b *testing.B, c core) []*probe {
	dir, second := b.TempDir(), harness.FreeAddrTB(b)
	start(b, "broker-b", dir, nil, program(b, sluice), "run", "-c", writeConfig(b, dir, "b.yaml", fmt.Sprintf(`
roles: [broker]
data: %s
broker: {name: broker-b, listen: %s, namesrv: [%s], flush: sync, store: {segment: 16MiB}}
`, filepath.Join(dir, "data"), second, c.nameServers(", "))))
	probes := []*probe{
		{name: "java540", client: java540}, {name: "java498", client: java498},
		{name: "java540-poll-1s", client: java540, args: []string{"--poll", "1000"}},
		{name: "java540-2-groups", client: java540, second: true},
		{name: "go", client: go213}, {name: "go-renew", client: go213, args: []string{"--renew", "true"}},
		{name: "go-2-groups", client: go213, second: true},
	}
	for _, p := range probes {
		master, _, _ := c.settle(b)
		if p.second {
			createTopics(b, c[0].namesrv, second, p.name)
		}
		createTopics(b, c[0].namesrv, master.address, p.name)
		waitFor(b, p.name+" has started", func(context.Context) error { // a new JVM may miss the default timeout of its first request
			p.process = p.client.start(b, "probe", append(p.args, "--namesrv", c.nameServers(";"), "--topic", p.name)...)
			return p.process.awaitText(bootTime, "sent ")
		})
	}
	for _, p := range probes {
		p.awaitRecovery(b, time.Now())
	}
	return probes
}
