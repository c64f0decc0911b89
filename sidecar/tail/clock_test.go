package tail

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// eachClockStep runs a test with a clock that steps at each of some points, while the input is stopped or is
// running but late. The test calls next at each point.
func eachClockStep(t *testing.T, pattern string, points int, test func(h *host, pause, next func())) {
	for _, step := range []time.Duration{-time.Hour, 24 * time.Hour} {
		for at := range points {
			for _, stopped := range []bool{false, true} {
				t.Run(fmt.Sprint(step, " at ", at, " stopped ", stopped), func(t *testing.T) {
					h, point := newHost(t, pattern), 0
					h.skipSyncs()
					h.tick = time.Second
					test(h, func() {
						if h.read(); stopped {
							h.stop()
						}
					}, func() {
						if point++; point == at+1 {
							h.fileTime = h.fileTime.Add(step)
						}
					})
					h.expectGaps()
				})
			}
		}
	}
}

func TestAStepOfTheClockNeitherSkipsNorReordersRotations(t *testing.T) {
	fixture.Slow(t)
	// The first name is history.
	for _, names := range []string{
		"app.log.5 app.log.4 app.log.3 app.log.2 app.log.1",
		"app.7.log app.8.log app.9.log app.10.log app.11.log",
		"app.log-20260227 app.log-20260228 app.log-20260301.gz app.log-20260302.gz app.log-20260303",
		"old/app.log.5.gz old/app.log.4.gz old/app.log.3.gz old/app.log.2 old/app.log.1",
		"2026-02/app-1.log.gz 2026-02/app-2.log.gz 2026-02/app-3.log.gz 2026-03/app-1.log.gz 2026-03/app-2.log.gz",
		"app.log.29-Mar-2026 app.log.30-Mar-2026 app.log.31-Mar-2026 app.log.01-Apr-2026 app.log.02-Apr-2026",
		"20260227-app.log 20260228-app.log 20260301-app.log 20260302-app.log 20260303-app.log",
		"@400000006a00000000000000.s @400000006a09000000000000.s @400000006a0a000000000000.s @400000006a10000000000000.s @400000006aa0000000000000.s",
	} {
		names := strings.Fields(names)
		t.Run(filepath.Base(names[0]), func(t *testing.T) {
			eachClockStep(t, "app.log", len(names), func(h *host, pause, next func()) {
				rotate := func(name string) {
					h.must(os.MkdirAll(filepath.Dir(h.path(name)), 0o700))
					if h.move("app.log", withoutCompression(name)); isGzip(name) {
						h.compress(withoutCompression(name), func() {})
					}
				}
				h.write("app.log", "history\n")
				rotate(names[0])
				h.write("app.log", "a\n")
				pause()
				for i, name := range names[1:] {
					next()
					h.write("app.log", fmt.Sprintln(i))
					rotate(name)
				}
				next()
				h.write("app.log", "b\n")
				h.idle()
				h.expect("a", "0", "1", "2", "3", "b")
			})
		})
	}
}

func TestAStepOfTheClockSkipsNoTargetOfALink(t *testing.T) {
	fixture.Slow(t)
	for _, targets := range [][]int{{2, 3, 5, 6}, {8, 9, 0, 2}} {
		eachClockStep(t, "logs/app.log", len(targets), func(h *host, pause, next func()) {
			h.write("pod/1.log", "history\n")
			h.write("pod/4.log", "history\n")
			for i, n := range targets {
				next()
				h.write(fmt.Sprintf("pod/%d.log", n), fmt.Sprintln(i))
				if h.link(fmt.Sprintf("../pod/%d.log", n), "logs/app.log"); i == 0 {
					pause()
				}
			}
			h.expect("0", "1", "2", "3")
		})
	}
}

func TestRotatedAndCompressedTargetsOfALinkAreRead(t *testing.T) {
	h := newHost(t, "logs/app.log")
	h.write("pod/0.log", "a\n")
	h.link("../pod/0.log", "logs/app.log")
	h.read()
	h.stop()
	h.move("pod/0.log", "pod/0.log.20260301-120000")
	h.write("pod/0.log.20260301-130000", "b\n")
	h.write("pod/0.log", "c\n")
	h.write("pod/1.log.20260301-140000.gz", gzipped("d\n"))
	h.write("pod/1.log.gz", gzipped("e\n"))
	h.write("pod/2.log.20260301-150000", "f\n")
	h.write("pod/2.log", "g\n")
	h.link("../pod/2.log", "logs/app.log")
	h.expect("a", "b", "c", "d", "e", "f", "g")
	h.expectGaps()
}

