package file

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestNothingIsOverwritten(t *testing.T) {
	r, long := newRig(t), strings.Repeat("ü", 125)+".jpg"
	for i, version := range []string{"one", "two", "one", "two"} {
		r.deliver(pieces("site-1", string(rune('a'+i)), "cam.jpg", version)...)
		r.deliver(pieces("site-1", string(rune('a'+i)), long, version)...)
	}
	second := "site-1/cam." + hexDigest("two")[:12]
	fixture.WriteFile(t, filepath.Join(r.dir, second+".jpg"), "TWO")
	r.deliver(pieces("site-1", "e", "cam.jpg", "two")...)
	r.wantFiles(map[string]string{
		"site-1/cam.jpg": "one", second + ".jpg": "TWO", second + "-2.jpg": "two",
		"site-1/" + long: "one", "site-1/" + long[:238] + "." + hexDigest("two")[:12] + ".jpg": "two",
	})
	if r.staged() > 0 {
		t.Errorf("%d files are staged", r.staged())
	}
}

func TestNoNameLeavesTheDirectory(t *testing.T) {
	r := newRig(t)
	r.deliver(plain("..", "../../x", "a"), plain(".sluice", "lock", "b"), plain("/etc", "..", "c"))
	r.deliver(pieces("..", "../u", "cam.jpg", "d")...)
	r.wantFiles(map[string]string{"%2E./%2E.%2F..%2Fx": "a", "%2Esluice/lock": "b", "%2Fetc/%2E.": "c", "%2E./cam.jpg": "d"})
}

func TestLinksAreNotFollowedOutOfTheDirectory(t *testing.T) {
	r, outside := newRig(t), t.TempDir()
	site := filepath.Join(r.dir, "site-1")
	fixture.Must(t, os.Symlink(outside, site))
	r.add(plain("site-1", "x", "a"))
	if err := r.forward(); err == nil || !strings.Contains(err.Error(), site) {
		t.Fatalf("got %v, want an outage that names %s", err, site)
	}
	fixture.Must(t, os.Remove(site), os.Mkdir(site, 0o750), os.Symlink(filepath.Join(outside, "x"), filepath.Join(site, "x")))
	fixture.Must(t, r.forward(), os.Remove(filepath.Join(site, "x")))
	r.wantFiles(map[string]string{"site-1/x." + hexDigest("a")[:12]: "a"})
	if entries, _ := os.ReadDir(outside); len(entries) > 0 {
		t.Errorf("outside the directory: %v", entries)
	}
}

// withoutColons is a file system like exFAT.
type withoutColons struct{ segment.FS }

func (f withoutColons) Rename(from, to string) error {
	if strings.Contains(to, ":") {
		return syscall.EINVAL
	}
	return f.FS.Rename(from, to)
}

func TestNameThatTheFileSystemRejectsIsEscaped(t *testing.T) {
	r := newSimulatedRig(t)
	r.fs = withoutColons{r.fs}
	r.deliver(pieces("site-1", "u", "10:00.jpg", "a")...)
	r.deliver(pieces("site-1", "v", "10:00.jpg", "a")...)
	r.wantFiles(map[string]string{"site-1/10%3A00." + hexDigest("a")[:12] + "-2.jpg": "a"})
}

func FuzzCandidatesAreValidNames(f *testing.F) {
	f.Add("../a.b", uint8(1))
	f.Add(strings.Repeat("ü", 127)+".", uint8(2))
	f.Fuzz(func(t *testing.T, text string, attempt uint8) {
		file := completeFile{Name: element(text), SHA256: hexDigest(text)}
		if err := filepiece.CheckName(file.candidate(int(attempt))); err != nil && text != "" {
			t.Error(err)
		}
	})
}
