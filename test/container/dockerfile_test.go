//go:build container

package container

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// The Dockerfile's last stage is only its configuration and a copy of `make rootfs`, so comparing both proves
// that it gives the same image.
func TestDockerfileDescribesTheSameImage(t *testing.T) {
	image := unpack(t, runtime.GOARCH)
	build, last, _ := strings.Cut(string(readFile(t, repository+"/Dockerfile")), "\nFROM scratch\n")
	arguments := strings.NewReplacer("$VERSION", image.Labels[versionLabel], "$REVISION", image.Labels["org.opencontainers.image.revision"])
	if got := configOfStage(t, arguments.Replace(last)); !reflect.DeepEqual(got, image.imageConfig) {
		t.Errorf("the Dockerfile has\n%+v\nand the image\n%+v", got, image.imageConfig)
	}

	const makeRootfs = "make -o build rootfs ROOTFS=/rootfs"
	if !strings.HasSuffix(build, "\nRUN "+makeRootfs+"\n") {
		t.Fatalf("the build stage does not end with %q", makeRootfs)
	}
	root := t.TempDir()
	run(t, "make", "-C", repository, "-o", "build", "rootfs", "ROOTFS="+root, "ROOTFS_BINARY=bin/sluice-linux-"+runtime.GOARCH)
	if got, want := listFiles(t, root), listFiles(t, image.root); !slices.Equal(got, want) {
		t.Errorf("make rootfs gives\n%s\nand the image has\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}

	_, goVersion, _ := strings.Cut(string(readFile(t, repository+"/go.mod")), "\ngo ")
	if minor := strings.Join(strings.SplitN(goVersion, ".", 3)[:2], "."); !strings.Contains(build, "=golang:"+minor+"\n") {
		t.Errorf("the Dockerfile does not build with Go %s", minor)
	}
}

func configOfStage(t *testing.T, stage string) imageConfig {
	t.Helper()
	c := imageConfig{Volumes: map[string]struct{}{}, ExposedPorts: map[string]struct{}{}, Labels: map[string]string{}}
	copied := false
	for line := range strings.Lines(stage) {
		switch instruction, value, _ := strings.Cut(strings.TrimSpace(line), " "); instruction {
		case "ARG":
		case "COPY":
			if copied = !copied; !copied || value != "--from=build /rootfs/ /" {
				t.Errorf("the last stage copies other files: %s", line)
			}
		case "LABEL":
			name, text, _ := strings.Cut(value, "=")
			c.Labels[name] = strings.Trim(text, `"`)
		case "ENV":
			c.Env = append(c.Env, value)
		case "WORKDIR":
			c.WorkingDir = value
		case "VOLUME":
			c.Volumes[value] = struct{}{}
		case "USER":
			c.User = value
		case "EXPOSE":
			for port := range strings.FieldsSeq(value) {
				c.ExposedPorts[port] = struct{}{}
			}
		case "ENTRYPOINT":
			must(t, json.Unmarshal([]byte(value), &c.Entrypoint))
		case "CMD":
			must(t, json.Unmarshal([]byte(value), &c.Cmd))
		default:
			t.Errorf("the last stage has an instruction that the image lacks: %s", line)
		}
	}
	if !copied {
		t.Error("the last stage does not copy the root file system")
	}
	return c
}

// listFiles returns the name, mode, owner and checksum of every file below root.
func listFiles(t *testing.T, root string) (lines []string) {
	t.Helper()
	must(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil || path == root {
			return err
		}
		var content []byte
		if !info.IsDir() {
			content, err = os.ReadFile(path)
		}
		owner := info.Sys().(*syscall.Stat_t)
		lines = append(lines, fmt.Sprintf("%s %s %d:%d %x", path[len(root):], info.Mode(), owner.Uid, owner.Gid, sha256.Sum256(content)))
		return err
	}))
	return lines
}
