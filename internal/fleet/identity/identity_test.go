package identity

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

func FuzzPath(f *testing.F) {
	for _, seed := range []string{"", "a,b", ">a/0,,>", "a,>12345678"} {
		f.Add(seed, "edge")
	}
	f.Fuzz(func(t *testing.T, via, edge string) {
		if cargo.CheckEdge(edge) != nil {
			return
		}
		earlier, hop := PathOf(message.AppendProperty(nil, PropertyVia, via)), NewHop(edge, "hub")
		path := PathOf(hop.AppendTo(nil, earlier))
		if path.Count(hop) != earlier.Count(hop)+1 {
			t.Errorf("%q becomes %q", earlier, path)
		}
		if fetched := Path(path.Fetched(edge)); !fetched.WasFetched() || bytes.Contains(fetched, []byte(",>")) || Path(hop).WasFetched() {
			t.Errorf("%q is fetched as %q", path, fetched)
		}
	})
}

func TestDeposedMasterTakesItsSuccessorForNoClone(t *testing.T) {
	for _, deposed := range []error{nil, errors.New("deposed")} {
		synctest.Test(t, func(t *testing.T) {
			w, answered := NewProcess("edge").NewWatch("hub"), false
			go w.Run(t.Context(), func() error { return deposed }, func(context.Context, Token) { answered = true })
			w.Heard(NewProcess("edge").newToken(greeting))
			synctest.Wait()
			if cloned := len(w.process.Problems()) > 0; cloned != (deposed == nil) || answered != cloned {
				t.Errorf("with the fence's result %v: reports a clone: %t, has answered: %t", deposed, cloned, answered)
			}
		})
	}
}

func TestManyClonesTakeTurnsAndASingleProcessIsSilent(t *testing.T) {
	for clones, most := range map[int]int64{1: 0, 2: 360, 50: 360} {
		synctest.Test(t, func(t *testing.T) {
			var watches []*Watch
			for range clones {
				watches = append(watches, NewProcess("edge").NewWatch("hub"))
			}
			var announcements atomic.Int64
			var running sync.WaitGroup
			ctx, stop := context.WithCancel(t.Context())
			defer running.Wait()
			defer stop()
			for _, w := range watches {
				running.Go(func() {
					w.Run(ctx, func() error { return nil }, func(_ context.Context, token Token) {
						announcements.Add(1)
						for _, other := range watches {
							other.Heard(token)
						}
					})
				})
				w.Greet()
			}
			time.Sleep(time.Minute)
			announcements.Store(0)
			for range 24 {
				time.Sleep(time.Hour)
				if slices.ContainsFunc(watches, func(w *Watch) bool { return len(w.process.Problems()) > 0 != (clones > 1) }) {
					t.Fatalf("one of %d processes is wrong", clones)
				}
			}
			if n := announcements.Load(); n > most {
				t.Errorf("%d processes made %d announcements in a day", clones, n)
			}
			stop()
			time.Sleep(cloneTimeout)
			if found := watches[0].process.Problems(); len(found) > 0 {
				t.Errorf("after the clones have ended: %+v", found)
			}
		})
	}
}
