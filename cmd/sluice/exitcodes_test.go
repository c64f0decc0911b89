package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// writerFunc is an io.Writer that calls itself.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// An exitCodeSite is a sidecar that has forwarded a message of the topic orders to its broker, and a stopped store.
type exitCodeSite struct {
	*running
	names *strings.Replacer
	data  string
}

func newExitCodeSite(t *testing.T) *exitCodeSite {
	t.Helper()
	dir, damaged := t.TempDir(), realStore(t)
	flip(t, damaged, 3000)
	s := &exitCodeSite{data: filepath.Join(dir, "data")}
	s.running = startAll(t, dir, "--set", "sidecar.streams=[{name: shop, topics: [orders]}]")
	fixture.WriteFile(t, filepath.Join(dir, "password"), "sesame-sesame")
	s.names = strings.NewReplacer("STORE", realStore(t), "DAMAGED", damaged, "TMP", dir, "DOWN", harness.FreeAddr(t), "BROKER", s.broker)
	post(t, "http://"+s.http_+"/v1/topics/orders/messages", "one")
	s.awaitRoute("orders")
	s.run(t.Context(), nil, "consume orders -g billing --from first --count 1").want(t, exitOK)
	s.run(t.Context(), nil, "user create shop --password-file TMP/password").want(t, exitOK)
	return s
}

// run runs a command line against the site's process. out may be nil.
func (s *exitCodeSite) run(ctx context.Context, out io.Writer, line string) result {
	args := strings.Fields(s.names.Replace(line))
	if cmd, _, err := newRoot(streams{}).Find(args); err == nil {
		takes := func(name string) bool { return cmd.Flag(name) != nil && !cmd.Flag(name).Hidden } // hidden ones need --edge
		if takes("data") && !strings.Contains(line, " -n ") && !strings.Contains(line, "--rate") {
			args = append(args, "--data", s.data)
		}
		if takes("namesrv") {
			args = append(args, "--timeout", "1m")
		}
	}
	var text, errs bytes.Buffer
	if out == nil {
		out = &text
	}
	code := execute(ctx, args, streams{strings.NewReader(""), out, &errs, nil})
	return result{code, text.String(), errs.String()}
}

