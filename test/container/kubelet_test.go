//go:build container

package container

import (
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/test/harness/netns"
)

// A kubelet runs the Sluice containers of StatefulSets.
type kubelet struct {
	t       *testing.T
	network *netns.Network
	host    *netns.Host // the source of probes
	pods    []*pod
	secrets map[string]map[string]string // by name and key
	// endpoints has the pod that each Service with a cluster IP leads to.
	endpoints map[string]*pod
}

func newKubelet(t *testing.T) *kubelet {
	network := netns.New(t, netns.LargeMTU, 1)
	return &kubelet{t: t, network: network, host: network.AddHost(), secrets: map[string]map[string]string{}, endpoints: map[string]*pod{}}
}

type pod struct {
	*container
	kubelet  *kubelet
	spec     podSpec
	sluice   containerSpec
	ordinal  int
	dnsName  string // empty unless it resolves before the pod is ready
	imageEnv []string
}

// apply creates the pods of a StatefulSet with their volumes, and starts none.
func (k *kubelet) apply(m manifest, name string) (pods []*pod) {
	set := m.object(k.t, "StatefulSet", name).Spec
	service, spec := m.object(k.t, "Service", set.ServiceName).Spec, set.Template.Spec
	sluice := find(k.t, slices.Concat(spec.InitContainers, spec.Containers), "container sluice", func(c containerSpec) bool { return c.Name == "sluice" })
	for i := range set.Replicas {
		p := &pod{container: unpack(k.t, runtime.GOARCH), kubelet: k, spec: spec, sluice: sluice, ordinal: set.Ordinals.Start + i}
		p.name, p.imageEnv = fmt.Sprintf("%s-%d", name, p.ordinal), p.Env
		p.User = fmt.Sprintf("%d:%d", spec.Security.User, spec.Security.Group)
		if service.ClusterIP == "None" && service.PublishNotReadyAddresses {
			p.dnsName = p.name + "." + set.ServiceName
		}
		if sluice.Args != nil {
			p.Cmd = sluice.Args
		}
		p.mountVolumes(m, set.Claims)
		pods = append(pods, p)
	}
	k.pods = append(k.pods, pods...)
	return pods
}

// mountVolumes gives the volumes the owners and modes that fsGroup gives them, and leaves nothing else writable.
func (p *pod) mountVolumes(m manifest, claims []object) {
	must(p.t, os.Chmod(filepath.Join(p.root, "tmp"), 0o755))
	for _, mount := range p.sluice.Mounts {
		if mount.SubPath != "" {
			p.t.Fatalf("%s has a subPath, which receives no updates", mount.Name)
		}
		dir := filepath.Join(p.root, mount.Path)
		must(p.t, os.RemoveAll(dir))
		must(p.t, os.Mkdir(dir, 0o755))
		if slices.ContainsFunc(claims, func(claim object) bool { return claim.Metadata.Name == mount.Name }) {
			must(p.t, os.Chown(dir, 0, p.spec.Security.FSGroup))
			must(p.t, os.Chmod(dir, 0o775|fs.ModeSetgid))
			continue
		}
		v := find(p.t, p.spec.Volumes, "volume "+mount.Name, func(v volume) bool { return v.Name == mount.Name })
		if v.Secret.Name != "" {
			p.project(mount.Path, p.kubelet.secrets[v.Secret.Name], v.Secret.Mode)
		} else {
			p.project(mount.Path, m.object(p.t, "ConfigMap", v.ConfigMap.Name).Data, 0o644)
		}
	}
}

// project writes or updates the volume of a ConfigMap or Secret. Each file is a link into ..data, which is
// a link to a directory that is replaced as a whole.
func (p *pod) project(path string, files map[string]string, mode fs.FileMode) {
	dir := filepath.Join(p.root, path)
	current := filepath.Join(dir, "..data")
	previous, _ := os.Readlink(current) // none at first
	next, err := os.MkdirTemp(dir, "..")
	must(p.t, err)
	must(p.t, os.Chmod(next, 0o755))
	for name, text := range files {
		must(p.t, os.WriteFile(filepath.Join(next, name), []byte(text), mode))
		must(p.t, os.Chown(filepath.Join(next, name), 0, p.spec.Security.FSGroup))
		if previous == "" {
			must(p.t, os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)))
		}
	}
	must(p.t, os.Symlink(filepath.Base(next), current+"_tmp"))
	must(p.t, os.Rename(current+"_tmp", current))
	if previous != "" {
		must(p.t, os.RemoveAll(filepath.Join(dir, previous)))
	}
}

// start runs pods on new IP addresses.
func (k *kubelet) start(pods ...*pod) {
	for _, p := range pods {
		if p.host != nil {
			p.host.Unplug()
		}
		p.host = k.network.AddHost()
		p.setEnv()
	}
	k.publishNames()
	for _, p := range pods {
		p.start()
	}
}

// publishNames uses each pod's /etc/hosts in place of the cluster's DNS.
func (k *kubelet) publishNames() {
	var hosts []byte
	for _, p := range k.pods {
		if p.host != nil && p.dnsName != "" {
			hosts = fmt.Appendf(hosts, "%s %s\n", p.host.IP(), p.dnsName)
		}
	}
	for service, p := range k.endpoints {
		hosts = fmt.Appendf(hosts, "%s %s\n", p.host.IP(), service)
	}
	for _, p := range k.pods {
		path := filepath.Join(p.root, "etc/hosts")
		must(k.t, os.WriteFile(path+".new", hosts, 0o644))
		must(k.t, os.Rename(path+".new", path))
	}
}

// route leads a Service to one pod, in place of a proxy.
func (k *kubelet) route(service string, to *pod) {
	k.endpoints[service] = to
	k.publishNames()
}

func (p *pod) setEnv() {
	fields := map[string]string{
		"metadata.name": p.name, "status.podIP": p.host.IP(),
		"metadata.labels['apps.kubernetes.io/pod-index']": strconv.Itoa(p.ordinal),
	}
	p.Env = append(slices.Clone(p.imageEnv), "HOSTNAME="+p.name)
	for _, variable := range p.sluice.Env {
		secret := p.kubelet.secrets[variable.From.Secret.Name][variable.From.Secret.Key]
		p.Env = append(p.Env, variable.Name+"="+variable.Value+fields[variable.From.Field.Path]+secret)
	}
}

func (p *pod) url(check *probe) string {
	for _, port := range p.sluice.Ports {
		if port.Name == check.Get.Port {
			return "http://" + p.host.Addr(port.Number) + check.Get.Path
		}
	}
	p.t.Fatalf("%s has no port %s", p.name, check.Get.Port)
	return ""
}

// awaitReady waits until all probes of the pod pass.
func (p *pod) awaitReady() {
	p.t.Helper()
	for _, check := range []*probe{p.sluice.Startup, p.sluice.Liveness, p.sluice.Readiness} {
		if check != nil {
			p.awaitStatus(p.kubelet.host, p.url(check), http.StatusOK)
		}
	}
}
