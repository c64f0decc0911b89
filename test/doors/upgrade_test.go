//go:build system

package doors

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

// socketUnit binds addresses, and returns what starts a sidecar behind them as systemd does.
func socketUnit(t *testing.T, config string, addresses ...string) (start func() *harness.Child) {
	var files []*os.File
	for _, address := range addresses {
		l, err := new(sockets.Set).Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		f, err := l.(interface{ File() (*os.File, error) }).File()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close(); f.Close() })
		files = append(files, f)
	}
	return func() *harness.Child {
		script := fmt.Sprintf(`LISTEN_PID=$$ LISTEN_FDS=%d exec "$0" run -c "$1"`, len(files))
		cmd := exec.Command("sh", "-c", script, harness.Binary(), config)
		cmd.ExtraFiles = files
		return harness.Spawn(t, "sidecar", cmd)
	}
}

func poster(address string) func() error {
	c := &http.Client{Timeout: harness.Patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return sockets.Dial(ctx, address) },
	}}
	return func() error {
		resp, err := c.Post("http://sidecar/v1/topics/readings/messages", "", strings.NewReader("x"))
		if err != nil {
			return err
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		return nil
	}
}

func producer(t *testing.T, address string) func() error {
	c, err := client.New(client.Options{NameServers: []string{address}, CallTimeout: harness.Patience, StopTimeout: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(t.Context()) })
	t.Cleanup(running.Wait)
	p, err := client.NewProducer(c, client.ProducerOptions{Group: "test", Timeout: harness.Patience})
	if err != nil {
		t.Fatal(err)
	}
	return func() error {
		_, err := p.Send(t.Context(), &message.Message{Topic: "readings", Body: []byte("x")})
		return err
	}
}

func TestProducersSeeNoRefusalDuringAnUpgrade(t *testing.T) {
	h := newHost(t)
	t.Setenv("SLUICE_SIDECAR_FLUSH", "async") // a busy disk could outlast the grace of a stop
	start := socketUnit(t, h.Config, h.RocketMQ, "unix:"+h.rocketSocket, h.HTTP, "unix:"+h.httpSocket)
	senders := []func() error{poster(h.HTTP), poster("unix:" + h.httpSocket), producer(t, h.RocketMQ), producer(t, "unix:"+h.rocketSocket)}
	sent := make([]atomic.Int64, len(senders))
	var sending sync.WaitGroup
	var done atomic.Bool
	defer func() { done.Store(true); sending.Wait() }()
	for i, send := range senders {
		sending.Go(func() {
			for ; !done.Load(); sent[i].Add(1) {
				if err := send(); err != nil {
					t.Errorf("sender %d: %v", i, err)
					return
				}
			}
		})
	}
	for life := range 3 {
		child := start()
		for i := range sent {
			goal := sent[i].Load() + 5
			child.Ready(func(context.Context) error {
				if sent[i].Load() < goal && !t.Failed() {
					return fmt.Errorf("sender %d does not go on", i)
				}
				return nil
			})
		}
		if life < 2 {
			child.Stop()
		}
	}
}
