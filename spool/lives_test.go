package spool

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

type livesRecord struct {
	body string
	end  int64
}

// lives is a store, and what it has to have.
type lives struct {
	t        *testing.T
	hooks    sync.Mutex // files are synced side by side
	rng      *rand.Rand
	root     string
	dirs     int
	ffs      *faultfs.FS
	o        Options
	s        *Spool
	lists    map[string][]livesRecord
	deleting string
	floor    int64 // what the last life made durable
	cutIn    int   // calls until the power goes, -1 for never
	cut      *livesCut
	n        int
	rate     int // one call in so many fails, 0 for none
	fault    error
	over     bool // this life has to end
	log      []string
}

type livesCut struct {
	dir      string
	lists    map[string][]livesRecord
	deleting string
	floor    int64
}

func (l *lives) durable() int64 {
	if l.s != nil {
		return max(l.floor, l.s.Durable())
	}
	return l.floor
}

func (l *lives) hook(op faultfs.Op) *faultfs.Fault {
	l.hooks.Lock()
	defer l.hooks.Unlock()
	if f := l.cutHook(op); f != nil {
		return f
	}
	if l.rate == 0 || op.Kind == faultfs.Read || op.Kind == faultfs.Map || l.rng.IntN(l.rate) > 0 {
		return nil
	}
	if l.fault == syscall.ENOSPC && (op.Kind == faultfs.Remove || op.Kind == faultfs.RemoveAll || op.Kind == faultfs.SyncDir) {
		return nil
	}
	l.note("%v at %s of %s", l.fault, op.Kind, strings.TrimPrefix(op.Name, l.o.Dir))
	w := 0
	if op.Len > 0 && !strings.Contains(op.Name, "commitlog") && !strings.Contains(op.Name, "spare") {
		w = l.rng.IntN(op.Len)
	}
	return &faultfs.Fault{Err: l.fault, Written: w}
}

func (l *lives) cutHook(op faultfs.Op) *faultfs.Fault {
	if op.Kind == faultfs.Read || op.Kind == faultfs.Map || l.cut != nil || l.cutIn < 0 {
		return nil
	}
	if l.cutIn--; l.cutIn >= 0 {
		return nil
	}
	l.dirs++
	cut := &livesCut{dir: filepath.Join(l.root, fmt.Sprint("cut", l.dirs)), lists: map[string][]livesRecord{}, deleting: l.deleting, floor: l.durable()}
	for k, v := range l.lists {
		cut.lists[k] = slices.Clone(v)
	}
	if err := l.ffs.Crash(l.rng, cut.dir); err != nil {
		l.t.Error(err)
	}
	l.log = append(l.log, fmt.Sprintf("power cut at %s of %s", op.Kind, strings.TrimPrefix(op.Name, l.o.Dir)))
	l.cut = cut
	return nil
}

func (l *lives) note(f string, a ...any) { l.log = append(l.log, fmt.Sprintf(f, a...)) }

func (l *lives) open() {
	l.o.Flush = FlushMode(l.rng.IntN(2))
	l.o.PlainRecords = l.rng.IntN(3) == 0
	consumequeue.PackAbove = []int{2, 4, 10000}[l.rng.IntN(3)]
	l.o.FS = l.ffs
	l.note("open %v plain %v above %d", l.o.Flush, l.o.PlainRecords, consumequeue.PackAbove)
	s, err := Open(l.o)
	if err != nil && l.rate > 0 {
		l.note("open: %v", err)
		l.rate = 0
		s, err = Open(l.o)
	}
	if err != nil {
		l.fail("open: %v", err)
	}
	l.s = s
}

func (l *lives) fail(f string, a ...any) {
	l.t.Helper()
	for _, line := range l.log[max(0, len(l.log)-60):] {
		l.t.Log(line)
	}
	l.t.Fatalf(f, a...)
}

// failed tells whether to go on.
func (l *lives) failed(what string, err error) {
	l.t.Helper()
	if l.rate == 0 {
		l.fail("%s: %v", what, err)
	}
	l.note("%s: %v", what, err)
	l.over = true
}

func (l *lives) check() {
	l.t.Helper()
	rate := l.rate
	l.rate = 0
	defer func() { l.rate = rate }()
	if err := l.s.queues.DispatchAll(); err != nil {
		l.fail("dispatch: %v", err)
	}
	for i := range 6 {
		name := fmt.Sprint("T", i)
		q := l.s.Queue(name, 0)
		list := l.lists[name]
		got, lo, hi := bodies(l.t, l.s, q), int(q.Min()), int(q.Max())
		if l.deleting == name && hi == 0 {
			l.lists[name] = nil
			continue
		}
		// Of a batch that the cut came into, some may have been refused before it.
		for j := lo; j < hi && j < len(list); {
			if j-lo < len(got) && got[j-lo] != list[j].body && list[j].end == math.MaxInt64 {
				list = slices.Delete(slices.Clone(list), j, j+1)
				continue
			}
			j++
		}
		acked := 0
		for _, r := range list {
			if r.end <= l.floor {
				acked++
			}
		}
		if hi < acked || hi > len(list) || lo+len(got) != hi {
			l.fail("%s has [%d,%d) %d bodies, %d acked of %d", name, lo, hi, len(got), acked, len(list))
		}
		for j, b := range got {
			if b != list[lo+j].body {
				l.fail("%s offset %d has %.40q want %.40q", name, lo+j, b, list[lo+j].body)
			}
		}
		l.lists[name] = list[:hi]
	}
	if st := l.s.Stats(); st.Gaps+st.Unreadable+st.BadRecords+st.Losses > 0 {
		l.fail("%+v", st)
	}
	l.deleting = ""
}

