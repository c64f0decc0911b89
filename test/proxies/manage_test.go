//go:build system

package proxies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

const (
	goodBudget = "987654321" // shows in the status of an edge that has goodFile
	goodFile   = "sidecar: {upstreams: {core: {daily_budget: " + goodBudget + "B}}}"
	badFile    = "sidecar: {downlinks: {payroll: {upstream: core, from: payroll}}}" // no edge may read that topic

	// quickExit saves the second for which the race detector delays the end of each command.
	quickExit = "GORACE=atexit_sleep_ms=0"
)

// oversized is a body that the core rejects until its limit is raised.
var oversized = strings.Repeat("x", 10_000)

// A managedFleet is a secured core of three and five shops.
type managedFleet struct {
	t     *testing.T
	cores []*host
	shops []*shop
}

func TestFleetIsManagedFromTheCore(t *testing.T) {
	harness.NeedRoot(t)
	t.Parallel()
	f := &managedFleet{t: t}
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"five shops join", f.start},
		{"the core rejects a message", f.causeDeadLetter},
		{"two shops go offline", f.disconnectTwo},
		{"a good file is rolled out while the master is killed", f.rollOutGoodFile},
		{"the dead letter is replayed", f.replayDeadLetter},
		{"a returning shop gets the file, and keeps it over an offline restart", f.returnAndRestart},
		{"a bad file is rolled out while the master is killed", f.rollOutBadFile},
		{"only the first shop has seen the bad file", f.returnAfterStop},
		{"the core has each message once", f.checkMessages},
	} {
		began := time.Now()
		step.run()
		t.Logf("%s: %.1f s", step.name, time.Since(began).Seconds())
	}
}

func atCore(args ...string) []string { return append(args, "-c", "core.yaml") }

// await repeats a command at the core until it succeeds with output that matches a pattern.
func (f *managedFleet) await(want string, args ...string) {
	f.t.Helper()
	f.cores[0].await(want, atCore(args...)...)
}

// awaitInSync asks each name server, because one that has just started may not know the master.
func (f *managedFleet) awaitInSync() {
	f.t.Helper()
	for _, h := range f.cores {
		f.await(`(?s)serving, 3 in sync(.*following, in sync){2}`, "cluster", "list", "-n", h.RocketMQ)
	}
}

// master returns the master once all replicas are in sync.
func (f *managedFleet) master() *host {
	f.t.Helper()
	f.awaitInSync()
	var i int
	poll(f.t, time.Second, func(context.Context) error {
		i = slices.IndexFunc(f.cores, func(h *host) bool { return strings.HasPrefix(h.run(atCore("replica", "status")...), "Replica  master") })
		if i < 0 {
			return errors.New("the core has no master")
		}
		return nil
	})
	return f.cores[i]
}

func (f *managedFleet) start() {
	initialize, _, _ := documentedSetup(f.t)
	f.cores = startSecuredCore(f.t, initialize, quickExit, "SLUICE_BROKER_MAX_MESSAGE=8KiB")
	f.awaitInSync()
	f.await("", "topic", "create", "up", "--queues", "1")
	f.await("", "topic", "create", "payroll")
	token := f.cores[0].run(atCore("edge", "token", "--uses", "5")...)
	for i := range 5 {
		f.shops = append(f.shops, startShop(f.t, fmt.Sprint("shop-", i+1), token))
	}
	f.await(`(?s)(own file.*){5}`, "edge", "list")
}

// causeDeadLetter also raises the limit of the slaves, so that the next master accepts the message.
func (f *managedFleet) causeDeadLetter() {
	post(f.t, f.shops[1].Edge, oversized)
	f.await(`refused +core +up .*over the limit of 8192`, "dlq", "list", "--edge", "shop-2")
	master := f.master()
	for _, h := range f.cores {
		h.env = append(h.env, "SLUICE_BROKER_MAX_MESSAGE=1MiB")
		if h != master {
			h.Child.Stop()
			h.startAgain()
			f.awaitInSync()
		}
	}
}