// rotateAsKubelet follows rotateLog in Kubernetes' pkg/kubelet/logs/container_log_manager.go.
func (h *host) rotateAsKubelet(between func()) {
	rotations, err := filepath.Glob(h.path("0.log.*[0-9]"))
	h.must(err)
	for _, path := range rotations {
		name := filepath.Base(path)
		h.write(name+".tmp", gzipped(h.content(name)))
		between()
		h.move(name+".tmp", name+".gz")
		between()
		h.remove(name)
	}
	h.move("0.log", "0.log."+h.fileTime.Format("20060102-150405"))
	between()
	h.write("0.log", "")
}

func TestKubeletRotationsAreReadInOrder(t *testing.T) {
	fixture.Slow(t)
	for _, pattern := range []string{"*.log", "*"} {
		for _, watching := range []bool{false, true} {
			eachClockStep(t, pattern, 5, func(h *host, pause, next func()) {
				h.write("0.log", "a\n")
				pause()
				for n := range 4 {
					next()
					h.write("0.log", fmt.Sprintln(n))
					h.rotateAsKubelet(func() {
						if watching {
							h.read()
						}
					})
				}
				next()
				h.write("0.log", "b\n")
				h.idle()
				h.door.copyWait = 0
				h.idle()
				h.expect("a", "0", "1", "2", "3", "b")
			})
		}
	}
}

func TestRotationThatIsUndoneLeavesTheFileLive(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("0.log", "a\n")
	h.read()
	h.move("0.log", "0.log.20260301-120000")
	h.read()
	h.move("0.log.20260301-120000", "0.log")
	h.write("0.log", "half a")
	h.idle()
	h.write("0.log", " line\n")
	h.expect("a", "half a line")
}

func TestCountersThatWrapAndDatesThatStartWithTheDayAreOrderedByTime(t *testing.T) {
	for _, affixes := range []string{".22 .23 .00 .01", ".23 .00 .01 .02", "-30-03-2026 -31-03-2026 -01-04-2026 -02-04-2026", ".3003 .3103 .0104 .0204"} {
		h := newHost(t, "app.log")
		h.tick = time.Second
		h.write("app.log", "a\n")
		h.read()
		h.stop()
		for i, affix := range strings.Fields(affixes) {
			h.write("app.log", fmt.Sprintln(i))
			h.move("app.log", "app.log"+affix)
		}
		h.write("app.log", "b\n")
		h.expect("a", "0", "1", "2", "3", "b")
	}
}

func TestHistoryStaysUnreadAfterAnUpgradeFromVersion2(t *testing.T) {
	for _, names := range [][3]string{{"old/app.log.3", "old/app.log.2", "old/app.log.1"}, {"01-app.log", "02-app.log", "03-app.log"}} {
		h := newHost(t, "app.log")
		h.tick = time.Second
		h.write("app.log", "a\n")
		h.read()
		h.stop()
		h.write(names[0], "history that version 2 did not record\n")
		h.must(os.Chtimes(h.path(names[0]), time.Unix(1, 0), time.Unix(1, 0)))
		saved, err := os.ReadFile(filepath.Join(h.o.Dir, "tailPositions.json"))
		h.must(err)
		dir, old := t.TempDir(), regexp.MustCompile(`^.*"version":3(.*)"history":null,`).ReplaceAll(saved, []byte(`{"version":2$1`))
		h.must(os.WriteFile(filepath.Join(dir, "tailPositions.json"), old, 0o600))
		h.useState(dir)
		for i, name := range names[1:] {
			h.write("app.log", fmt.Sprintln(i))
			h.move("app.log", name)
		}
		h.write("app.log", "b\n")
		h.expect("a", "0", "1", "b")
		h.stop()
		h.expect("a", "0", "1", "b")
	}
}