// undoneCommands have a name that does not exist, or cannot be done completely. The error must contain the text.
var undoneCommands = map[string]string{
	"help nosuch": "nosuch", "help topic nosuch": "nosuch", "status dismiss nosuch": "nosuch",
	"dlq list --upstream nosuch": "nosuch", "dlq list --topic nosuch": "nosuch", "dlq list --topic nosuch* --json": "nosuch", "dlq list --topic [": "[",
	"dlq drop --upstream nosuch": "nosuch", "dlq drop --topic nosuch": "nosuch", "dlq drop --key nosuch": "matches", "dlq drop --reason nosuch": "matches",
	"dlq drop 99": "99", "dlq show 99": "99", "dlq replay 99": "99", "dlq replay --upstream nosuch": "nosuch",
	"gaps --stream nosuch": "default, shop", "gaps --stream orders --json": "orders",
	"upstream drain nosuch": "nosuch", "upstream profile nosuch default": "nosuch", "upstream profile core nosuch": "nosuch",
	"upstream transfer nosuch core": "nosuch", "upstream discard nosuch --yes": "nosuch", "upstream dismiss nosuch": "nosuch",
	"upstream skip nosuch": "nosuch", "upstream skip core": "nothing was skipped", "upstream skip core --offset 1": "needs --topic",
	"upstream skip core --queue -1": "negative", "upstream skip core --topic=": "empty", "upstream skip core --generation 1": "needs --offset",
	"upstream replay nosuch --since 1h": "nosuch", "upstream replay core --since 1h --topic nosuch": "nosuch",
	"reconcile --upstream nosuch": "no route", "reconcile --topic nosuch": "no route", "simulate --rate nosuch=1/s:1B": "nosuch",
	"route nosuch": "nosuch", "topic describe nosuch": "nosuch", "topic update nosuch --perm r": "nosuch", "topic delete nosuch": "nosuch",
	"topic delete orders --cluster nosuch": "nosuch", "topic create t --cluster nosuch": "nosuch", "topic create t --broker DOWN": "is not running",
	"query --topic nosuch --key k": "nosuch", "query --topic orders --key nosuch": "nosuch", "cluster list --cluster nosuch": "nosuch",
	"group list --broker nosuch": "nosuch", "group describe nosuch": "nosuch", "group lag nosuch": "nosuch", "group delete nosuch": "nosuch",
	"group update nosuch --ordered": "nosuch",
	"group create billing":          "exists", "group reset nosuch --to first": "nosuch", "group reset billing --to first --topic nosuch": "nosuch",
	"group reset billing --to first --topic orders --queue 99": "99", "group dlq list nosuch": "nosuch", "group dlq redeliver nosuch": "nosuch",
	"group dlq redeliver billing --id nosuch": "nosuch", "edge list nosuch": "nosuch", "edge list nosuch* --json": "nosuch", "edge forget nosuch": "nosuch",
	"edge revoke nosuch":                            "nosuch",
	"user create shop --password-file TMP/password": "exists", "user update nosuch --super": "nosuch", "user delete nosuch": "nosuch",
	"user list --server BROKER --server DOWN": "is not running", "acl list nosuch": "nosuch", "acl grant nosuch Topic:t --actions pub": "nosuch",
	"acl revoke nosuch --all": "nosuch", "acl revoke shop Topic:nosuch": "nosuch", "send orders x -n DOWN": "is not running",
	"replica status": "replicates no", "replica promote": "replicates no", "replica resync --yes": "replicates no",
	"controller init": "no controller", "controller status": "no controller", "controller replace nosuch": "no controller",
	"config check TMP/nosuch": "nosuch", "config diff TMP/nosuch": "nosuch", "config show -c TMP/nosuch": "nosuch",
	"spool dump STORE --topic nosuch": "nosuch", "spool dump STORE --queue orders/9": "orders/9", "spool dump DAMAGED": "damaged",
	"spool get STORE --key nosuch/k1": "no such", "spool get DAMAGED --key orders/all": "damaged", "spool verify DAMAGED": "damage",
	"spool export STORE TMP/nosuch --topic ordres": "ordres", "spool export STORE TMP/nosuch --queue orders/9": "orders/9",
	"spool export STORE TMP/nosuch --from-cursor coer": "coer", "spool import TMP/nosuch STORE": "nosuch",
	"spool forget STORE coer": "coer", "spool forget TMP/nosuch core": "nosuch", "spool stat TMP/nosuch": "nosuch", "spool repair TMP/nosuch --apply": "nosuch",
}

// doneCommands succeed, many with an empty result, and all of them print something.
var doneCommands = []string{
	"--help", "--version", "version", "help", "help topic list", "topic", "completion bash", "config default", "config show", "config diff", "reload",
	"config check TMP/sluice.yaml", "status", "status dismiss", "dlq list", "dlq list --upstream core --topic ord*", "dlq drop --upstream core",
	"dlq replay --all", "gaps --stream shop", "gaps --stream default --json", "upstream list", "upstream drain core", "upstream dismiss core",
	"upstream profile core default", "simulate --rate default=1/s:1B", "route orders", "topic list", "topic describe orders", "topic create t",
	"send orders x", "cluster list", "group list", "group lag billing", "group dlq list billing", "edge list", "user list", "acl list shop",
	"spool stat STORE", "spool verify STORE", "spool dump STORE --topic orders", "spool repair STORE",
}