func (f *managedFleet) disconnectTwo() {
	f.shops[3].disconnect()
	f.shops[4].disconnect()
	for _, s := range f.shops[:3] { // their gateway may have restarted
		f.await("", "gaps", "--edge", s.id)
	}
	_, err := f.cores[0].try(f.t.Context(), atCore("status", "--edge", "shop-5")...)
	must(f.t, match(fmt.Sprint(err), `edge shop-5 is offline.*last report`))
}

// applyAndKill runs 'edge apply', and kills the master as soon as the command shows progress and the first shop's
// log a word of the file. That host returns after the command has ended.
func (f *managedFleet) applyAndKill(text, word string) (out string, err error) {
	master := f.master()
	cmd := f.cores[0].command(f.t.Context(), atCore("edge", "apply", writeFile(f.t, "%s", text), "--edges", "shop-*", "--yes")...)
	apply := harness.Spawn(f.t, "edge apply", cmd)
	poll(f.t, 10*time.Millisecond, func(context.Context) error { return match(f.shops[0].Child.Output(), word) })
	poll(f.t, 10*time.Millisecond, func(context.Context) error { return match(apply.Output(), `\d done`) })
	master.Child.Kill()
	err = apply.Wait()
	f.t.Log(apply.Output())
	master.startAgain()
	f.awaitInSync()
	return apply.Output(), err
}

func (f *managedFleet) rollOutGoodFile() {
	out, err := f.applyAndKill(goodFile, goodBudget)
	must(f.t, err)
	must(f.t, match(out, `3 done(, \d offline)?\nroll-out 1-`)) // a new master may not list shops that have just joined
	for _, s := range f.shops[:3] {
		must(f.t, statusHas(f.t.Context(), s.Edge, goodBudget))
	}
}

func (f *managedFleet) replayDeadLetter() {
	f.cores[0].run(atCore("dlq", "replay", "--all", "--wait", "1m", "--edge", "shop-2")...)
	f.await(`no dead letters`, "dlq", "list", "--edge", "shop-2")
}

func (f *managedFleet) returnAndRestart() {
	s := f.shops[3]
	s.connect(f.t)
	f.await(` 4 done`, "edge", "rollouts")
	s.disconnect()
	s.crash()
	s.awaitStatus(goodBudget)
}

func (f *managedFleet) rollOutBadFile() {
	out, err := f.applyAndKill(badFile, "payroll")
	must(f.t, match(fmt.Sprint(err), `exit status 1`))
	must(f.t, match(out, `(?s)roll-out 2-\w+ is stopped.*edge shop-1: rolled back.*payroll`))
}

// returnAfterStop connects the shop that has missed the bad file, and the one that has missed both.
func (f *managedFleet) returnAfterStop() {
	f.shops[3].connect(f.t)
	f.shops[4].connect(f.t)
	f.await(`stopped +0 done, 1 failed, 4 on another version\n1-.* done +5 done`, "edge", "rollouts")
	for i, s := range f.shops {
		f.await(`daily_budget: `+goodBudget, "config", "show", "--edge", s.id)
		log := f.cores[0].run(atCore("edge", "logs", s.id, "--lines", "0")...)
		if strings.Contains(log, "payroll") != (i == 0) {
			f.t.Errorf("the bad file must show in the log of shop-1 alone; %s has:\n%s", s.id, log)
		}
	}
}

// checkMessages reads the topic's only queue up to a last message, which a duplicate would displace.
func (f *managedFleet) checkMessages() {
	want := []string{oversized, "last"}
	for _, s := range f.shops {
		s.stopTraffic()
		s.await("", "status", "-c", "edge.yaml", "--until-drained")
		want = append(want, s.acknowledged...)
	}
	post(f.t, f.shops[0].Edge, "last")
	ctx, cancel := context.WithTimeout(f.t.Context(), harness.Patience)
	defer cancel()
	out, err := f.cores[0].try(ctx, atCore("consume", "up", "--group", "audit", "--from", "first", "--count", strconv.Itoa(len(want)))...)
	if err != nil {
		f.t.Errorf("cannot read %d messages: %.300v", len(want), err)
	}
	copies := map[string]int{}
	for body := range strings.FieldsSeq(out) {
		copies[body]++
	}
	for _, body := range want {
		if copies[body] != 1 {
			f.t.Errorf("the core has %d copies of %.20q", copies[body], body)
		}
	}
}
