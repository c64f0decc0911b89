//go:build system

package relay

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

var members = []string{"a", "b", "c"}

// A fleet is a secured core of three hosts with the example's connector, and one edge. Each host has a loopback address.
type fleet struct {
	t      *testing.T
	dir    string
	subnet string
	input  string // of the edge
	hosts  map[string][]*harness.Child
	sent   map[string]int // by topic and key
}

func (f *fleet) command(format string, args ...any) *exec.Cmd {
	cmd := exec.CommandContext(f.t.Context(), harness.Binary(), strings.Fields(fmt.Sprintf(format, args...))...)
	cmd.Dir = f.dir
	return cmd
}

// await repeats a command until it succeeds and its output has a text.
func (f *fleet) await(text, format string, args ...any) string {
	f.t.Helper()
	var out []byte
	fixture.Eventually(f.t, func() (err error) {
		var stderr strings.Builder
		cmd := f.command(format, args...)
		cmd.Stderr = &stderr
		if out, err = cmd.Output(); err != nil || !strings.Contains(string(out), text) {
			return fmt.Errorf("%s lacks %q: %s\n%s%s", cmd, text, cmd.ProcessState, out, &stderr)
		}
		return nil
	})
	return string(out)
}

func (f *fleet) start(host, role string) {
	cmd := f.command("run -c %s.yaml --set cluster.self=%s --set data=%[2]s/%[1]s", role, host)
	if role == "core" {
		cmd.Args = append(cmd.Args, "--set", fmt.Sprintf("gateway.listen=%s%d:9443", f.subnet, 21+slices.Index(members, host)))
	}
	f.hosts[host] = append(f.hosts[host], harness.Spawn(f.t, role+" "+host, cmd))
}

// startFleet runs the example with both of its destinations.
func startFleet(t *testing.T, kafka, nats string) *fleet {
	port := harness.FreePort(t) // makes the subnet unique
	f := &fleet{t, t.TempDir(), fmt.Sprintf("127.%d.%d.", port>>8, port&255), harness.FreeAddr(t), map[string][]*harness.Child{}, map[string]int{}}
	example, err := os.ReadFile("../../configs/examples/core-to-kafka.yaml")
	fixture.Must(t, err)
	local := strings.NewReplacer("kafka://10.0.0.31:9092", kafka, "nats://10.0.0.31:4222", nats, "10.0.0.", f.subnet, "/etc/sluice", f.dir, "# out:", "jet:", ":9884", ":0")
	fixture.WriteFile(t, filepath.Join(f.dir, "connector.yaml"), local.Replace(string(example))+`    - {topics: ["*"], upstream: jet}`)
	fixture.WriteFile(t, filepath.Join(f.dir, "connector.secret"), "the-password-of-the-connector")

	f.await("", "init -c core.yaml --members a=%s21,b=%[1]s22,c=%[1]s23 --address %[1]s21:9443,%[1]s22:9443,%[1]s23:9443", f.subnet)
	for _, host := range members {
		f.start(host, "core")
	}
	f.await("3 in sync", "cluster list --data a/core")
	f.await("", "user create connector --consume * --password-file connector.secret --with-namesrv --data a/core")
	f.await("", "acl grant connector Cluster:* --actions list --with-namesrv --data a/core")
	for _, host := range members {
		f.start(host, "connector")
	}
	f.await("", "join %s -c edge.yaml --data edge", f.await("", "edge token -c core.yaml --id plant-7"))
	harness.Spawn(t, "edge", f.command("run -c edge.yaml --set sidecar.inputs.rocketmq.listen= --set sidecar.inputs.http.listen=%s", f.input))
	f.await("ok", "status --data edge")
	return f
}

// lead makes a host the master of the core and of the connector, with all others in sync.
func (f *fleet) lead(master string) {
	for _, role := range []string{"core", "connector"} {
		f.await("master", "replica promote --yes --data %s/%s", master, role)
		for _, host := range members {
			if host != master {
				f.await("In sync  yes", "replica status --data %s/%s", host, role)
			}
		}
	}
}

// send gives the edge 1,000 messages. Each body is the topic, the key, and the number within them.
func (f *fleet) send(topic string) {
	var lines strings.Builder
	for i := range 1000 {
		key := fmt.Sprint(topic, "/", i%10)
		fmt.Fprintf(&lines, `{"ordering_key": %q, "body": "%[1]s %d"}`+"\n", key, f.sent[key])
		f.sent[key]++
	}
	post(f.t, nil, f.input, topic, lines.String())
}

// check returns an error unless the messages, each as its body and origin, are those sent, in the order of each key.
func (f *fleet) check(messages []string) error {
	got := map[string]int{}
	for _, m := range messages {
		key, _, _ := strings.Cut(m, " ")
		if want := fmt.Sprintf("%s %d plant-7", key, got[key]); m != want {
			f.t.Fatalf("the destination has %q, want %q", m, want)
		}
		got[key]++
	}
	if fmt.Sprint(got) != fmt.Sprint(f.sent) {
		return fmt.Errorf("the destination has %v, want %v", got, f.sent)
	}
	return nil
}

func TestExampleSurvivesLostHosts(t *testing.T) {
	topics := []string{"old", "new-a", "new-b"}
	kafka := kafkatest.Start(t, sockets.OrSystem(nil), kafkatest.Options{Topics: topics})
	nats := natstest.Start(t, nil, &server.Options{JetStream: true})
	js, err := jetstream.New(nats.Connect())
	fixture.Must(t, err)
	f := startFleet(t, kafka.URL(), nats.URL())

	var inStream []string
	delivered := func() error {
		var inKafka []string
		for _, r := range kafka.Records(topics...) {
			inKafka = append(inKafka, string(r.Value)+" "+header(r, origin.Property))
		}
		stream, err := js.Stream(t.Context(), "FLEET")
		if err != nil {
			return err
		}
		for next := uint64(len(inStream)) + 1; next <= stream.CachedInfo().State.LastSeq; next++ {
			m, err := stream.GetMsg(t.Context(), next)
			fixture.Must(t, err)
			inStream = append(inStream, string(m.Data)+" "+m.Header.Get("Sluice-Property-"+origin.Property))
		}
		return errors.Join(f.check(inKafka), f.check(inStream))
	}
	for _, host := range members[:2] {
		f.lead(host)
		before := len(kafka.Records("old"))
		f.send("old")
		fixture.Eventually(t, func() error {
			if len(kafka.Records("old")) == before {
				return errors.New("the connector has not begun")
			}
			return nil
		})
		for _, child := range f.hosts[host] {
			child.Kill()
		}
		fixture.Must(t, os.RemoveAll(filepath.Join(f.dir, host)))
		f.send("old")
		f.send("new-" + host)
		fixture.Eventually(t, delivered)
		f.start(host, "core")
		f.start(host, "connector")
	}
	f.lead("a") // its disk was replaced
	f.send("old")
	fixture.Eventually(t, delivered)
	f.await("Status   ok", "status --data a/connector")
	fixture.Must(t, delivered())
}
