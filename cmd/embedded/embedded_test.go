package embedded_test

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/embedded"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// startCore returns the address of a name server that has a broker.
func startCore() (address string, stop func()) {
	data, err := os.MkdirTemp("", "sluice-")
	check(err)
	names, err := embedded.Start(embedded.Options{Set: []string{"roles=[namesrv]", "data=" + data, "namesrv.listen=127.0.0.1:0"}})
	check(err)
	address = names.Addr(embedded.NameServer)
	broker, err := embedded.Start(embedded.Options{Set: []string{
		"roles=[broker]", "data=" + data, "broker.listen=127.0.0.1:0", "broker.vip_channel=false", "broker.namesrv=[" + address + "]",
		"broker.store.segment=16MiB", "broker.store.index=false",
	}})
	check(err)
	return address, func() { check(errors.Join(broker.Close(), names.Close(), os.RemoveAll(data))) }
}

// firstOrder returns the body of the first message of the topic "orders".
func firstOrder(nameServer string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := client.Connect(ctx, client.Options{NameServers: []string{nameServer}})
	check(err)
	consumer, err := c.NewPullConsumer(ctx, client.ConsumerOptions{
		Group: "billing", Subscriptions: []client.Subscription{{Topic: "orders"}}, FromWhere: client.FromFirst,
	})
	check(err)
	records, err := consumer.Poll(ctx)
	check(errors.Join(err, c.Close()))
	return string(records[0].Body)
}

func TestStartNamesAnInvalidKey(t *testing.T) {
	_, err := embedded.Start(embedded.Options{Set: []string{"roles=[namesrv]", "data=" + t.TempDir(), "namesrv.listen=127.0.0.1:0", "log.levle=info"}})
	if err == nil || !strings.Contains(err.Error(), "log.levle") {
		t.Errorf("got %v", err)
	}
}

func TestCloseReleasesTheDataDirectory(t *testing.T) {
	fixture.Slow(t)
	core, stopCore := startCore()
	defer stopCore()
	o := embedded.Options{Set: []string{
		"roles=[sidecar]", "data=" + t.TempDir(), "sidecar.store.segment=16MiB", "sidecar.store.index=false",
		"sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0",
		"sidecar.upstreams.core={kind: rocketmq, namesrv: [" + core + "]}", "sidecar.routes=[{topics: ['*'], upstream: core}]",
	}}
	for range 2 {
		n, err := embedded.Start(o)
		if err != nil {
			t.Fatal(err)
		}
		if second, err := embedded.Start(o); err == nil {
			t.Errorf("two nodes share a store; Close: %v", second.Close())
		}
		if err := errors.Join(n.Close(), n.Wait(t.Context()), n.Close()); err != nil {
			t.Error(err)
		}
	}
}
