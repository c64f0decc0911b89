//go:build interop

package interop

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

// A gateway is a sidecar with the doors for MQTT, syslog and files, and our broker as its upstream.
type gateway struct {
	t                 *testing.T
	dir, config, http string
	mqtt, syslog      string // ports
	up                *cluster
	process           *process
}

func startGateway(t *testing.T) *gateway {
	g := &gateway{t: t, dir: t.TempDir(), http: harness.FreeAddr(t), up: startSluiceCluster(t)}
	g.mqtt, g.syslog = fmt.Sprint(harness.FreePort(t)), fmt.Sprint(harness.FreePort(t))
	g.config = writeConfig(t, g.dir, "sidecar.yaml", fmt.Sprintf(`
roles: [sidecar]
data: %[1]s/data
sidecar:
  store: {segment: 16MiB, max_bytes: 1GiB}
  inputs:
    rocketmq: {listen: ""}
    http: {listen: %[2]s}
    mqtt: {listen: "127.0.0.1:%[3]s", topic_map: [{filter: "plant/#", topic: plant}], users: [{user: plc, password: secret}]}
    syslog: {udp: "127.0.0.1:%[4]s", tcp: "127.0.0.1:%[4]s", unix: %[1]s/log}
    tail: {files: [{paths: ["%[1]s/*.log"], topic: files}]}
  upstreams: {up: {kind: rocketmq, namesrv: [%[5]s]}}
  routes: [{topics: ["*"], upstream: up}]
`, g.dir, g.http, g.mqtt, g.syslog, g.up.namesrv))
	g.start()
	return g
}

func (g *gateway) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *gateway) start() {
	g.process = start(g.t, "sluice-sidecar", g.dir, nil, program(g.t, sluice), "run", "-c", g.config)
	g.must(eventually(bootTime, func(ctx context.Context) error {
		_, err := fetch(ctx, "http://"+g.http+"/readyz")
		return err
	}))
}

// try runs a command line, split at spaces, and returns the words that it printed.
func (g *gateway) try(line string, input ...string) ([]string, error) {
	ctx, cancel := context.WithTimeout(g.t.Context(), 2*harness.Patience)
	defer cancel()
	argv := strings.Fields(line)
	var complaints strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(strings.Join(input, "\n")+"\n"), &complaints
	out, err := cmd.Output()
	if err != nil || strings.Contains(complaints.String(), "Warning: Publish") {
		err = fmt.Errorf("%s: %v: %s", line, err, &complaints)
	}
	return strings.Fields(string(out)), err
}

func (g *gateway) run(line string, input ...string) []string {
	g.t.Helper()
	out, err := g.try(line, input...)
	g.must(err)
	return out
}

func (g *gateway) upstreamHas(topic string, n int) []string {
	g.t.Helper()
	g.must(eventually(bootTime, func(context.Context) error {
		_, err := g.try(fmt.Sprintf("%s route %s -n %s", program(g.t, sluice), topic, g.up.namesrv))
		return err
	}))
	return g.run(fmt.Sprintf("%s consume %s -n %s --group %[2]s%[4]d --from first --count %[4]d", program(g.t, sluice), topic, g.up.namesrv, n))
}

func (g *gateway) same(got []string, want ...string) {
	g.t.Helper()
	if !slices.Equal(got, want) {
		g.t.Fatalf("got %q, want %q", got, want)
	}
}

// Needs Debian's mosquitto-clients.
func TestMosquittoClients(t *testing.T) {
	t.Parallel()
	for version, refusal := range map[string]string{"311": "connection was lost", "5": "Topic Name invalid"} {
		t.Run(version, func(t *testing.T) {
			g := startGateway(t)
			door := " -h 127.0.0.1 -p " + g.mqtt + " -V " + version + " -u plc -P "
			pub, sub := "mosquitto_pub"+door+"secret -t plant/pump ", "mosquitto_sub"+door+"secret -t plant/# "
			g.up.broker.kill()
			g.run(sub + "-c -i away -q 1 -E")
			var sent []string
			for _, qos := range []string{"1", "2"} {
				g.run(pub + "--repeat 50 -q " + qos + " -m qos" + qos)
				sent = append(sent, slices.Repeat([]string{"qos" + qos}, 50)...)
			}
			g.same(g.run(sub+"-c -i away -q 1 -C 100"), sent...)
			for line, want := range map[string]string{"wrong -t plant/x": "Connection", "secret -t elsewhere": refusal} {
				if _, err := g.try("mosquitto_pub" + door + line + " -q 1 -m no"); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: %v, want %s", line, err, want)
				}
			}
			g.run(pub + "-q 1 -r -m online")
			g.process.kill()
			g.start()

			device := start(t, "device", g.dir, nil, strings.Fields(sub+"-q 2 --will-topic plant/pump --will-payload offline --will-retain")...)
			g.must(device.awaitText(harness.Patience, "online"))
			g.must(g.process.stop())
			device.kill()
			g.up.restart(t)
			g.start()
			g.same(g.run(sub+"-C 1"), "offline")
			g.same(g.upstreamHas("plant", 102), append(sent, "online", "offline")...)
		})
	}
}

// Needs logger of util-linux.
func TestLogger(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	server := "-n 127.0.0.1 -P " + g.syslog
	var sent []string
	for i, way := range []string{server + " -d", server + " -T", server + " -T --octet-count", "-u " + g.dir + "/log"} {
		for _, form := range []string{"", "--rfc3164", "--rfc5424"} {
			lines := []string{fmt.Sprint("first", i, form), fmt.Sprint("second", i, form)}
			g.run("logger -i -t pump "+way+" "+form, lines...)
			sent = append(sent, lines...)
		}
	}
	g.same(slices.Sorted(slices.Values(g.upstreamHas("syslog", len(sent)))), slices.Sorted(slices.Values(sent))...)
}

func TestLogRotatedWhileDown(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	log := filepath.Join(g.dir, "app.log")
	g.run("tee -a "+log, "a")
	g.same(g.upstreamHas("files", 1), "a")
	g.must(g.process.stop())
	g.run("tee -a "+log, "b")
	g.must(os.Rename(log, log+".1"))
	g.run("tee -a "+log, "c")
	g.start()
	g.same(g.upstreamHas("files", 3), "a", "b", "c")
}
