package mqttstate

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	statefiles "github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// maxBacklog is the size of unwritten changes, in bytes, beyond which a snapshot replaces them.
const maxBacklog = 8 << 20

// Options configure a Store.
type Options struct {
	Dir    string       // must exist
	FS     segment.FS   // default: the operating system's
	Log    Log          // nil: Resolve finds no message
	Logger *slog.Logger // default: none
}

// A Store keeps persistent sessions. Its methods are safe for concurrent use.
type Store struct {
	log         Log
	logger      *slog.Logger
	mark        string
	journal     journal // Run owns it
	saver       *statefiles.Saver
	interrupted wake.Signal // unresolved has grown

	group sync.RWMutex // Atomically holds it shared, and the start of a commit exclusively

	mu           sync.Mutex // never held during I/O
	state        *state
	unresolved   map[intent]struct{} // of absent clients; Run resolves them
	backlog      encoder             // changes since the last commit began
	needSnapshot bool                // the file and the backlog do not add up to the state
	keepFeeds    bool
}

// Open reads the saved sessions. It keeps no file open, so a store that is never run needs no cleanup.
func Open(o Options) (*Store, Restored, error) {
	now := time.Now()
	st := &Store{
		log: cmp.Or[Log](o.Log, noLog{}), logger: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		journal:     journal{fs: segment.Private(cmp.Or(o.FS, segment.OS())), path: filepath.Join(o.Dir, fileName)},
		interrupted: wake.NewSignal(),
	}
	st.saver = statefiles.NewSaver(statefiles.SaverOptions{
		Save: st.commit, Delay: commitDelay, Retry: retryDelay, Interval: clockInterval, Unaligned: true,
		Logger: st.logger, Subject: "MQTT sessions", Effect: "withholding acknowledgements that depend on them",
	})
	st.journal.tracker = statefiles.Track(st.journal.fs, st.journal.path, st.logger)
	t, damage, err := st.journal.load(now)
	if err != nil {
		return nil, Restored{}, fmt.Errorf("cannot load MQTT sessions: %w", err)
	}
	for _, s := range t.sessions {
		s.store, s.left = st, cmp.Or(s.left, now)
		s.resolveSoonLocked()
	}
	restored := Restored{Sessions: t.export(), Feeds: t.feeds, Damage: damage}
	t.mark, t.feeds = cmp.Or(t.mark, rand.Text()[:10]), map[string]string{}
	st.state, st.mark = t, t.mark
	st.backlog.epoch, st.needSnapshot = st.journal.epoch, !st.journal.appendable
	if st.journal.exists {
		st.saver.Changed() // a snapshot, which saves the effect of the downtime; also, what was read may not be durable yet
	}
	return st, restored, nil
}

// Mark returns a random text that stays the same across restarts as long as there are sessions. The server
// puts it into the messages that it stores, so that a resumed feed does not deliver them again.
func (st *Store) Mark() string { return st.mark }

// SetFeed records the position up to which a feed has enqueued the messages of a local topic. Call it at the
// start, and after each batch within Atomically. A feed that resumes there gives each message to the sessions once.
func (st *Store) SetFeed(topic, position string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if c := (&change{kind: kindFeed, name: topic, text: position}); st.hasFileLocked() {
		st.record(c)
	} else {
		st.state.apply(c) // the next file starts with a snapshot
		st.needSnapshot = true
	}
}

// KeepFeeds has the positions of feeds saved from now on, even while there is no session.
func (st *Store) KeepFeeds() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.keepFeeds {
		st.keepFeeds = true
		st.saver.Changed()
	}
}

// hasFileLocked reports whether there is anything to save.
func (st *Store) hasFileLocked() bool { return len(st.state.sessions) > 0 || st.keepFeeds }

// Atomically calls f. A crash keeps all changes that f makes, or none. The caller must hold no lock that
// another f takes, and f must not call Atomically or wait for a Sync.
func (st *Store) Atomically(f func()) {
	st.group.RLock()
	defer st.group.RUnlock()
	f()
}

// Sync returns nil once all earlier changes are durable, on a master also on its in-sync slaves.
// Concurrent calls share one flush. It needs Run.
func (st *Store) Sync(ctx context.Context) error { return st.saver.Sync(ctx) }

// Err returns why the last write failed, or nil if it succeeded.
func (st *Store) Err() error { return st.saver.Err() }

// record applies a change and queues it for the file. It needs mu.
func (st *Store) record(c *change) {
	st.state.apply(c)
	if !st.needSnapshot {
		st.backlog.add(c)
	}
	if size := st.backlog.size(); size > maxBacklog {
		st.backlog.reset()
		st.needSnapshot = true
	} else if size > maxBacklog/8 {
		st.saver.Soon()
	}
	st.saver.Changed()
}
