//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// In these tests the sidecar keeps its connection, and a NATS server or a link behind that one fails.

// A natsSite is a site with several NATS servers, the streams EDGE and COMMANDS, and a downlink.
type natsSite struct {
	*site
	conn     *nats.Conn // to the server at natsURL
	js       jetstream.JetStream
	commands int
}

// natsLauncher returns a function that starts a server with a configuration. STORE there is a directory that outlasts it.
func natsLauncher(t *testing.T, binary, name, config string) func() *harness.Child {
	file := harness.WriteConfig(t, name, "server_name: %s\n%s", name, strings.ReplaceAll(config, "STORE", t.TempDir()))
	return func() *harness.Child { return harness.Spawn(t, name, exec.Command(binary, "-c", file)) }
}

// Whichever server or link fails, a command arrives within a minute of its return, and each message once and in its key's order.
// A busy sidecar drops its connection when a message gets no response. An idle one has only the heartbeats of its pull.
func TestNATSNetwork(t *testing.T) {
	binary, err := testbin.NATSServer.Build(t.TempDir())
	must(t, err)
	for name, test := range map[string]func(t *testing.T, binary string, busy bool){
		"only replica": crashOnlyReplica, "leader": crashLeader, "leaf link": breakLeafLink,
	} {
		for load, busy := range map[string]bool{"busy": true, "idle": false} {
			t.Run(name+" "+load, func(t *testing.T) {
				t.Parallel()
				test(t, binary, busy)
			})
		}
	}
}

// newNATSSite starts the server at natsURL, and a sidecar whose upstream has further keys.
func newNATSSite(t *testing.T, launch func() *harness.Child, keys string) *natsSite {
	s := &natsSite{site: newSite(t, kind{
		config: "kind: nats, stream: EDGE, " + keys, reader: readStream,
		start: func(*testing.T, string) *harness.Child { return launch() },
	}, `downlinks: {commands: {upstream: up, stream: COMMANDS, from: "commands.>", to: commands, group: edge}}`)}
	s.retry(func(context.Context) (err error) {
		s.conn, err = nats.Connect(natsURL, nats.SetCustomDialer(netns.NATSDialer{Host: s.core}), nats.NoReconnect())
		return err
	})
	t.Cleanup(s.conn.Close)
	var err error
	s.js, err = jetstream.New(s.conn)
	must(t, err)
	return s
}

// retry repeats a request until it succeeds. A cluster without a leader does not respond.
func (s *natsSite) retry(request func(context.Context) error) {
	s.t.Helper()
	pace := time.Tick(100 * time.Millisecond)
	must(s.t, harness.Eventually(func(ctx context.Context) error {
		<-pace
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return request(ctx)
	}))
}

// createStreams returns when messages pass in both directions.
func (s *natsSite) createStreams(replicas int, placement *jetstream.Placement) {
	for name, subject := range map[string]string{"EDGE": "EDGE.>", "COMMANDS": "commands.>"} {
		s.retry(func(ctx context.Context) error {
			_, err := s.js.CreateStream(ctx, jetstream.StreamConfig{
				Name: name, Subjects: []string{subject}, Replicas: replicas, Placement: placement, Duplicates: time.Hour, AllowAtomicPublish: true,
			})
			return err
		})
	}
	s.awaitFresh()
	s.sendCommand()
	s.awaitCommands()
}

// prepareFault stops the producer unless the site is to stay busy, and returns when the downlink waits.
func (s *natsSite) prepareFault(busy bool) {
	s.awaitFresh()
	if !busy {
		s.stopSending()
		s.awaitAcknowledged()
	}
	s.awaitPulls(1)
}

func (s *natsSite) awaitAcknowledged() {
	s.t.Helper()
	s.await("all that was acknowledged", func() bool {
		return !slices.ContainsFunc(s.acknowledged, func(n int64) bool { return s.arrived[n] == "" })
	})
}

// awaitPulls returns when the server has that many of the downlink's requests, and no unacknowledged command.
func (s *natsSite) awaitPulls(n int) {
	s.t.Helper()
	s.retry(func(ctx context.Context) error {
		consumer, err := s.js.Consumer(ctx, "COMMANDS", "edge")
		if err == nil && (consumer.CachedInfo().NumWaiting != n || consumer.CachedInfo().NumAckPending > 0) {
			return fmt.Errorf("want %d waiting pulls: %+v", n, consumer.CachedInfo())
		}
		return err
	})
}

func (s *natsSite) sendCommand() {
	s.commands++
	s.retry(func(ctx context.Context) error {
		_, err := s.js.Publish(ctx, "commands.valve", []byte("open"), jetstream.WithMsgID(fmt.Sprint(s.commands)))
		return err
	})
}

