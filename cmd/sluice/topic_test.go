package main

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

// A testServer is a node under test, with the flags that reach it.
type testServer struct {
	t          *testing.T
	addr, data string
	flags      []string
}

// startSidecar starts a sidecar whose upstream is down.
func startSidecar(t *testing.T, settings ...string) *testServer {
	data := t.TempDir()
	addr := nodetest.Start(t, nil, data, append([]string{
		"roles=sidecar", "sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0",
		"sidecar.upstreams={core: {kind: nats, stream: S, " + unreachable(t) + "}}",
	}, settings...)...).Addr(node.SidecarRocketMQ)
	return &testServer{t, addr, data, []string{"-n", addr, "--timeout", "1m"}}
}

func (s *testServer) run(args ...string) result { return call(s.t, nil, append(args, s.flags...)...) }

func (s *testServer) line(line string) result { return s.run(strings.Fields(line)...) }

// awaitOutput repeats a command until its output has a text.
func awaitOutput(t *testing.T, run func(line string) result, line, text string) {
	t.Helper()
	if err := harness.Eventually(func(context.Context) error {
		if r := run(line); !strings.Contains(words(r.out), text) {
			return fmt.Errorf("sluice %s: no %q in\n%s%s", line, text, r.out, r.err)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

func TestTopicChangesKeepWhatIsNotNamed(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	addr := nodetest.Start(t, nil, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0", "broker.namesrv=[]").Addr(node.Broker)
	s := &testServer{t: t, flags: []string{"-n", addr, "--broker", addr}}
	c, err := client.New(client.Options{NameServers: []string{addr}, CallTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- c.Run(ctx) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	_, err = c.CallOK(ctx, addr, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
		Topic: "t", DefaultTopic: client.DefaultTopic, ReadQueueNums: 16, WriteQueueNums: 12, Perm: 7, TopicFilterType: "MULTI_TAG",
		TopicSysFlag: protocol.Some[int32](1), Order: true, Attributes: "+message.type=FIFO",
	}, nil))
	if err != nil {
		t.Fatal(err)
	}
	want := protocol.TopicConfig{TopicName: "t", TopicFilterType: "MULTI_TAG", TopicSysFlag: 1, Order: true, Attributes: map[string]string{"message.type": "FIFO"}}
	for _, tt := range []struct {
		line              string
		code              int
		has               string
		read, write, perm int32
	}{
		{"create t", exitOK, "16 read and 12 write queues, rw", 16, 12, 7},
		{"create t --perm r", exitOK, "queues, r", 16, 12, 5},
		{"update t --queues 20 --json", exitOK, `"read_queues": 20`, 20, 20, 5},
		{"update t --read-queues 4", exitFailure, "would miss new messages", 20, 20, 5},
		{"update t --write-queues 21", exitFailure, "would miss new messages", 20, 20, 5},
		{"update t --queues 2 --perm rw", exitOK, "2 queues, rw", 2, 2, 7},
		{"update t", exitUsage, "nothing to change", 2, 2, 7},
		{"update t --queues 0", exitUsage, "at least 1", 2, 2, 7},
		{"update missing --perm r", exitFailure, "does not exist", 2, 2, 7},
		{"create missing --perm w", exitOK, "8 queues, w", 2, 2, 7},
	} {
		s.line("topic "+tt.line).want(t, tt.code, tt.has)
		want.ReadQueueNums, want.WriteQueueNums, want.Perm = tt.read, tt.write, tt.perm
		if got, _, err := (brokerTopic{c, addr, "t"}).config(ctx); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: %+v, %v", tt.line, got, err)
		}
	}
}

func TestFewerQueuesDoNotHideUnreadMessages(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	r := startAll(t, t.TempDir())
	s := &testServer{t: t, flags: []string{"-n", r.namesrv}}
	for _, topic := range []string{"t", "forced"} {
		s.line("topic create --queues 2 "+topic).want(t, exitOK, "2 queues")
		r.awaitRoute(topic)
		var out strings.Builder
		apart := io.MultiReader(strings.NewReader("a\n"), strings.NewReader("b\n")) // so each queue gets one line
		if execute(t.Context(), []string{"send", topic, "-n", r.namesrv, "--timeout", "1m"}, streams{apart, &out, &out, nil}) != exitOK {
			t.Fatal(&out)
		}
	}
	s.line("topic update t --queues 1").want(t, exitFailure, "would hide 1 message", "nothing was changed")
	s.line("topic create t --queues 1").want(t, exitFailure, "would hide 1 message")
	s.line("topic update forced --queues 1 --force").want(t, exitOK, "1 queues", "would hide 1 message")
	s.line("topic delete nope").want(t, exitFailure, `topic "nope" does not exist`)
	call(t, nil, "group", "list", "-n", r.broker, "--timeout", "1m").want(t, exitFailure, "not a name server")
	s.line("topic update t --write-queues 1").want(t, exitOK, "2 read and 1 write")
	s.line("consume t -g billing --from first --count 2").want(t, exitOK, "a", "b")
	s.line("topic update t --read-queues 1").want(t, exitOK, "1 queues")
	s.line("bench pull t --timeout 1m").want(t, exitOK, "measuring the broker at "+r.broker)
}

func TestTopicDeleteAtASidecar(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t)
	s.line("send t x").want(t, exitOK, "SEND_OK")
	s.line("topic describe t --json").want(t, exitOK, `"messages": 1`)
	s.line("topic delete t").want(t, exitUsage, "1 message would be lost", "--yes")
	s.line("topic delete t --json --yes").want(t, exitOK, `"address": "`+s.addr)
	if r := s.line("topic list --json"); r.out != "[]\n" {
		t.Errorf("%+v", r)
	}
}

func TestCompletion(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t)
	s.line("send orders x").want(t, exitOK, "SEND_OK")
	s.line("topic create %RETRY%billing").want(t, exitOK, "queues")
	at := " " + strings.Join(s.flags, " ") + " "
	for line, want := range map[string]string{
		"topic describe" + at:            "orders\n:4\n",
		"send" + at + "x":                ":4\n",
		"query" + at + "--topic o":       "orders\n:4\n",
		"consume" + at + "t --group ":    "billing\n:4\n",
		"consume" + at + "t --from ":     "first\nlast\n:4\n",
		"topic update" + at + "--perm r": "rw\nr\n:4\n",
		"spool stat ":                    ":16\n",
		"config check ":                  ":0\n",
	} {
		var out strings.Builder
		if execute(t.Context(), strings.Split("__complete "+line, " "), streams{out: &out, err: io.Discard}); out.String() != want {
			t.Errorf("%s: %q", line, &out)
		}
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		call(t, nil, "completion", shell).want(t, exitOK, "__complete")
	}
}

func TestQuerySaysThatItIsTruncated(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t, "sidecar.store.index=true")
	for range 3 {
		s.line("send orders x --tag paid").want(t, exitOK)
	}
	for count, truncated := range map[string]bool{"2": true, "4": false} {
		if r := s.line("query --topic orders --tag paid --count " + count); strings.Contains(r.err, "truncated") != truncated {
			t.Errorf("--count %s: %+v", count, r)
		}
	}
}
