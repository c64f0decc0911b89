//go:build interop

package interop

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	goclient "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestMixedGroupsAtSluice(t *testing.T) {
	t.Parallel() // it mostly waits for the locks of killed members to expire
	mixedGroups(t, startSluiceCluster(t))
}

func TestMixedGroupsAtApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	mixedGroups(t, startApacheAt(t, "apache540", t.TempDir(), "brokerFastFailureEnable=false"))
}

// mixedGroups changes the members of a concurrent and an orderly group under continuous traffic.
func mixedGroups(t *testing.T, c *cluster) {
	var modes sync.WaitGroup // t.Parallel would limit them to the number of cores
	for _, mode := range []string{"concurrent", "orderly"} {
		modes.Go(func() {
			t.Run(mode, func(t *testing.T) {
				// Queues are assigned in the order of the names, so they move between the languages.
				g := newMixedGroup(t, c, mode)
				g.join("1-java")
				g.join("2-go")
				g.join("3-java")
				g.join("4-go")
				g.leave("1-java")
				g.leave("2-go")
				g.join("5-java")
				g.join("6-go")
				g.kill("3-java", "4-go")
				g.drain()
			})
		})
	}
	modes.Wait()
}

// A mixedGroup runs the members of one group and sends to their topic whenever it waits.
type mixedGroup struct {
	t       *testing.T
	namesrv string
	mode    string // also the name of the topic
	members map[string]*process

	journal *os.File
	unread  *bufio.Reader
	partial string // start of a line that is still being written
	history *history

	producer *goclient.Producer
	queues   []goclient.Queue
	sent     [mixedQueues]int
	draining bool
}

func newMixedGroup(t *testing.T, c *cluster, mode string) *mixedGroup {
	sdk := connectSDK(t, c.namesrv, "")
	journal, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if text, err := os.ReadFile(journal.Name()); err == nil && t.Failed() {
			_ = os.WriteFile(filepath.Join(logDir, t.Name(), "journal"), text, 0o644) // next to the members' output
		}
		_ = journal.Close()
	})
	return &mixedGroup{
		t: t, namesrv: c.namesrv, mode: mode, members: map[string]*process{},
		journal: journal, unread: bufio.NewReader(journal), history: newHistory(mode == "orderly"),
		producer: newSDKProducer(t, sdk), queues: createSDKTopic(t, c, sdk, mode, mixedQueues),
	}
}

func (g *mixedGroup) join(name string) {
	argv := []string{program(g.t, goMember)}
	if strings.HasSuffix(name, "java") {
		argv = []string{program(g.t, java), "client540", "member"}
	}
	argv = append(argv, "--namesrv", g.namesrv, "--topic", g.mode, "--group", g.mode+"-group", "--instance", name,
		"--journal", g.journal.Name(), "--mode", g.mode)
	g.members[name] = start(g.t, name, "", []string{"CLIENT_HOME=" + g.t.TempDir()}, argv...)
	g.settle(name + " joined")
}

func (g *mixedGroup) leave(name string) {
	p := g.members[name]
	delete(g.members, name)
	if err := p.stdin.Close(); err != nil {
		g.t.Fatal(err)
	}
	g.until("the exit of "+name, func() bool { return !p.running() })
	if err := p.wait(bootTime); err != nil {
		g.t.Fatalf("%s: %v\n%s", name, err, tail(p))
	}
	g.settle(name + " left")
}

// kill kills the members together, so that their locks expire together.
func (g *mixedGroup) kill(names ...string) {
	for _, name := range names {
		g.members[name].kill()
		delete(g.members, name)
	}
	g.readJournal()
	for _, name := range names {
		g.history.killed[name] = true
	}
	g.settle(fmt.Sprint(names, " were killed"))
}

// settle waits until the members share the queues equally and every queue has made progress.
func (g *mixedGroup) settle(event string) {
	began := time.Now()
	g.until("equal shares after "+event, func() bool { return g.history.shared(g.members) })
	before := g.sent
	g.until("progress after "+event, func() bool {
		for id, q := range g.history.queues {
			if q.begun <= before[id] {
				return false
			}
		}
		return true
	})
	g.t.Logf("%s; settled after %v", event, time.Since(began).Round(time.Millisecond))
}

// drain stops the traffic and waits until every acknowledged message has been handled.
func (g *mixedGroup) drain() {
	g.draining = true
	total := 0
	for id, sent := range g.sent {
		g.until(fmt.Sprintf("all %d messages of queue %d", sent, id), func() bool { return len(g.history.queues[id].done) == sent })
		total += sent
	}
	g.t.Logf("%d messages, %d repeats", total, g.history.repeats)
}

// until checks the journal and sends messages until done returns true.
func (g *mixedGroup) until(what string, done func() bool) {
	g.t.Helper()
	deadline := time.Now().Add(4 * time.Minute)
	for g.readJournal(); !done(); g.readJournal() {
		for name, p := range g.members {
			if !p.running() {
				g.t.Fatalf("%s ended before %s\n%s", name, what, tail(p))
			}
		}
		if time.Now().After(deadline) {
			g.t.Fatalf("timed out waiting for %s", what)
		}
		if !g.draining {
			g.send()
		}
		time.Sleep(70 * time.Millisecond)
	}
}

// send adds a message to each queue with a short backlog. That keeps orderly handlers busy all the
// time, and leaves little to catch up on after a lock has expired.
func (g *mixedGroup) send() {
	const backlog = 10
	for id, q := range g.queues {
		if g.sent[id] < g.history.queues[id].begun+backlog {
			if _, err := g.producer.SendTo(g.t.Context(), q, *goclient.NewMessage(q.Topic, fmt.Append(nil, id, g.sent[id]))); err != nil {
				g.t.Fatal(err)
			}
			g.sent[id]++
		}
	}
}

func (g *mixedGroup) readJournal() {
	for {
		text, err := g.unread.ReadString('\n')
		g.partial += text
		if err == io.EOF {
			return
		}
		if err == nil {
			err = g.history.apply(g.partial)
		}
		if err != nil {
			g.t.Fatalf("journal line %q: %v", g.partial, err)
		}
		g.partial = ""
	}
}