// awaitCommands requires that the sidecar has each command once within a minute.
func (s *natsSite) awaitCommands() {
	s.t.Helper()
	began := time.Now()
	for pace := time.Tick(100 * time.Millisecond); ; <-pace {
		var status struct{ Downlinks []struct{ Stored int } }
		text, err := answered(s.http.Get(door + "/v1/status"))
		must(s.t, errors.Join(err, json.Unmarshal(text, &status)))
		if status.Downlinks[0].Stored == s.commands {
			s.t.Logf("command %d has arrived after %.1f s", s.commands, time.Since(began).Seconds())
			return
		}
		if time.Since(began) > time.Minute {
			s.t.Fatalf("want %d commands: %s", s.commands, text)
		}
	}
}

// finish requires that each message is in the stream once and in its key's order.
func (s *natsSite) finish() {
	s.t.Helper()
	s.stopSending()
	s.awaitAcknowledged()
	s.awaitState("online")
	if s.doubled+s.outOfOrder > 0 {
		s.t.Errorf("%d doubled, %d out of order", s.doubled, s.outOfOrder)
	}
}

// startCluster starts three servers on the core's host. The sidecar knows only n0. It returns n1, and how to start it again.
func startCluster(t *testing.T, binary string) (s *natsSite, far *harness.Child, restart func()) {
	member := func(n int) func() *harness.Child {
		return natsLauncher(t, binary, fmt.Sprint("n", n), fmt.Sprintf(`
listen: "%s:%d"
server_tags: [n%d]
jetstream {store_dir: "STORE"}
cluster {name: core, listen: "127.0.0.1:622%[3]d", no_advertise: true, routes: ["nats://127.0.0.1:6220", "nats://127.0.0.1:6221", "nats://127.0.0.1:6222"]}
`, coreIP, 4222+n, n))
	}
	s = newNATSSite(t, member(0), fmt.Sprintf("url: %q", natsURL))
	s.core.Launch(member(2))
	launch := member(1)
	return s, s.core.Launch(launch), func() { s.core.Launch(launch) }
}

func crashOnlyReplica(t *testing.T, binary string, busy bool) {
	s, holder, restart := startCluster(t, binary)
	s.createStreams(1, &jetstream.Placement{Tags: []string{"n1"}})
	s.prepareFault(busy)
	holder.Kill()
	<-time.After(*outage)
	restart()
	s.sendCommand()
	s.awaitCommands()
	s.finish()
}

func crashLeader(t *testing.T, binary string, busy bool) {
	s, leader, _ := startCluster(t, binary)
	s.createStreams(3, nil)
	for _, group := range []string{"STREAM.%s.EDGE", "STREAM.%s.COMMANDS", "CONSUMER.%s.COMMANDS.edge"} {
		s.retry(func(ctx context.Context) error { return s.moveLeader(ctx, group, "n1") })
	}
	s.prepareFault(busy)
	leader.Kill()
	s.sendCommand()
	s.awaitCommands()
	s.finish()
}

// moveLeader returns nil if a server leads a stream or a consumer, and else asks for that. group is a format for its API subjects.
func (s *natsSite) moveLeader(ctx context.Context, group, server string) error {
	var info struct{ Cluster struct{ Leader string } }
	response, err := s.conn.RequestWithContext(ctx, "$JS.API."+fmt.Sprintf(group, "INFO"), nil)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(response.Data, &info); err != nil || info.Cluster.Leader == server {
		return err
	}
	_, err = s.conn.RequestWithContext(ctx, "$JS.API."+fmt.Sprintf(group, "LEADER.STEPDOWN"), fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, server))
	return errors.Join(fmt.Errorf("the leader is %q", info.Cluster.Leader), err)
}

func breakLeafLink(t *testing.T, binary string, busy bool) {
	hub := natsLauncher(t, binary, "hub", fmt.Sprintf(`
listen: "%s:4222"
jetstream {store_dir: "STORE", domain: hub}
leafnodes {listen: "%[1]s:7422"}
`, coreIP))
	s := newNATSSite(t, hub, `url: "nats://127.0.0.1:4222", domain: hub`)
	s.edge.Launch(natsLauncher(t, binary, "leaf", fmt.Sprintf(`
listen: "127.0.0.1:4222"
leafnodes {remotes: [{url: "nats://%s:7422"}]}
`, coreIP)))
	s.createStreams(1, nil)
	s.prepareFault(busy)
	s.over(netns.Quality{Loss: 1}, func() {
		s.core.Run("ss --kill --tcp dst " + edgeIP)
		s.edge.Run("ss --kill --tcp dst " + coreIP)
		<-time.After(*outage)
		s.sendCommand()
		s.awaitPulls(0) // the hub has dropped it, because nobody could receive the command
	})
	s.awaitCommands()
	s.finish()
}
