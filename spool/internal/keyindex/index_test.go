package keyindex

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/internal/testfs"
)

// Find returns the newest matches, whether the index got their keys from summaries or from the log.
func TestFind(t *testing.T) {
	for _, fromLog := range []bool{false, true} {
		fixture.Bubble(t, func(t *testing.T) {
			base := logtest.Open(t, testfs.New(), t.TempDir(), commitlog.Options{})
			queues, _, err := consumequeue.Open(base.Dir, base.Log, base.State, base.LastRun, consumequeue.Options{Packed: true})
			logtest.Must(t, err)
			x, err := Open(base.Dir, base.Log, queues, base.State, base.LastRun, index.Geometry{Slots: 3, Entries: 50})
			logtest.Must(t, err)
			for i := range 200 {
				m := message.Message{Body: []byte(strconv.Itoa(i))}
				m.SetProperty(message.PropertyUniqueKey, fmt.Sprint("U", i))
				m.SetProperty(message.PropertyKeys, fmt.Sprint("k", i%50, strings.Repeat(" more", i%3)))
				m.SetProperty(message.PropertyTags, fmt.Sprint("t", i/100))
				base.Append(t, consumequeue.TargetOf(queues.Queue("T", 0)), &m)
			}
			if fromLog {
				base.Log.ForgetSummaries()
			}
			logtest.Must(t, queues.DispatchAll())
			ctx, cancel := context.WithCancel(t.Context())
			go x.Run(ctx)
			older := func(v *message.View) bool { return string(v.Body()) == "7" }
			for q, want := range map[*Query]string{
				{Topic: "T", Key: "k7", Max: 3}:                  "57 107 157",
				{Topic: "T", Key: "k7", Max: 1, Select: older}:   "7",
				{Topic: "T", Key: "U7", Max: 3}:                  "7",
				{Topic: "T", Key: "k7", Kind: UniqueKey, Max: 3}: "",
				{Topic: "T", Key: "t0", Kind: Tag, Max: 2}:       "98 99",
				{Topic: "other", Key: "k7", Max: 3}:              "",
			} {
				var records commitlog.Records
				indexed, err := x.Find(ctx, *q, &records)
				if got := strings.Join(logtest.Bodies(t, &records), " "); got != want || err != nil || indexed != base.Log.End() {
					t.Errorf("from the log %v, %+v: found %q up to %d, %v", fromLog, q, got, indexed, err)
				}
			}
			cancel()
			synctest.Wait()
			logtest.Must(t, errors.Join(x.Close(), queues.Close()))
		})
	}
}

func TestCrashBeforeTheFirstCheckpointLogsNoError(t *testing.T) {
	base := logtest.Open(t, testfs.New(), t.TempDir(), commitlog.Options{})
	var logged strings.Builder
	base.Dir.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	open := func() *Index {
		x, err := Open(base.Dir, base.Log, nil, base.State, base.LastRun, index.Geometry{Slots: 3, Entries: 50})
		logtest.Must(t, err)
		logtest.Must(t, x.Recover())
		return x
	}
	crashed := open()
	logtest.Must(t, errors.Join(crashed.files.Add(0, 1, []int32{7}), crashed.files.Abandon()))
	logtest.Must(t, open().Close())
	if strings.Contains(logged.String(), "ERROR") {
		t.Error(logged.String())
	}
}
