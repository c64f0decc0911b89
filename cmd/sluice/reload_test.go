package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// An outpost is a sidecar that reloads when it is asked to, and a NATS server for it that wants
// TLS and a token.
type outpost struct {
	t                    *testing.T
	file, data, door, ca string
	hub                  *server.Server
	stop                 func()
}

// unreachable returns the URL of a reserved port on which nothing listens.
func unreachable(t *testing.T) string { return "url: 'nats://" + harness.FreeAddr(t) + "'" }

func newOutpost(t *testing.T) *outpost {
	cert, key := fixture.Certificate(t)
	o := &outpost{t: t, file: filepath.Join(t.TempDir(), "sluice.yaml"), data: t.TempDir(), door: harness.FreeAddr(t), ca: cert}
	pair, err := tls.LoadX509KeyPair(cert, key)
	o.must(err)
	o.hub, err = server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoSigs: true, NoLog: true,
		Authorization: "sesame", AuthTimeout: 60, TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}}, TLSTimeout: 60,
	})
	o.must(err)
	o.hub.Start()
	t.Cleanup(func() { o.hub.Shutdown(); o.hub.WaitForShutdown() })
	if !o.hub.ReadyForConnections(time.Minute) {
		t.Fatal("NATS does not start")
	}
	return o
}

func (o *outpost) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *outpost) toHub(token, ca string) string {
	return fmt.Sprintf("url: 'nats://%s', token: '%s', tls: {enabled: true, ca: '%s'}", o.hub.Addr(), token, ca)
}

func (o *outpost) configure(upstream, way, more string) {
	o.must(os.WriteFile(o.file, fmt.Appendf(nil, `
roles: [sidecar]
data: %s
reload: {watch: false, window: 0s}
sidecar:
  store: {segment: 1MiB, max_bytes: 32MiB, index: false}
  max_message: 64KiB
  inputs: {rocketmq: {listen: ""}, http: {listen: %q}}
  upstreams: {%s: {kind: nats, stream: EDGE, create_stream: true, backoff: {min: 10ms, max: 100ms}, %s}}
  routes: [{topics: ["*"], upstream: %[3]s}]
  %[5]s
`, o.data, o.door, upstream, way, more), 0o600))
}

func (o *outpost) start() {
	o.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	logs, ended := new(fixture.Log), make(chan int)
	go func() { ended <- execute(ctx, []string{"run", "-c", o.file}, streams{nil, logs, logs, nil}) }()
	o.stop = sync.OnceFunc(func() {
		cancel()
		if code := <-ended; code != exitOK || o.t.Failed() || strings.Contains(logs.String(), "sesame") {
			o.t.Errorf("exit %d:\n%s", code, logs)
		}
	})
	o.t.Cleanup(o.stop)
	o.await("config diff", exitOK, "no changes")
}

func (o *outpost) send(n int) {
	for range n {
		post(o.t, "http://"+o.door+"/v1/topics/demo/messages", "hello")
	}
}

func (o *outpost) ask(command string, code int, texts ...string) error {
	got := call(o.t, nil, append(strings.Fields(command), "-c", o.file)...)
	for _, text := range texts {
		if said := got.out + got.err; got.code != code || !strings.Contains(said, text) || strings.Contains(said, "sesame") {
			return fmt.Errorf("%s: want exit %d and %q, have %d:\n%s", command, code, text, got.code, said)
		}
	}
	return nil
}

func (o *outpost) await(command string, code int, texts ...string) {
	o.t.Helper()
	o.must(harness.Eventually(func(context.Context) error { return o.ask(command, code, texts...) }))
}

func (o *outpost) arrived(n uint64) {
	o.t.Helper()
	o.must(harness.Eventually(func(context.Context) error {
		info, err := o.hub.Jsz(nil)
		if err == nil && info.Messages != n {
			err = fmt.Errorf("%d of %d messages have arrived", info.Messages, n)
		}
		return err
	}))
}

