package embedded_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/embedded"
)

// A program with its own sidecar sends at the speed of its disk, also while the core is unreachable.
func Example() {
	core, stopCore := startCore() // the name server of your cluster
	defer stopCore()
	data, err := os.MkdirTemp("", "sluice-") // in production, a directory that outlasts the program
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(data) }()

	sidecar, err := embedded.Start(embedded.Options{Log: os.Stderr, Set: []string{ // or File: "sluice.yaml"
		"roles=[sidecar]",
		"data=" + data,
		"log.level=error",
		"sidecar.inputs.rocketmq.listen=127.0.0.1:0",
		"sidecar.inputs.http.listen=127.0.0.1:0",
		"sidecar.upstreams.core={kind: rocketmq, namesrv: [" + core + "]}",
		"sidecar.routes=[{topics: ['*'], upstream: core}]",
		"sidecar.drain_on_stop=1m",
	}})
	if err != nil {
		log.Fatal(err)
	}

	ctx := context.Background()
	c, err := client.Connect(ctx, client.Options{NameServers: []string{sidecar.Addr(embedded.Sidecar)}})
	if err != nil {
		log.Fatal(err)
	}
	p, err := c.NewProducer(client.ProducerOptions{Group: "shop"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := p.Send(ctx, client.NewMessage("orders", []byte("2 apples"))); err != nil {
		log.Fatal(err)
	}

	// A service calls sidecar.Wait with the context of signal.NotifyContext here.
	if err := c.Close(); err != nil {
		log.Fatal(err)
	}
	if err := sidecar.Close(); err != nil {
		log.Fatal(err)
	}
	fmt.Println("at the core:", firstOrder(core))
	// Output:
	// at the core: 2 apples
}