func TestExitCodeSaysWhetherTheCommandWasDone(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := newExitCodeSite(t)
	for line, text := range undoneCommands {
		if got := s.run(t.Context(), nil, line); got.code == exitOK || !strings.Contains(got.err, text) {
			t.Errorf("%s: %+v, want a failure with %q", line, got, text)
		}
	}
	if _, err := os.Stat(s.names.Replace("TMP/nosuch")); err == nil {
		t.Error("a failed command has created a file")
	}
	diskFull := writerFunc(func([]byte) (int, error) { return 0, syscall.ENOSPC })
	for _, line := range doneCommands {
		if got := s.run(t.Context(), nil, line); got.code != exitOK {
			t.Errorf("%s: %+v", line, got)
		}
		if got := s.run(t.Context(), diskFull, line); got.code == exitOK || !strings.Contains(got.err, syscall.ENOSPC.Error()) {
			t.Errorf("%s, without space for its output: %+v", line, got)
		}
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	for _, line := range []string{
		"consume nosuch -g g", "consume orders -g g --count 1", "send orders x", "status", "reload", "upstream drain core", "reconcile",
		"topic list", "group list", "spool dump STORE", "spool verify STORE", "spool export STORE TMP/export",
	} {
		if got := s.run(interrupted, nil, line); got.code == exitOK {
			t.Errorf("%s, interrupted: %+v", line, got)
		}
	}
}

func TestInterruptedConsumeFailsOnlyBeforeItsCount(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := newExitCodeSite(t)
	for flags, code := range map[string]int{"-g a": exitOK, "-g b --count 1": exitOK, "-g c --count 2": exitFailure} {
		ctx, interrupt := context.WithCancel(t.Context())
		s.run(ctx, writerFunc(func(p []byte) (int, error) { interrupt(); return len(p), nil }), "consume orders --from first "+flags).want(t, code)
	}
	stopBroker := writerFunc(func(p []byte) (int, error) { s.stop(); return len(p), nil })
	s.run(t.Context(), stopBroker, "consume orders --from first -g d --count 1").want(t, exitFailure, "cannot commit")
}

func TestChangesFailForABrokerNameWithoutMaster(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	nodetest.Start(t, nil, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0", "broker.namesrv=["+c.namesrv+"]", "broker.name=broker-b", "broker.id=1")
	c.await("cluster list", "broker-b")
	for _, line := range []string{"topic create t", "topic update orders --perm r", "edge list", "group create g", "topic delete orders --yes"} {
		c.expect(line, exitFailure, "broker-b: no master")
	}
}

func TestEveryPositionFlagTakesEveryForm(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s, past := newExitCodeSite(t), time.Now().Add(-2*time.Hour)
	s.run(t.Context(), nil, "send orders keyed --key k").want(t, exitOK)
	commands := map[string]string{
		"consume --from": "orders --count 1 -g GROUP", "group reset --to": "billing --dry-run", "query --since": "--topic orders --key k",
		"upstream replay --since": "core", "spool export --since": "STORE TMP/GROUP", "spool dump --from": "STORE", "spool dump --to": "STORE",
		"spool dump --since": "STORE", "spool dump --until": "STORE", "audit --since": "",
		"upstream replay --until": "core --since first", "reconcile --since": "--until 1h", "reconcile --until": "",
	}
	eachCommand(newRoot(streams{}), func(cmd *cobra.Command) {
		for _, name := range []string{"from", "to", "since", "until"} {
			path := strings.TrimPrefix(cmd.CommandPath(), "sluice ")
			if cmd.Flags().Lookup(name) == nil || path == "acl grant" {
				continue
			}
			rest, listed := commands[path+" --"+name]
			if !listed {
				t.Errorf("%s --%s is not tested", path, name)
			}
			for i, form := range []string{"first", "2h", "-2h", past.UTC().Format(time.RFC3339), past.Format("2006-01-02T15:04"), past.Format(time.DateOnly)} {
				line := fmt.Sprintf("%s --%s %s %s", path, name, form, strings.ReplaceAll(rest, "GROUP", fmt.Sprint("new", i)))
				if got := s.run(t.Context(), nil, line); got.code != exitOK || (got.out == "") != (path == "spool dump" && (name == "to" || name == "until")) {
					t.Errorf("%s: %.300v", line, got)
				}
			}
		}
	})
	for line, code := range map[string]int{
		"query --topic orders --key k --since 0": exitOK, "query --topic orders --key k --since 0s": exitOK, "query --topic orders --key k --since last": exitFailure,
		"consume orders -g g --from 0": exitUsage, "consume orders -g g --from 15": exitUsage, "group reset billing --to 2999-01-01": exitUsage,
		"upstream replay core --since 0s": exitUsage, "upstream replay core --since last": exitUsage, "upstream replay core": exitUsage,
		"upstream replay core --since 1h --until 2h": exitUsage, "reconcile --since 1h --until 2h": exitUsage,
	} {
		if got := s.run(t.Context(), nil, line); got.code != code {
			t.Errorf("%s: %+v, want exit code %d", line, got, code)
		}
	}
}
