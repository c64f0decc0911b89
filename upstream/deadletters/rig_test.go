package deadletters

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A world is what surrounds a store and outlives its crashes. Its upstreams know
// doubles by their sequences, as our broker does.
type world struct {
	landed  []string // upstream:body
	next    int64    // sequences below are doubles
	refused []string // bodies
	offline bool
	mute    bool // stores and does not answer
	losses  []Loss
	notices []message.Message
	cursor  int64
}

// A rig is a store in a bubble of synctest. It runs only within settle.
type rig struct {
	*Store
	world
	t    *testing.T
	lock sync.Mutex // of world, while the store runs
}

// cramped is a disk with too little room for a reserve, and without syncs: both would be most of a test's time.
type cramped struct{ segment.FS }

func (cramped) Space(string) (free, total int64, err error) { return 1 << 20, 1 << 30, nil }

func (cramped) SyncDir(string) error { return nil }

func (c cramped) Create(name string) (segment.File, error) {
	file, err := c.FS.Create(name)
	return unsynced{file}, err
}

type unsynced struct{ segment.File }

func (unsynced) Sync() error { return nil }

func inRig(t *testing.T, settings Settings, test func(*testing.T, *rig)) {
	fixture.Bubble(t, func(t *testing.T) { test(t, newRig(t, cramped{segment.OS()}, t.TempDir(), settings)) })
}

func newRig(t *testing.T, fsys segment.FS, root string, settings Settings) *rig {
	r := &rig{t: t}
	r.open(Options{
		Settings: settings, Dir: filepath.Join(root, "letters"), FS: fsys, Send: r.send,
		Publish: func(_ context.Context, _ string, m message.Message) error {
			r.notices = append(r.notices, m)
			return nil
		},
		Lost:       func(_ context.Context, l Loss) error { r.losses = append(r.losses, l); return nil },
		Late:       func(Loss) {},
		MayRetry:   func(string, time.Time) bool { return false },
		Expendable: func(topic string) bool { return topic == "telemetry" },
		Cursors: func() []spool.CursorInfo {
			return []spool.CursorInfo{{Name: "core", Topic: "orders", Offset: r.cursor, Durable: r.cursor}}
		},
	})
	return r
}

func (r *rig) open(o Options) {
	r.t.Helper()
	var err error
	if r.Store, err = Open(o); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) restart() { r.open(r.o) }

func (r *rig) send(_ context.Context, name string, batch []message.Message, kind Attempt) (int, error) {
	r.lock.Lock()
	defer r.lock.Unlock()
	for i, m := range batch {
		switch {
		case r.offline:
			return 0, forward.ErrUnavailable
		case m.QueueOffset < r.next:
		case slices.Contains(r.refused, string(m.Body)):
			return i, &forward.RejectedError{Reason: "still no"}
		default:
			r.landed, r.next = append(r.landed, name+":"+string(m.Body)), m.QueueOffset+1
		}
	}
	if r.mute {
		return 0, forward.ErrUnanswered
	}
	return len(batch), nil
}

// settle lets the store run for a minute.
func (r *rig) settle() {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	r.must(nil, r.Run(ctx))
}

func (r *rig) must(_ []Letter, err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// order makes the message "a7": the one with key a at offset 7.
func order(name string) (m *message.Message, key []byte) {
	host := netip.MustParseAddrPort("10.0.0.1:7")
	m = &message.Message{Topic: "orders", Body: []byte(name), BornHost: host, StoreHost: host}
	_, _ = fmt.Sscan(name[1:], &m.QueueOffset)
	return m, []byte(name[:1])
}

func (r *rig) park(name string) {
	r.t.Helper()
	m, key := order(name)
	r.must(nil, r.Park(r.t.Context(), "core", m, key, &forward.RejectedError{Reason: "no"}))
}

func (r *rig) wantHold(want bool, names ...string) {
	r.t.Helper()
	for _, name := range names {
		m, key := order(name)
		if held, err := r.Hold(r.t.Context(), "core", m, key); held != want || err != nil {
			r.t.Fatalf("Hold(%s) = %t, %v; want %t", name, held, err, want)
		}
	}
}

// want compares the letters, as offset:state, and what has landed at core.
func (r *rig) want(letters, landed string) {
	r.t.Helper()
	all, _ := r.List(Selection{})
	var have []string
	for _, l := range all {
		have = append(have, fmt.Sprintf("%d:%s", l.Offset, l.State))
	}
	if got := strings.Join(have, " "); got != letters {
		r.t.Fatalf("letters are %q, want %q", got, letters)
	}
	if got := strings.ReplaceAll(strings.Join(r.landed, " "), "core:", ""); got != landed {
		r.t.Fatalf("upstream has %q, want %q", got, landed)
	}
}
