package lanes

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

func TestARestartIsNotLoggedAsAnError(t *testing.T) {
	for err, level := range map[error]string{errors.Join(forward.ErrRestart): "level=INFO", errPoison: "level=ERROR"} {
		var out strings.Builder
		logFault(slog.New(slog.NewTextHandler(&out, nil)), err)
		want(t, out.String()+" has "+level, strings.Contains(out.String(), level), true)
	}
}

// inTrials is an upstream that asks for further trials before it takes a batch.
type inTrials struct {
	*pipelined
	left atomic.Int32
}

func (u *inTrials) Start(ctx context.Context, b forward.Batch) forward.Pending {
	if u.left.Add(-1) >= 0 {
		return forward.Result{Err: forward.ErrNextTrial}
	}
	return u.pipelined.Start(ctx, b)
}

func TestTrialsFollowEachOtherWithoutAPause(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		sender := &inTrials{pipelined: s.pipeline(time.Millisecond)}
		sender.left.Store(2 * freeRestarts)
		s.tune(func(u *Upstream) { u.Sender = sender })
		s.start()
		s.put("t", "", 1)
		time.Sleep(2 * time.Second)
		want(t, "all trials have run", sender.left.Load() < 0, true)
	})
}
