//go:build container

package container

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/test/harness"
)

// podInput is the sidecar's HTTP input as the application sees it.
const podInput = "127.0.0.1:9801"

const gatewayService = "sluice-gateway"

func TestManifestsRunACoreAndASidecar(t *testing.T) {
	k, coreManifest, sidecarManifest := newKubelet(t), readManifest(t, "core.yaml"), readManifest(t, "sidecar.yaml")
	createSecrets(k, coreManifest.object(t, "Service", gatewayService).Spec.Ports[0].Port)
	core, app := k.apply(coreManifest, "sluice-core"), k.apply(sidecarManifest, "app")[0]

	k.start(app)
	app.awaitReady() // without its upstream
	post(t, app.host, podInput, "first")
	sent := []string{"first"}

	k.start(core...)
	k.route(gatewayService, core[0])
	for _, p := range core {
		p.awaitStatus(k.host, p.url(p.sluice.Liveness), http.StatusOK)
	}
	awaitCore(core)
	core[0].expectMessages("initialized", sent...)

	for i, c := range slices.Backward(core) { // a rolling update
		k.route(gatewayService, core[(i+1)%len(core)])
		c.child.Stop()
		sent = append(sent, "without-"+c.name)
		post(t, app.host, podInput, sent[len(sent)-1])
		k.start(c)
		c.awaitReady()
	}
	awaitCore(core)
	core[0].expectMessages("updated", sent...)

	reloadConfigMap(t, app, sidecarManifest.object(t, "ConfigMap", "app-sluice").Data["sluice.yaml"])
	terminateDuringOutage(t, app, "last")
	sent = append(sent, "last")
	core[0].expectMessages("drained", sent...)

	for _, p := range core { // all addresses change at once
		p.child.Kill()
	}
	k.start(append(core, app)...)
	awaitCore(core)
	app.awaitReady()
	post(t, app.host, podInput, "moved")
	core[0].expectMessages("moved", append(sent, "moved")...)
	if list := core[0].exec("sluice", "edge", "list", "--json"); strings.Count(list, `"id"`) != 1 {
		t.Errorf("the core does not list the pod once:\n%s", list)
	}
}

// createSecrets does what the comments at the top of the manifests say.
func createSecrets(k *kubelet, gatewayPort uint16) {
	t, program, dir := k.t, repository+"/bin/sluice-linux-"+runtime.GOARCH, k.t.TempDir()
	config := filepath.Join(dir, "sluice.yaml")
	run(t, program, "init", "--address", fmt.Sprintf("%s:%d", gatewayService, gatewayPort), "--applications", "localhost", "-c", config)
	k.secrets["sluice-core"] = map[string]string{"peer.key": strings.Repeat("5a", 32)}
	for _, name := range []string{"authority.pem", "admin.secret"} {
		k.secrets["sluice-core"][name] = string(readFile(t, filepath.Join(dir, name)))
	}
	token := run(t, program, "edge", "token", "-c", config, "--uses", "100", "--expires", "8760h")
	k.secrets["app-sluice"] = map[string]string{"token": strings.TrimSpace(string(token))}
}

func awaitCore(core []*pod) {
	for _, p := range core {
		p.awaitReady()
		p.exec("sluice", "status")
	}
	core[0].exec("sluice", "controller", "status")
}

// reloadConfigMap adds a route, and waits until the sidecar has its upstream.
func reloadConfigMap(t *testing.T, app *pod, config string) {
	t.Helper()
	config = strings.Replace(config, "  upstreams:\n", "  upstreams:\n    added: {kind: rocketmq, namesrv: [127.0.0.1:1]}\n", 1)
	config += "  routes: [{topics: ['*'], upstream: core}, {topics: [unused], upstream: added}]\n"
	app.project("/etc/sluice", map[string]string{"sluice.yaml": config}, 0o644)
	app.child.Ready(func(context.Context) error {
		if list := app.exec("sluice", "upstream", "list"); !strings.Contains(list, "added") {
			return fmt.Errorf("the ConfigMap is not in force:\n%s", list)
		}
		return nil
	})
}

// terminateDuringOutage sends a message that only the drain can forward.
func terminateDuringOutage(t *testing.T, app *pod, body string) {
	t.Helper()
	app.host.Unplug()
	post(t, app.host, podInput, body)
	must(t, syscall.Kill(app.child.PID(), syscall.SIGTERM))
	app.awaitStatus(app.host, app.url(app.sluice.Readiness), http.StatusServiceUnavailable)
	app.host.Plug()
	select {
	case <-app.child.Ended():
	case <-time.After(harness.Patience):
		t.Fatal("the sidecar does not stop")
	}
}

func TestGracePeriodCoversTheDrainAndTheStop(t *testing.T) {
	const stop = 10 * time.Second
	m := readManifest(t, "sidecar.yaml")
	var config struct {
		Sidecar struct {
			Drain time.Duration `yaml:"drain_on_stop"`
		}
	}
	must(t, yaml.Unmarshal([]byte(m.object(t, "ConfigMap", "app-sluice").Data["sluice.yaml"]), &config))
	grace := time.Duration(m.object(t, "StatefulSet", "app").Spec.Template.Spec.GracePeriod) * time.Second
	if drain := config.Sidecar.Drain; drain == 0 || grace <= drain+stop {
		t.Errorf("a grace period of %s leaves the application no time before a drain of %s", grace, drain)
	}
}
