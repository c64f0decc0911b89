package storedir

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/spool/internal/testfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, root string) *Dir {
	t.Helper()
	d, err := Open(testfs.New(), root, clock.New(clock.Options{Wall: func() time.Time { return time.UnixMilli(7) }}), slog.New(slog.DiscardHandler))
	must(t, err)
	must(t, d.LoadLosses())
	return d
}

func TestLastRun(t *testing.T) {
	root := t.TempDir()
	for i, run := range []struct {
		want             LastRun
		syncFlush, clean bool
	}{
		{LastRun{Shutdown: Clean}, true, false},
		{LastRun{Shutdown: Crash, SyncFlush: true}, false, false},
		{LastRun{Shutdown: Crash}, true, false},
		{LastRun{Shutdown: Crash}, true, true}, // the asynchronous run still counts
		{LastRun{Shutdown: Clean}, true, false},
	} {
		d := open(t, root)
		last, err := d.LastRun()
		if must(t, errors.Join(err, d.MarkRunning(last, run.syncFlush), d.Claim(last))); last != run.want {
			t.Errorf("start %d finds %+v, want %+v", i, last, run.want)
		}
		if run.clean {
			must(t, d.MarkStopped())
		}
		must(t, d.Close())
	}
	must(t, os.WriteFile(filepath.Join(root, "lock"), []byte(foreignLockText), 0o644))
	d := open(t, root)
	if last, err := d.LastRun(); errors.Join(err, d.Close()) != nil || last != (LastRun{Shutdown: ForeignCrash, Foreign: true}) {
		t.Errorf("after RocketMQ's broker: %+v, %v", last, err)
	}
}

func TestQuarantineOverwritesNothing(t *testing.T) {
	d := open(t, t.TempDir())
	for _, content := range []string{"first", "second", "third"} {
		must(t, errors.Join(os.WriteFile(d.Path("file"), []byte(content), 0o644), d.Quarantine("file", "missing")))
	}
	if files, err := d.List(QuarantineDir); errors.Join(err, d.Close()) != nil || len(files) != 3 || d.Quarantined() != 3 {
		t.Errorf("the quarantine has %v: %v", files, err)
	}
}

func TestLossLogIsBoundedAndDurable(t *testing.T) {
	d := open(t, t.TempDir())
	for i := range int64(2 * (maxLosses + 5)) {
		d.RecordLoss(Loss{From: i / 2, To: i/2 + 1}) // each one twice
	}
	d.SaveLosses()
	must(t, d.Close())
	d = open(t, d.Root)
	if losses := d.Losses(); d.Close() != nil || len(losses) != maxLosses || losses[0] != (Loss{From: 5, To: 6, At: 7}) {
		t.Errorf("%d losses, the first is %+v", len(losses), losses[0])
	}
}

func TestProblemCountsTheEarlierLossesOfItsSubject(t *testing.T) {
	d := open(t, t.TempDir())
	d.RecordLoss(Loss{From: 0, To: 10, Cause: "missing"})
	d.RecordLoss(Loss{Topic: "orders", From: 0, To: 2, Cause: "missing"})
	d.RecordLoss(Loss{From: 20, To: 30, Cause: "damaged"})
	var causes []string
	for _, p := range d.State.Problems() {
		causes = append(causes, p.Cause)
	}
	want := []string{
		"queue 0 of orders has lost the messages at offsets 0 to 1: missing",
		"the log has lost the bytes from offset 20 to 30: damaged; this is the last of 2 lost ranges",
	}
	if !slices.Equal(causes, want) {
		t.Errorf("problems %q, want %q", causes, want)
	}
	must(t, d.Close())
}
