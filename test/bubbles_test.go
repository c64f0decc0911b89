package test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// In a plain bubble the clock counts as unset, and a test that passes there may have checked only the rules for that.
func TestPackagesThatJudgeTheClockAreTestedWithADate(t *testing.T) {
	fixture.Slow(t)
	list := goTool(t, "list", "-test", "-tags", "system,sweep", "-f", `{{.Dir}}{{"\t"}}{{join .Deps " "}}`, module+"/...")
	dirs := map[string]bool{}
	for line := range strings.Lines(list) {
		dir, dependencies, _ := strings.Cut(line, "\t")
		if slices.Contains(strings.Fields(dependencies), module+"/internal/sched/clock") {
			dirs[dir] = true
		}
	}
	if len(dirs) == 0 {
		t.Fatal("no package depends on the clock")
	}
	for dir := range dirs {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		fixture.Must(t, err)
		for _, file := range files {
			text, err := os.ReadFile(file)
			fixture.Must(t, err)
			if strings.Contains(string(text), "synctest.Test(") && filepath.Base(file) != "bubbles_test.go" {
				t.Errorf("%s calls synctest.Test; use fixture.Bubble", file)
			}
		}
	}
}
