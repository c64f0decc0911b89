//go:build container

package container

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

const (
	repository = "../.."
	archive    = repository + "/bin/sluice-image.tar"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run returns the standard output of a program on this machine.
func run(t *testing.T, program string, args ...string) []byte {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return out
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

// imageConfig is the part of an image's configuration that says how it runs.
type imageConfig struct {
	User, WorkingDir      string
	Env, Entrypoint, Cmd  []string
	Volumes, ExposedPorts map[string]struct{}
	Labels                map[string]string
}

// inspect returns the configuration that skopeo selects for an architecture.
func inspect(t *testing.T, image, arch string) imageConfig {
	t.Helper()
	var document struct {
		OS, Architecture string
		Config           imageConfig
	}
	must(t, json.Unmarshal(run(t, "skopeo", "--override-arch", arch, "inspect", "--config", image), &document))
	if document.OS != "linux" || document.Architecture != arch {
		t.Fatalf("%s is for %s/%s, want linux/%s", image, document.OS, document.Architecture, arch)
	}
	return document.Config
}

// A container is an unpacked image. Its files outlast its processes, as a volume does.
type container struct {
	imageConfig
	t     *testing.T
	name  string
	root  string
	host  *netns.Host
	child *harness.Child
}

func unpack(t *testing.T, arch string) *container {
	t.Helper()
	dir := t.TempDir()
	image := filepath.Join(dir, "layout") + ":sluice"
	run(t, "skopeo", "--override-arch", arch, "copy", "oci-archive:"+archive, "oci:"+image)
	run(t, "umoci", "unpack", "--image", image, filepath.Join(dir, "bundle"))
	return &container{imageConfig: inspect(t, "oci:"+image, arch), t: t, root: filepath.Join(dir, "bundle", "rootfs")}
}

// command runs a program of the container with its user, environment and working directory.
func (c *container) command(ctx context.Context, argv []string) *exec.Cmd {
	c.t.Helper()
	var user syscall.Credential
	_, err := fmt.Sscanf(c.User, "%d:%d", &user.Uid, &user.Gid)
	must(c.t, err)
	cmd := exec.CommandContext(ctx, c.lookPath(argv[0]), argv[1:]...)
	cmd.Env, cmd.Dir = c.Env, c.WorkingDir
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: c.root, Credential: &user}
	return cmd
}

// lookPath finds a program in the container's PATH.
func (c *container) lookPath(program string) string {
	c.t.Helper()
	if filepath.IsAbs(program) {
		return program
	}
	for _, variable := range c.Env {
		if dirs, ok := strings.CutPrefix(variable, "PATH="); ok {
			for _, dir := range filepath.SplitList(dirs) {
				if _, err := os.Stat(filepath.Join(c.root, dir, program)); err == nil {
					return filepath.Join(dir, program)
				}
			}
		}
	}
	c.t.Fatalf("%s is not in the container's PATH", program)
	return ""
}

func (c *container) start() {
	c.t.Helper()
	cmd := c.command(context.Background(), slices.Concat(c.Entrypoint, c.Cmd))
	c.child = c.host.Launch(func() *harness.Child { return harness.Spawn(c.t, c.name, cmd) })
}

// exec runs a command in the container, as `kubectl exec` does, until it succeeds. It returns the standard output.
func (c *container) exec(argv ...string) string {
	c.t.Helper()
	var out []byte
	c.child.Ready(func(ctx context.Context) error {
		var stderr strings.Builder
		cmd := c.command(ctx, argv)
		cmd.Stderr = &stderr
		if err := c.host.Do(func() (err error) { out, err = cmd.Output(); return err }); err != nil {
			return fmt.Errorf("%q: %w\n%s%s", argv, err, out, &stderr)
		}
		return nil
	})
	return string(out)
}

// expectMessages consumes the topic demo from its start, through the container's own name server.
func (c *container) expectMessages(group string, want ...string) {
	c.t.Helper()
	got := strings.Fields(c.exec("sluice", "consume", "demo", "--group", group, "--from", "first", "--count", strconv.Itoa(len(want))))
	if !slices.Equal(got, want) {
		c.t.Fatalf("consumed %q, want %q", got, want)
	}
	c.t.Logf("%s: %s has %q", time.Now().Format(time.TimeOnly), c.name, got)
}

// request returns an error unless the response has the wanted status.
func request(ctx context.Context, from *netns.Host, method, url, body string, want int) error {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Close = true
	req.Header.Set("X-Sluice-Ordering-Key", "key")
	response, err := harness.HTTPClient(from).Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != want {
		err = fmt.Errorf("%s: want status %d, got %s: %s", url, want, response.Status, text)
	}
	return err
}

// awaitStatus repeats a GET until it has the wanted status.
func (c *container) awaitStatus(from *netns.Host, url string, want int) {
	c.t.Helper()
	c.child.Ready(func(ctx context.Context) error { return request(ctx, from, http.MethodGet, url, "", want) })
}

// post sends messages to the topic demo through an HTTP input.
func post(t *testing.T, from *netns.Host, address string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		must(t, request(t.Context(), from, http.MethodPost, "http://"+address+"/v1/topics/demo/messages", body, http.StatusOK))
	}
}
