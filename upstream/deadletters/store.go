// Package deadletters keeps the messages that an upstream refuses for good, and
// those that must not overtake them, until an operator replays or drops them.
//
// Letters are files beside the spool, not records in it: they may stay for months,
// and must be taken when the spool is full. See docs/guarantees.md.
//
// Response code 13 from an upstream is a fault of the message, so only that message becomes a dead letter. A
// replay is sent on a track of its own rather than appended again, where other upstreams and local consumers would
// see it.
//
// The disk lock comes before mu. Gaps are recorded under the disk lock; nothing is sent or published under either.
package deadletters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Settings are what can change while a Store runs.
type Settings struct {
	MaxBytes    int64  // of all records; default 64 MiB. An empty store takes one of any size.
	MaxMessages int    // default 10000
	NoticeTopic string // the local topic that gets a notice of each refusal; "" for none
}

// Options configure a Store. All functions must be given, and may be called concurrently.
type Options struct {
	Settings
	Dir    string
	FS     segment.FS // nil: the operating system's
	Logger *slog.Logger

	// Send makes one attempt with messages of one queue, and returns the fields of a forward.Result.
	// Their QueueOffset is a sequence of the store's own.
	Send func(ctx context.Context, upstream string, batch []message.Message, kind Attempt) (accepted int, err error)
	// Publish stores a notice in a local topic, durably.
	Publish func(ctx context.Context, topic string, notice message.Message) error
	// Lost accounts, durably, for messages that will never reach their upstream.
	Lost func(context.Context, Loss) error
	// Expendable tells whether the stream of a topic gives up old messages for new ones.
	Expendable func(topic string) bool
	// Cursors tells where lanes begin after a crash.
	Cursors func() []spool.CursorInfo
	// MayRetry reports whether a message that a topic stored at some time may arrive late without an operator's order.
	MayRetry func(topic string, stored time.Time) bool
	// Late is told of the messages that have arrived in that way.
	Late func(Loss)
}

// An Attempt says why letters are sent, and so what a refusal of them proves.
type Attempt int

// The kinds of attempt.
const (
	// ReplayAttempt is for letters that an upstream has refused before, and an operator has replayed.
	ReplayAttempt Attempt = iota
	// FirstAttempt is for messages that have only waited, behind a blocked key or for their due time. They are rejected
	// only if other messages get through.
	FirstAttempt
	// TrialAttempt finds out whether retries may succeed; see Options.MayRetry. The first refusal ends it.
	TrialAttempt
	// RetryAttempt is a ReplayAttempt that no operator is known to have asked for.
	RetryAttempt
)

// A Store keeps dead letters. Its methods may be called concurrently.
type Store struct {
	o      Options
	folder folder

	// disk is held by whoever uses files; functions named …Locked need it.
	disk      sync.Mutex
	ledger    *ledger
	bundledAt time.Time // of the last successful SetAside

	// mu is inside disk and never held over a system call, so that a hung disk stops
	// no report. The index changes under both locks and is read under either.
	mu       sync.RWMutex
	index    index
	settings Settings
	totals   tallies
	damaged  int
	full     bool
	changed  chan struct{} // closed and replaced
}

// Open reads what letters there are, and starts nothing. Damaged files are set aside.
func Open(o Options) (*Store, error) {
	if o.FS == nil {
		o.FS = segment.OS()
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	s := &Store{o: o, folder: folder{o.FS, o.Dir}, index: index{shelves: map[route]shelf{}},
		totals: tallies{}, changed: make(chan struct{})}
	if err := s.Check(o.Settings); err != nil {
		return nil, err
	}
	s.Apply(o.Settings)
	if err := s.load(); err != nil {
		return nil, fmt.Errorf("read the dead letters in %s: %w", o.Dir, err)
	}
	return s, nil
}

func (s *Store) load() (err error) {
	if s.ledger, err = loadLedger(s.folder, s.o.Logger); err != nil {
		return err
	}
	files, err := s.o.FS.ReadDir(s.o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		s.checkLetters(nil)
		return nil
	} else if err != nil {
		return err
	}
	present := map[int64]stage{}
	for _, file := range files {
		number, suffix, _ := strings.Cut(file.Name(), ".")
		id, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			continue
		}
		s.ledger.NextID = max(s.ledger.NextID, id+1)
		present[id] = stage(suffix)
		switch at := stage(suffix); at {
		case damaged:
			s.damaged++
		case unannounced, parked, waiting, deferred, bundled, folded, done:
			if err := s.loadLetter(id, at); err != nil {
				return err
			}
		}
	}
	if err := s.folder.sync(); err != nil { // a process that was killed may have left names that are not durable yet
		return err
	}
	s.checkLetters(present)
	return nil
}

func (s *Store) loadLetter(id int64, at stage) error {
	h, _, err := s.folder.header(id, at)
	if errors.Is(err, errDamaged) {
		s.setAsideLocked(id, at)
		return nil
	} else if err != nil {
		return err
	}
	s.index.add(&entry{header: h, stage: at})
	return nil
}

func (s *Store) setAsideLocked(id int64, at stage) {
	path := s.folder.path(id, damaged)
	if errors.Is(s.o.FS.Rename(s.folder.path(id, at), path), fs.ErrNotExist) { // after another error it is found damaged again
		s.tracker(id).Lost(errors.New("the file of this dead letter is missing"), dispensable)
		return
	}
	s.expect(id, damaged)
	s.o.Logger.Error("the file of a dead letter is damaged and cannot be replayed; look at it, then delete it", "file", path)
	s.update(func() { s.damaged++ })
}

// Check tells whether Apply can take the settings.
func (s *Store) Check(to Settings) error {
	if to.MaxBytes < 0 || to.MaxMessages < 0 {
		return errors.New("the limits of dead letters must not be negative")
	}
	if to.NoticeTopic != "" {
		if err := message.ValidateTopic(to.NoticeTopic); err != nil {
			return fmt.Errorf("the topic for notices of dead letters: %w", err)
		}
	}
	return nil
}

// Apply puts checked settings into force. Lower limits count from the next letter on.
func (s *Store) Apply(to Settings) {
	to.MaxBytes, to.MaxMessages = cmp.Or(to.MaxBytes, 64<<20), cmp.Or(to.MaxMessages, 10_000)
	s.update(func() { s.settings, s.full = to, false })
	s.wake() // there may be places for a bundle's messages
}

func (s *Store) current() Settings {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.settings
}

func (s *Store) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// changes returns a channel that the next wake closes.
func (s *Store) changes() <-chan struct{} {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.changed
}

func (s *Store) wake() {
	s.update(func() {
		close(s.changed)
		s.changed = make(chan struct{})
	})
}

// moveLocked brings letters to another stage, durably, in their order.
func (s *Store) moveLocked(to stage, letters ...*entry) error {
	if len(letters) == 0 {
		return nil
	}
	defer s.wake()
	for _, e := range letters {
		to := to
		if to == waiting && e.stage == folded {
			to = bundled
		}
		// A file that somebody deleted must not keep its key blocked for ever.
		if err := s.o.FS.Rename(s.folder.path(e.ID, e.stage), s.folder.path(e.ID, to)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		s.update(func() {
			e.stage, e.retry = to, notRetried
			if to == done {
				s.index.finish(e)
				s.full = false
			}
		})
	}
	if err := s.folder.sync(); err != nil || to != done {
		return err
	}
	for _, e := range letters {
		s.expect(e.ID, done)
		s.folder.shrink(e.ID)
	}
	return nil
}
