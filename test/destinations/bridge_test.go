//go:build interop

package destinations

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// A breakableLink passes on TCP connections until they are cut.
type breakableLink struct {
	down atomic.Bool // new connections are closed

	mu    sync.Mutex
	conns []net.Conn
}

// start serves until the test ends, and returns the link's address.
func (l *breakableLink) start(t *testing.T, server string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	fixture.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		l.cut()
		running.Wait()
	})
	running.Go(func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			if l.down.Load() {
				_ = near.Close()
				continue
			}
			far, err := net.Dial("tcp", server)
			if err != nil {
				_ = near.Close()
				continue
			}
			l.mu.Lock()
			l.conns = append(l.conns, near, far)
			l.mu.Unlock()
			running.Go(func() { passSlowly(near, far) })
			running.Go(func() { passSlowly(far, near) })
		}
	})
	return listener.Addr().String()
}

// passSlowly holds each piece for a moment, so that a cut finds data in flight.
func passSlowly(to io.WriteCloser, from io.Reader) {
	defer func() { _ = to.Close() }()
	for piece := make([]byte, 64<<10); ; {
		n, err := from.Read(piece)
		time.Sleep(3 * time.Millisecond)
		if _, writeErr := to.Write(piece[:n]); err != nil || writeErr != nil {
			return
		}
	}
}

func (l *breakableLink) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.conns = nil
}

// A counter publishes rising numbers, each once, and connects again after each failure.
type counter struct {
	address, topic string
	qos            byte

	next         int
	acknowledged []int
	progress     atomic.Int64
}

func (c *counter) run(ctx context.Context) {
	for ctx.Err() == nil {
		c.publishUntilFailure(ctx)
		time.Sleep(20 * time.Millisecond)
	}
}

func (c *counter) publishUntilFailure(ctx context.Context) {
	conn, err := net.Dial("tcp", c.address)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client := paho.NewClient(paho.ClientConfig{
		Conn: conn, OnClientError: func(error) { cancel() }, OnServerDisconnect: func(*paho.Disconnect) { cancel() },
	})
	if _, err := client.Connect(ctx, &paho.Connect{CleanStart: true}); err != nil {
		return
	}
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		c.next++
		if _, err := client.Publish(ctx, &paho.Publish{Topic: c.topic, QoS: c.qos, Payload: []byte(strconv.Itoa(c.next))}); err != nil {
			return
		}
		c.acknowledged = append(c.acknowledged, c.next)
		c.progress.Add(1)
	}
}

// surplus checks that the lines "TOPIC NUMBER" have each acknowledged number, and returns how many of them are repeats.
func (c *counter) surplus(t *testing.T, lines []string) (repeats int) {
	t.Helper()
	copies := map[string]int{}
	for _, line := range lines {
		if number, ok := strings.CutPrefix(line, c.topic+" "); ok {
			repeats += min(copies[number], 1)
			copies[number]++
		}
	}
	for _, n := range c.acknowledged {
		if copies[strconv.Itoa(n)] == 0 {
			t.Errorf("%s has lost message %d of %d", c.topic, n, c.next)
		}
	}
	return repeats
}

// A lateSubscriber has a persistent session, and reads it only at the end.
type lateSubscriber struct{ address, filter string }

func (s lateSubscriber) command(flags ...string) []string {
	return append([]string{"mosquitto_sub", "-h", "127.0.0.1", "-p", port(s.address), "-i", "late", "-c", "-q", "2", "-v", "-t", s.filter}, flags...)
}

// readUpTo returns the lines before a last one.
func (s lateSubscriber) readUpTo(t *testing.T, last string) []string {
	file := filepath.Join(t.TempDir(), "lines") // of a child's own output, only the end is kept
	reader := startServer(t, func() error { return nil }, append([]string{"sh", "-c", `exec "$@" >"$0"`, file}, s.command()...)...)
	defer reader.Kill()
	var text []byte
	await(t, func() (err error) {
		if text, err = os.ReadFile(file); err == nil && !strings.Contains(string(text), last+"\n") {
			return fmt.Errorf("%q has not arrived", last)
		}
		return err
	})
	return strings.Split(string(text), "\n")
}

// reported returns the number in the problem whose cause matches a pattern, or 0.
func (s status) reported(pattern string) (n int) {
	for _, p := range s.Health {
		if found := regexp.MustCompile(pattern).FindStringSubmatch(p.Cause); found != nil {
			n, _ = strconv.Atoi(found[1])
		}
	}
	return n
}

func TestBridge(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"5", "3.1.1"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			testBridge(t, version)
		})
	}
}

