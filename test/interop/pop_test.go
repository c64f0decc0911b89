//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/test/harness"
)

func TestPopsAtApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	pops(t, startApache(t))
}

func TestPopsAtSluice(t *testing.T) {
	t.Parallel()
	pops(t, startSluiceCluster(t))
}

// An operator switches a group to popping. Apache's push consumer then pops, and what it
// fails with comes again. (It has no pops in order: such consumers always pull.)
func pops(t *testing.T, c *cluster) {
	t.Helper()
	const topic, group, count = "Popped", "poppers", 30
	sent := java540.produce(t, "--namesrv", c.namesrv, "--topic", topic, "--count", fmt.Sprint(count))
	letPop(t, c, topic, group)
	p := java540.start(t, "pop", "--namesrv", c.namesrv, "--topic", topic, "--group", group, "--expect", fmt.Sprint(count))
	if err := p.wait(3 * time.Minute); err != nil {
		t.Fatalf("%v\n%s", err, tail(p))
	}
	tries := map[string][]string{}
	for _, line := range p.lines() {
		if key, before, ok := strings.Cut(line, "\t"); ok {
			tries[key] = append(tries[key], before)
		}
	}
	for n, s := range sent {
		want := "0"
		if n%3 == 0 {
			want = "0 1"
		}
		if got := strings.Join(tries[fmt.Sprint(n)], " "); got != want {
			t.Errorf("message %d (%+v) came with %q tries before, want %q", n, s, got, want)
		}
	}
}

// letPop asks the broker to have a group pop a topic.
func letPop(t *testing.T, c *cluster, topic, group string) {
	t.Helper()
	body, err := protocol.Marshal(protocol.MessageRequestMode{ConsumerGroup: group, Mode: protocol.ModePop, Topic: topic})
	if err != nil {
		t.Fatal(err)
	}
	err = harness.Connected(t.Context(), func(client *remoting.Client) error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		answer, err := client.Call(ctx, c.namesrv, protocol.NewRequest(protocol.GetRouteInfoByTopic,
			&protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true}, nil))
		if err != nil {
			return err
		}
		var route protocol.TopicRouteData
		if err := errors.Join(answer.Err(), protocol.Unmarshal(answer.Body, &route)); err != nil {
			return err
		}
		answer, err = client.Call(ctx, route.BrokerDatas[0].BrokerAddrs[0], protocol.NewRequest(protocol.SetMessageRequestMode, nil, body))
		if err != nil {
			return err
		}
		return answer.Err()
	})
	if err != nil {
		t.Fatal(err)
	}
}
