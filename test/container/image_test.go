//go:build container

package container

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"debug/elf"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness/netns"
)

const versionLabel = "org.opencontainers.image.version"

func TestImageHasAStaticBinaryForEachArchitecture(t *testing.T) {
	machines := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64, "arm": elf.EM_ARM}
	// The Makefile exports the architectures that it has built.
	for arch := range strings.FieldsSeq(cmp.Or(os.Getenv("IMAGE_ARCHS"), "amd64 arm64 arm")) {
		t.Run(arch, func(t *testing.T) {
			c := unpack(t, arch)
			binary, err := elf.NewFile(bytes.NewReader(readFile(t, filepath.Join(c.root, c.Entrypoint[0]))))
			must(t, err)
			if binary.Machine != machines[arch] {
				t.Errorf("the binary is for %s", binary.Machine)
			}
			if slices.ContainsFunc(binary.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
				t.Error("the binary needs a dynamic linker")
			}
			if !x509.NewCertPool().AppendCertsFromPEM(readFile(t, filepath.Join(c.root, "etc/ssl/certs/ca-certificates.crt"))) {
				t.Error("the image has no root certificates")
			}
			passwd := string(readFile(t, filepath.Join(c.root, "etc/passwd")))
			if strings.HasPrefix(c.User, "0:") || !strings.Contains(passwd, "\nsluice:x:"+c.User+":") {
				t.Errorf("the user is %q, and /etc/passwd has\n%s", c.User, passwd)
			}
			tag := strings.ReplaceAll(c.Labels[versionLabel], "+", "_")
			inspect(t, "docker-archive:"+archive+":sluice:"+tag+"-"+arch, arch) // the format of Docker's classic store
		})
	}
}

func TestImageIsReproducible(t *testing.T) {
	version := inspect(t, "oci-archive:"+archive, runtime.GOARCH).Labels[versionLabel]
	second := filepath.Join(t.TempDir(), "image.tar")
	run(t, "make", "-C", repository, "-o", "cross", "image", "IMAGE="+second, "VERSION="+version)
	if !bytes.Equal(readFile(t, archive), readFile(t, second)) {
		t.Error("a second build gave other bytes")
	}
}

func TestImageForwardsAfterAnOutageAndARestart(t *testing.T) {
	network := netns.New(t, netns.LargeMTU, 1)
	producer := network.AddHost()

	core := unpack(t, runtime.GOARCH)
	core.name, core.host = "core", network.AddHost()
	core.Env = append(core.Env, "SLUICE_ROLES=namesrv,broker", "SLUICE_NAMESRV_LISTEN=0.0.0.0:9876", "SLUICE_BROKER_LISTEN="+core.host.Addr(10911))
	core.Env = append(core.Env, "SLUICE_NAMESRV_ANONYMOUS=true", "SLUICE_BROKER_ANONYMOUS=true")

	edge := unpack(t, runtime.GOARCH)
	edge.name, edge.host = "edge", network.AddHost()
	edge.Env = append(edge.Env, "HOSTNAME=edge", "NAMESRV_ADDR="+core.host.Addr(9876))
	must(t, os.WriteFile(filepath.Join(edge.root, "etc/hosts"), []byte(edge.host.IP()+" edge\n"), 0o644))
	ready := "http://" + edge.host.Addr(9880) + "/readyz"

	edge.start()
	edge.awaitStatus(producer, ready, http.StatusOK)
	edge.awaitStatus(producer, "http://"+edge.host.Addr(9801)+"/v1/topics/demo/events", http.StatusForbidden)
	edge.child.Stop()

	edge.Env = append(edge.Env, "SLUICE_SIDECAR_INPUTS_HTTP_ANONYMOUS=true", "SLUICE_SIDECAR_INPUTS_ROCKETMQ_ANONYMOUS=true")
	edge.start()
	edge.awaitStatus(producer, ready, http.StatusOK)
	post(t, producer, edge.host.Addr(9801), "one", "two")
	if version := strings.Fields(edge.exec("sluice", "version"))[1]; version != edge.Labels[versionLabel] {
		t.Errorf("the binary has the version %s, and the image %s", version, edge.Labels[versionLabel])
	}
	edge.child.Stop()

	core.start()
	edge.start()
	edge.awaitStatus(producer, ready, http.StatusOK)
	post(t, producer, edge.host.Addr(9801), "three")
	core.expectMessages("first", "one", "two", "three")

	// A RocketMQ client on another host needs the advertised address.
	core.exec("sluice", "send", "-n", edge.host.Addr(9800), "remote", "four")
	if got := core.exec("sluice", "consume", "remote", "--group", "second", "--from", "first", "--count", "1"); got != "four\n" {
		t.Errorf("consumed %q, want four", got)
	}
	if status := edge.exec("sluice", "status"); !strings.Contains(status, "online") {
		t.Errorf("sluice status printed:\n%s", status)
	}
	edge.child.Stop()
	core.child.Stop()
}
