package state

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

func TestLookup(t *testing.T) {
	for want, names := range map[Class][]string{
		Log:     {"commitlog/00000000000000000000", "held/part", "deleted.json.bak", "deleted.log"},
		Derived: {"checkpoint", "consumequeue/topic/0/00000000000000000000", "queues/catalog.bak", "keyindex/1", "timer/1-2"},
		Replicated: {
			"cursors.at", "cursors.json.old", "edge.json.journal.bak", "config/topics.json.damaged-17", "config/timercheck",
			"transaction/table.tmp", "lanes/link-a%2Fb.json", "dead-letters/000000000001.refused", "dead-letters/letter.tmp",
		},
		Local: {
			"lock", "ballast.held", "replica.json.tmp", "replica.lock", "replica.staging/1", "config/slaveOffsets.json.bak",
			"config/tailPositions.json", "dead-letters/reserve", "import-1f.json.bak", "quarantine/cursors.json-1", "downlinks/1f",
		},
	} {
		for _, name := range names {
			if got, known := Lookup(name); got.Class != want || !known {
				t.Errorf("Lookup(%q) = %v, %v; want %v", name, got.Class, known, want)
			}
		}
	}
	for _, name := range []string{
		"", ".", "lanes", "lanes/", "lanes/..", "lanes/../lock", "lanes/a/b", "/edge.json", "../edge.json", "edge.jsonx",
		"edge.json.d/x", "config/new.json", "config//topics.json",
	} {
		if got, known := Lookup(name); got.Class != Local || known {
			t.Errorf("Lookup(%q) = %v, %v; want an unknown local file", name, got.Class, known)
		}
	}
}

func TestEveryReportedLossHasAnEffectAndAFix(t *testing.T) {
	for _, spec := range specs {
		if (spec.Policy == Report || spec.Policy == Discard) && (spec.Effect == "" || spec.Fix == "") {
			t.Errorf("%s lacks an effect or a fix", spec.Name)
		}
	}
}

// A new state file that is not classified would silently be missing after a promotion.
// The failover tests in test/crash also classify the files of real stores.
func TestEveryStateFileInTheSourceIsClassified(t *testing.T) {
	classified := map[string]bool{}
	for _, spec := range specs {
		classified[path.Base(spec.Name)] = true
	}
	literal := regexp.MustCompile(`"(?:[a-z]+/)?(\w+\.json)"`)
	module, found := os.DirFS("../../.."), 0
	for _, root := range []string{"broker", "sidecar", "spool", "upstream"} {
		must(t, fs.WalkDir(module, root, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(module, name)
			for _, match := range literal.FindAllSubmatch(text, -1) {
				if found++; !classified[string(match[1])] {
					t.Errorf("%s names %s, which has no spec", name, match[1])
				}
			}
			return err
		}))
	}
	if found < 20 {
		t.Errorf("found only %d names of state files", found)
	}
}
