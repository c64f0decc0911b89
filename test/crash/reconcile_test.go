//go:build system

package crash

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/test/harness"
)

func TestReconcileFindsAllAfterAnUpstreamLostItsDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := harness.NewServer(t, dir, "max_message: 16KiB, store: {segment: 1MiB, index: false}")
	s.Start()
	e := newEdge(t, s.Namesrv, "sync", "1GiB")
	e.Start()
	reconciles := func(code int, says string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), harness.Binary(), "reconcile", "-c", e.Config)
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), says) {
			t.Fatalf("want code %d and %q, have %v:\n%s", code, says, err, out)
		}
	}
	forward := func(bodies ...string) {
		t.Helper()
		sendToFirstQueue(t, e.RocketMQ, "orders", bodies)
		e.Drained()
		s.Routed("orders")
	}
	reconciles(3, "holds no message")
	forward("a", "b", strings.Repeat("poison", 4000))
	reconciles(0, "2 equal, 1 parked")
	s.Child.Kill()
	reconciles(3, "2 unasked")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	s.Start()
	forward("c")
	reconciles(0, "3 equal, 1 parked") // the lost messages were sent again
	if status, err := e.Get(t.Context(), "/v1/status"); err != nil || !strings.Contains(string(status), "upstream-lost") {
		t.Errorf("status %s: %v", status, err)
	}
	e.Child.Stop()
	s.Child.Stop()
}

func sendToFirstQueue(t *testing.T, addr, topic string, bodies []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	c := remoting.NewClient(remoting.ClientOptions{})
	running.Go(func() { _ = c.Run(ctx) })
	h := &protocol.SendMessageRequestV2{ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte("TBW102")}
	for _, body := range bodies {
		answer, err := c.Call(ctx, addr, protocol.NewRequest(protocol.SendMessageV2, h, []byte(body)))
		if err != nil || answer.Err() != nil {
			t.Fatalf("send: %v, %+v", err, answer)
		}
	}
}
