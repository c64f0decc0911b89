//go:build release

package release

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestTailUpgrade continues at the read position of a released sidecar, in a log that grows and is
// rotated while no sidecar runs.
func TestTailUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(firstRelease), func(t *testing.T, released *version, how shutdown) {
		log, read := filepath.Join(t.TempDir(), "app.log"), numbered("read", 3)
		lines := strings.Join(read, "\n") + "\n"
		appendFile(t, log, lines+"unfinished")
		e := newTailingEdge(t, log)
		e.start(released)
		local := connect(t, e.rocketmq, admin)
		local.awaitTopic("logs")
		local.expect("logs", read...)
		if !how.clean && !released.includes(thirdRelease) { // without marks, a crash repeats the lines after the saved position
			e.awaitSaved(filepath.Join("sidecar", "config", "tailPositions.json"), fmt.Sprintf(`"offset":%d`, len(lines)))
		}
		how.stop(e.Child)

		appendFile(t, log, " line\nbefore the rotation\n")
		check(t, os.Rename(log, log+".1"))
		appendFile(t, log, "after the rotation\n")
		e.start(current)
		local = connect(t, e.rocketmq, admin)
		want := slices.Concat(read, []string{"unfinished line", "before the rotation", "after the rotation"})
		local.expect("logs", want...)
		appendFile(t, log, "after\n")
		local.expect("logs", append(want, "after")...)
		if gaps := e.awaitStatus("a status", func(edgeStatus) bool { return true }).Gaps.Records; gaps > 0 {
			t.Errorf("got %d gap records, want none", gaps)
		}
	})
}

// TestTailHistoryUpgrade rotates a log to unusual names while no sidecar runs. Only the saved history tells that
// another file with such a name was there before the log was followed.
func TestTailHistoryUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown) {
		log := filepath.Join(t.TempDir(), "app.log")
		old := log + ".03-Mar-2026"
		appendFile(t, log, "read\n")
		appendFile(t, old, "history\n")
		check(t, os.Chtimes(old, time.Time{}, time.Now().Add(time.Hour))) // as after a step of the clock
		e := newTailingEdge(t, log)
		e.start(released)
		local := connect(t, e.rocketmq, admin)
		local.awaitTopic("logs")
		local.expect("logs", "read")
		how.stop(e.Child)

		for _, date := range []string{"01-Mar-2026", "02-Mar-2026"} {
			check(t, os.Rename(log, log+"."+date))
			appendFile(t, log, "after "+date+"\n")
		}
		e.start(current)
		local = connect(t, e.rocketmq, admin)
		want := []string{"read", "after 01-Mar-2026", "after 02-Mar-2026"}
		local.expect("logs", want...)
		appendFile(t, log, "after\n")
		local.expect("logs", append(want, "after")...)
	})
}

func newTailingEdge(t *testing.T, log string) *edge {
	e := newOfflineEdge(t)
	e.editConfig("inputs: {", fmt.Sprintf("inputs: {tail: {files: [{paths: [%q], topic: logs}]}, ", log))
	return e
}

func appendFile(t *testing.T, path, text string) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	check(t, err)
	_, err = file.WriteString(text)
	check(t, errors.Join(err, file.Close()))
}