func (l *lives) step() {
	switch n := l.rng.IntN(40); {
	case n == 0:
		name := fmt.Sprint("T", l.rng.IntN(6))
		l.deleting = name
		l.note("delete %s", name)
		if err := l.s.DeleteTopic(name); err != nil {
			l.failed("delete", err)
			return
		}
		l.lists[name], l.deleting = nil, ""
	case n < 3:
		l.note("checkpoint")
		if err := l.s.checkpoints.save(); err != nil {
			l.failed("checkpoint", err)
			l.over = l.rng.IntN(3) == 0
		}
	case n < 6:
		l.note("retain")
		l.s.retention.Pass(l.t.Context())
	case n < 12:
		if err := l.s.queues.DispatchAll(); err != nil {
			l.failed("dispatch", err)
			l.over = l.rng.IntN(3) == 0
		}
	case n < 15:
		if err := l.s.FlushTo(l.t.Context(), l.s.log.End()); err != nil {
			l.failed("flush", err)
		}
	default:
		var b Batch
		var names, texts []string
		for range 1 + l.rng.IntN(6) {
			name := fmt.Sprint("T", l.rng.IntN(6))
			l.n++
			body := fmt.Sprintf("%06d%0*d", l.n, l.rng.IntN(900), 0)
			if l.rng.IntN(2) == 0 {
				body = fmt.Sprintf("%06d%0200d", l.n, 0)
			}
			if _, err := b.Add(l.s.Queue(name, 0), msg(body)); err != nil {
				l.fail("%v", err)
			}
			l.lists[name] = append(l.lists[name], livesRecord{body, math.MaxInt64})
			names, texts = append(names, name), append(texts, body)
		}
		err := l.s.Append(&b)
		if err != nil && !errors.Is(err, ErrFull) {
			l.failed("append", err)
			l.over = l.rng.IntN(3) == 0
		}
		for i := len(names) - 1; i >= 0; i-- {
			list := l.lists[names[i]]
			if b.Result(i).Err != nil {
				l.lists[names[i]] = slices.DeleteFunc(slices.Clone(list), func(r livesRecord) bool { return r.body == texts[i] })
			}
		}
		if err != nil {
			l.note("full: %v", err)
		}
		for i, name := range names {
			if r := b.Result(i); r.Err == nil {
				l.lists[name][r.QueueOffset].end = b.End()
			}
		}
		if l.rng.IntN(3) > 0 {
			if err := l.s.WaitDurable(l.t.Context(), b.End()); err != nil {
				l.failed("wait", err)
			}
		}
	}
}

// load takes what is in the directory for durable.
func (l *lives) load() {
	ffs, err := faultfs.New(l.o.Dir)
	if err != nil {
		l.t.Fatal(err)
	}
	ffs.SetHook(l.hook)
	l.ffs = ffs
}

func (l *lives) run(lives int) {
	for range lives {
		l.cutIn = l.rng.IntN(400)
		if l.rng.IntN(3) == 0 {
			l.cutIn = l.rng.IntN(40)
		}
		l.over, l.rate = false, 0
		if l.rng.IntN(2) == 0 {
			l.rate = []int{5, 30, 200}[l.rng.IntN(3)]
			l.fault = []error{syscall.ENOSPC, syscall.EIO}[l.rng.IntN(2)]
		}
		l.open()
		if l.cut == nil {
			l.check()
			for range l.rng.IntN(120) {
				l.step()
				if l.cut != nil || l.over {
					break
				}
			}
		}
		switch {
		case l.cut != nil:
			_ = l.s.Close()
			os.RemoveAll(l.o.Dir)
			l.o.Dir, l.lists, l.deleting, l.floor = l.cut.dir, l.cut.lists, l.cut.deleting, l.cut.floor
			l.cut = nil
			l.load()
		case l.rng.IntN(4) == 0:
			l.note("stop")
			l.cutIn = -1
			l.rate = 0
			broken := l.s.log.Failure() != nil
			if err := l.s.stop(); err != nil && !broken {
				l.fail("stop: %v", err)
			}
			l.floor = l.s.Durable()
		default:
			l.note("kill")
			l.floor = l.s.Durable()
			_ = l.s.Close()
		}
		l.s = nil
	}
}

// TestManyLives takes stores through starts, stops, kills and power cuts, with calls that fail,
// and changes flush mode, record CRC and layout of the queues between them. After each start
// every topic has what was acknowledged since it was deleted, in order.
func TestManyLives(t *testing.T) {
	fixture.Slow(t)
	n, err := strconv.Atoi(os.Getenv("SPOOL_LIVES"))
	if err != nil {
		n = 8
	}
	abovePacked(t, consumequeue.PackAbove)
	for seed := range n {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			root := t.TempDir()
			l := &lives{t: t, rng: newRand(uint64(seed)), root: root, lists: map[string][]livesRecord{}, cutIn: -1}
			l.o = testOptions(t, filepath.Join(root, "live"))
			l.o.SegmentBytes, l.o.QueueFileEntries, l.o.PackQueues = 16<<10, 16, seed%2 == 0
			if seed%3 > 0 {
				l.o.MaxBytes = 5 * l.o.SegmentBytes
			}
			if err := os.Mkdir(l.o.Dir, 0o755); err != nil {
				t.Fatal(err)
			}
			l.load()
			l.run(25)
		})
	}
}