// testBridge sends all topics both ways through link cuts, power cuts of the edge and restarts of the server.
func testBridge(t *testing.T, version string) {
	rng := rand.New(rand.NewPCG(1, 0))
	disk, link, remote, local := harness.NewLossyDisk(t, rng, "sidecar"), new(breakableLink), harness.FreeAddr(t), harness.FreeAddr(t)
	r := newRecipe(t, "mqtts://mqtt.example.com:8883", "mqtt://"+link.start(t, remote), "127.0.0.1:1883", local)
	central := r.startMosquitto(remote)
	e := r.startEdgeIn(disk.Mountpoint, "bridge.yaml", "--set", "sidecar.downlinks.commands.from=#", "--set", "sidecar.store.segment=8MiB",
		"--set", "sidecar.upstreams.central.mqtt_version="+version, "--set", "sidecar.upstreams.central.backoff.min=50ms")
	historian, valve := lateSubscriber{remote, "plant/#"}, lateSubscriber{local, "#"}
	run(t, historian.command("-E")...)
	run(t, valve.command("-E")...)
	e.awaitStatus(status.delivered)

	readings := &counter{address: local, topic: "plant/level", qos: 1}
	steps, settings := &counter{address: remote, topic: "cmd/step", qos: 2}, &counter{address: remote, topic: "cmd/set", qos: 1}
	counters := []*counter{readings, steps, settings}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for _, c := range counters {
		running.Go(func() { c.run(ctx) })
	}
	powerCut := func() {
		disk.FS.Cut()
		e.Kill()
		disk.Restore()
		e.Start()
	}
	restartServer := func() {
		central.Stop()
		central.Start()
	}
	for _, fault := range []func(){link.cut, powerCut, link.cut, restartServer, powerCut, link.cut, powerCut, restartServer, link.cut} {
		e.awaitTraffic(counters)
		fault()
	}
	e.awaitTraffic(counters)
	stop()
	running.Wait()

	run(t, "mosquitto_pub", "-h", "127.0.0.1", "-p", port(remote), "-q", "2", "-t", "cmd/end", "-m", "end")
	down := valve.readUpTo(t, "cmd/end end")
	final := e.awaitStatus(status.drained)
	run(t, "mosquitto_pub", "-h", "127.0.0.1", "-p", port(remote), "-q", "1", "-t", "plant/end", "-m", "end")
	repeatedReadings := readings.surplus(t, historian.readUpTo(t, "plant/end end"))
	repeatedSteps, repeatedSettings, echoes := steps.surplus(t, down), settings.surplus(t, down), readings.surplus(t, down)
	t.Logf("%d readings with %d repeats and %d echoes; %d and %d commands with %d repeats",
		readings.next, repeatedReadings, echoes, steps.next, settings.next, repeatedSettings)
	if repeatedSteps > 0 || repeatedSettings > final.reported(`stored (\d+) messages`) || echoes > final.reported(`delivered (\d+) messages`) {
		t.Errorf("got %d repeats of QoS 2, %d of QoS 1 and %d echoes, with the problems %v", repeatedSteps, repeatedSettings, echoes, final.Health)
	}
	if final.Gaps.Records > 0 || version == "5" && echoes > 0 {
		t.Errorf("got %d echoes and the status %+v", echoes, final)
	}
}

// awaitTraffic returns when messages flow in both directions.
func (e *edge) awaitTraffic(counters []*counter) {
	for _, c := range counters {
		goal := c.progress.Load() + 10
		await(e.t, func() error {
			if c.progress.Load() < goal {
				return fmt.Errorf("nothing is published to %s", c.topic)
			}
			return nil
		})
	}
	before := e.awaitStatus(func(status) bool { return true })
	e.awaitStatus(func(s status) bool {
		return s.Downlinks[0].Stored > before.Downlinks[0].Stored && s.Upstreams[0].Forwarded > before.Upstreams[0].Forwarded
	})
}

func TestSparkplugCommandsComeBack(t *testing.T) {
	t.Parallel()
	remote, local := harness.FreeAddr(t), harness.FreeAddr(t)
	r := newRecipe(t, "mqtts://mqtt.example.com:8883", "mqtt://"+remote, "127.0.0.1:1883", local)
	r.startMosquitto(remote)
	publish := func(flags ...string) {
		run(t, append([]string{"mosquitto_pub", "-h", "127.0.0.1", "-p", port(remote)}, flags...)...)
	}
	publish("-t", "spBv1.0/STATE/scada", "-q", "1", "-r", "-m", "online")
	r.startEdge("sparkplug.yaml").awaitStatus(status.delivered)
	node := lateSubscriber{local, "spBv1.0/#"}
	node.readUpTo(t, "spBv1.0/STATE/scada online")
	publish("-t", "spBv1.0/plant7/NCMD/node1", "-m", "rebirth")
	node.readUpTo(t, "spBv1.0/plant7/NCMD/node1 rebirth")
	publish("-t", "spBv1.0/plant7/DCMD/node1/pump", "-m", "stop")
	node.readUpTo(t, "spBv1.0/plant7/DCMD/node1/pump stop")
}
