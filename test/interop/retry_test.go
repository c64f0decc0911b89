//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestFailuresAtApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	failures(t, startApache(t).namesrv, java540)
}

func TestFailuresAtSluice(t *testing.T) {
	t.Parallel()
	withJavaAndGo(t, failures)
}

// What a push consumer fails to consume comes again, one try after the other, and becomes a
// dead letter when the group has tried often enough.
func failures(t *testing.T, namesrv string, c client) {
	t.Helper()
	const topic, count = "Broken", 5
	sent := java540.produce(t, "--namesrv", namesrv, "--topic", topic, "--count", fmt.Sprint(count))
	got := c.consume(t, count, "--namesrv", namesrv, "--topic", topic, "--group", "patient", "--timeout", "150", "--fail", "2", "--level", "1")
	tries := map[string][]int{}
	for _, r := range got {
		tries[r.id] = append(tries[r.id], r.retries)
	}
	for _, s := range sent {
		if fmt.Sprint(tries[s.id]) != "[0 1 2]" {
			t.Errorf("message %s came as try %v, want 0, 1 and 2", s.key, tries[s.id])
		}
	}
	c.start(t, "consume", "--namesrv", namesrv, "--topic", topic, "--group", "hasty", "--fail", "99", "--level", "1", "--retries", "1")
	dead := awaitDeadLetters(t, namesrv, "hasty", count)
	for _, s := range sent {
		if !slices.ContainsFunc(dead, func(r received) bool { return r.id == s.id && r.key == s.key && r.retries == 2 }) {
			t.Errorf("message %s is no dead letter: %+v", s.key, dead)
		}
	}
}

// awaitDeadLetters reads what a group gave up, as an operator's consumer does.
func awaitDeadLetters(t *testing.T, namesrv, group string, count int) []received {
	t.Helper()
	topic := "%DLQ%" + group
	if err := eventually(bootTime, func(ctx context.Context) error { return routed(ctx, namesrv, topic) }); err != nil {
		t.Fatal(err)
	}
	return java540.consume(t, count, "--namesrv", namesrv, "--topic", topic, "--group", "undertaker")
}

func TestOrderlyConsumersAtApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	orderly(t, startApache(t).namesrv)
}

func TestOrderlyConsumersAtSluice(t *testing.T) {
	t.Parallel()
	orderly(t, startSluiceCluster(t).namesrv)
}

// Orderly consumers that join and leave never read a queue at once, try a message again where it
// stands, and give it up as a dead letter without holding up the queue for ever.
func orderly(t *testing.T, namesrv string) {
	t.Helper()
	const topic = "Ordered"
	first := java540.produce(t, "--namesrv", namesrv, "--topic", topic, "--count", "40")
	queues := queueIDs(first)
	member := func(name string) *process {
		return java540.start(t, "consume", "--namesrv", namesrv, "--topic", topic, "--group", "ordered", "--instance", name, "--stay", "true",
			"--timeout", "200", "--orderly", "true", "--fail", "1")
	}
	a := member("a")
	awaitAssigned(t, a, queues)
	b := member("b")
	half := awaitSome(t, b, len(queues)/2)
	awaitAssigned(t, a, slices.DeleteFunc(slices.Clone(queues), func(q int) bool { return slices.Contains(half, q) }))
	second := java540.produce(t, "--namesrv", namesrv, "--topic", topic, "--first", "1000", "--count", "40")
	awaitDelivered(t, second, a, b)
	if err := b.stdin.Close(); err != nil {
		t.Fatal(err)
	}
	if err := b.wait(30 * time.Second); err != nil {
		t.Fatalf("b: %v\n%s", err, tail(b))
	}
	third := java540.produce(t, "--namesrv", namesrv, "--topic", topic, "--first", "2000", "--count", "40")
	awaitDelivered(t, third, a)
	for _, p := range []*process{a, b} {
		checkReadInOrder(t, deliveries(t, p.lines()))
	}

	java540.start(t, "consume", "--namesrv", namesrv, "--topic", topic, "--group", "strict", "--orderly", "true", "--fail", "99", "--retries", "2")
	if dead := awaitDeadLetters(t, namesrv, "strict", 120); len(dead) != 120 {
		t.Errorf("%d dead letters, want 120", len(dead))
	}
}

func checkReadInOrder(t *testing.T, got []received) {
	t.Helper()
	last := map[int]int64{}
	for _, r := range got {
		if r.offset < last[r.queue] {
			t.Errorf("queue %d was read at %d after %d", r.queue, r.offset, last[r.queue])
		}
		last[r.queue] = r.offset
	}
}

// The Go client does not tell which queues it has, so its members are known by what they read.
func TestOrderlyGoConsumersJoinAndLeave(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	topic := []string{"--namesrv", startSluiceCluster(t).namesrv, "--topic", "Ordered"}
	send := func(first string) []acked {
		return go213.produce(t, append(topic, "--first", first, "--count", "40")...)
	}
	member := func() *process {
		return go213.start(t, "consume", append(topic, "--stay", "true", "--timeout", "300", "--orderly", "true", "--fail", "1")...)
	}
	first := send("0")
	a := member()
	awaitDelivered(t, first, a)
	b := member()
	if err := b.awaitText(bootTime, "# started"); err != nil {
		t.Fatal(err)
	}
	awaitDelivered(t, send("1000"), a, b)
	if err := errors.Join(a.stdin.Close(), a.wait(bootTime)); err != nil {
		t.Fatal(err)
	}
	awaitDelivered(t, send("2000"), b)
	checkReadInOrder(t, deliveries(t, a.lines()))
	checkReadInOrder(t, deliveries(t, b.lines()))
}

// The Go client asks before its first heartbeat, so Apache's broker does not know it.
func TestRequestReplyAtApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	requestReply(t, startApache(t).namesrv, java540)
}

func TestRequestReplyAtSluice(t *testing.T) {
	t.Parallel()
	requestReply(t, startSluiceCluster(t).namesrv, java540, go213)
}

// Who asks gets its own reply, whoever of the clients answers.
func requestReply(t *testing.T, namesrv string, askers ...client) {
	t.Helper()
	for _, answers := range []client{java540, go213} {
		topic := "Questions-" + answers.name
		java540.produce(t, "--namesrv", namesrv, "--topic", topic) // makes the topic; nobody waits for its reply
		replier := answers.start(t, "reply", "--namesrv", namesrv, "--topic", topic)
		if err := replier.awaitText(bootTime, "replied"); err != nil {
			t.Fatalf("%v\n%s", err, tail(replier))
		}
		for _, asks := range askers {
			p := asks.start(t, "request", "--namesrv", namesrv, "--topic", topic, "--count", "20")
			if err := p.wait(time.Minute); err != nil {
				t.Fatalf("%s asks %s: %v\n%s\nand there:\n%s", asks.name, answers.name, err, tail(p), tail(replier))
			}
			want := make([]string, 20)
			for n := range want {
				want[n] = fmt.Sprintf("re: question %d", n)
			}
			got := slices.DeleteFunc(p.lines(), func(line string) bool { return !strings.HasPrefix(line, "re: ") })
			if !slices.Equal(got, want) {
				t.Errorf("%s asks %s: %q", asks.name, answers.name, got)
			}
		}
	}
}