func TestAddressAndCredentialsChangeUnderABacklog(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	o := newOutpost(t)
	o.configure("core", unreachable(t), "")
	o.start()
	o.send(3)
	o.configure("core", o.toHub("sesame", o.ca), "")
	o.await("config diff", exitOK, `~ sidecar.upstreams.core.token: "" -> ********`, "data: upstream core: 3 messages are kept")
	o.must(o.ask("reload", exitOK, "in force"))
	o.arrived(3)
}

func TestFilesWithTokenAndAuthorityAreReloaded(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	o := newOutpost(t)
	ca, _ := fixture.Certificate(t)
	token := filepath.Join(t.TempDir(), "token")
	o.must(os.WriteFile(token, []byte("wrong"), 0o600))
	o.configure("core", o.toHub("${file:"+token+"}", ca), "")
	o.start()
	o.send(3)
	o.must(os.WriteFile(token, []byte("sesame\n"), 0o600))
	o.await("config diff", exitOK, "no changes")
	o.must(os.Rename(o.ca, ca))
	o.arrived(3)
}

func TestReloadExitsWithTheTruth(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	o := newOutpost(t)
	o.configure("core", o.toHub("sesame", o.ca), "")
	o.must(o.ask("reload", exitFailure, "no running process"))
	o.start()
	for more, why := range map[string]string{"flsh: sync": "unknown key", "flush: async": "restart to apply"} {
		o.configure("core", unreachable(t), more)
		o.must(o.ask("config diff "+o.file, exitUsage, why))
		o.must(o.ask("reload", exitUsage, why))
	}
	o.configure("core", o.toHub("sesame", "/none"), "streams: [{name: logs, topics: [logs]}]")
	o.must(o.ask("reload", exitUsage, "load the CA"))
	// A delivery proves that the upstream works before the reload that breaks it.
	o.send(1)
	o.must(o.ask("upstream drain core", exitOK, "drained"))
	o.configure("core", o.toHub("wrong", o.ca), "")
	o.must(o.ask("reload --window 1ms", exitFailure, "rolled back", "upstream core worked before"))
	o.send(2)
	o.arrived(3)
	o.configure("core", o.toHub("sesame", o.ca), "")
	o.must(o.ask("reload", exitOK, "in force already"))
}

func TestRemovingWhatHoldsMessagesNeedsAnOrder(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	o := newOutpost(t)
	o.configure("old", unreachable(t), "streams: [{name: demos, topics: [demo]}]")
	o.start()
	o.send(3)
	o.configure("new", o.toHub("sesame", o.ca), "")
	o.await("config diff", exitUsage, "stream demos: 3 messages", "upstream old: 3 messages lose their route")
	o.must(o.ask("reload", exitUsage, "removed_streams", "sluice upstream drain"))
	o.must(o.ask("upstream transfer old new", exitOK, "3"))
	o.must(o.ask("reload", exitUsage, "removed_streams"))
	o.configure("new", o.toHub("sesame", o.ca), "removed_streams: {drain: [demos]}")
	o.must(o.ask("reload", exitOK, "in force"))
	o.arrived(3)
}

func TestRestartsWithWrongFilesKeepTheBacklog(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	o := newOutpost(t)
	o.configure("core", unreachable(t), "streams: [{name: demos, topics: [demo]}]")
	o.start()
	o.send(3)
	o.stop()
	o.configure("core", unreachable(t), "flsh: sync")
	o.must(o.ask("run", exitUsage, "unknown key"))
	o.configure("other", unreachable(t), "streams: [{name: tiny, topics: ['*'], max_messages: 1, when_full: drop-oldest}]")
	o.start()
	o.configure("core", o.toHub("sesame", o.ca), "streams: [{name: demos, topics: [demo]}]")
	o.await("config diff", exitUsage, "upstream core: 3 messages get a route")
	o.stop()
	o.start()
	o.arrived(3)
}
