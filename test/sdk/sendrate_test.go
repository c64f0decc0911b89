package sdk_test

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/test/harness"
)

// BenchmarkNumberedSends compares the default producer with one that has no retries, and so does not number its
// messages. They take turns at one sidecar on loopback, so both meet the same load. The CPU time includes the sidecar's.
func BenchmarkNumberedSends(b *testing.B) {
	m := client.NewMessage("orders", make([]byte, 1024))
	b.Run("Send", func(b *testing.B) {
		compareProducers(b, 200, 1, func(p *client.Producer) error { _, err := p.Send(b.Context(), m); return err })
	})
	b.Run("Send from 64 goroutines", func(b *testing.B) {
		compareProducers(b, 1, 64*50, func(p *client.Producer) error {
			var senders errgroup.Group
			for range 64 {
				senders.Go(func() (err error) {
					for i := 0; i < 50 && err == nil; i++ {
						_, err = p.Send(b.Context(), m)
					}
					return err
				})
			}
			return senders.Wait()
		})
	})
	b.Run("SendAsync", func(b *testing.B) {
		compareProducers(b, 4000, 1, func(p *client.Producer) error { return p.SendAsync(b.Context(), m, nil) })
	})
}

// compareProducers calls send a number of times in each turn. Each call sends perCall messages.
func compareProducers(b *testing.B, calls, perCall int, send func(*client.Producer) error) {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	addr := harness.FreeAddrTB(b)
	nodetest.Start(b, nil, b.TempDir(), "roles=[sidecar]", "sidecar.inputs.rocketmq.listen="+addr, "sidecar.store.segment=64MiB", "sidecar.max_message=4MiB")
	c, err := client.Connect(b.Context(), client.Options{NameServers: []string{addr}})
	check(err)
	defer func() { _ = c.Close() }()
	numbered, err1 := c.NewProducer(client.ProducerOptions{Group: "numbered", Timeout: time.Minute})
	plain, err2 := c.NewProducer(client.ProducerOptions{Group: "plain", Timeout: time.Minute, Retries: -1})
	check(errors.Join(err1, err2))
	var wall, cpu [2]time.Duration
	for turn := 0; b.Loop(); turn++ {
		for j := range 2 {
			i := (turn + j) % 2
			p, began, used := [2]*client.Producer{numbered, plain}[i], time.Now(), cpuTime()
			for range calls {
				check(send(p))
			}
			check(p.Flush(b.Context()))
			wall[i], cpu[i] = wall[i]+time.Since(began), cpu[i]+cpuTime()-used
		}
	}
	for i, name := range []string{"numbered", "plain"} {
		b.ReportMetric(float64(b.N*calls*perCall)/wall[i].Seconds(), name+"-msg/s")
		b.ReportMetric(float64(cpu[i])/float64(b.N*calls*perCall), name+"-cpu-ns/msg")
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // these arguments cannot fail
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
