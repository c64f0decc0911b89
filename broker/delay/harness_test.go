package delay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const patience = 20 * time.Second

// store is a spool with a Scheduler, and the part of a broker that stores for them.
type store struct {
	t       testing.TB
	dir     string
	spool   *spool.Spool
	cursors *landing.Table
	*Scheduler
	stop func()

	mu      sync.Mutex
	refuse  func([]message.Message) error // may be nil
	batches sync.Pool
}

type change func(*Options, *spool.Options)

// open opens a store, and does not run it.
func open(t testing.TB, dir string, changes ...change) *store {
	t.Helper()
	s := &store{t: t, dir: dir, batches: sync.Pool{New: func() any { return new(spool.Batch) }}}
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("DELAY_TEST_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	o := Options{Dir: dir, Release: s.release, Replace: s.replace, Marks: s, Logger: log}
	so := spool.Options{Dir: dir, SegmentBytes: 1 << 20, Logger: log, Index: index.Geometry{Slots: 1000, Entries: 4000}}
	for _, f := range changes {
		f(&o, &so)
	}
	var err error
	if s.spool, err = spool.Open(so); err != nil {
		t.Fatal(err)
	}
	o.Spool = s.spool
	s.cursors, err = landing.Open(landing.Options{Spool: s.spool, FS: cmp.Or(o.FS, segment.OS()), Path: filepath.Join(dir, "config", "landing.json"), Logger: log})
	if err != nil {
		t.Fatal(errors.Join(err, s.spool.Close()))
	}
	if s.Scheduler, err = Open(o); err != nil {
		t.Fatal(errors.Join(err, s.spool.Close()))
	}
	return s
}

// start opens a store and runs it until the test ends or stop is called.
func start(t testing.TB, dir string, changes ...change) *store {
	t.Helper()
	s := open(t, dir, changes...)
	s.run()
	return s
}

func (s *store) run() {
	parts, stopParts := context.WithCancel(context.Background())
	stores, stopStores := context.WithCancel(context.Background())
	var working, storing sync.WaitGroup
	storing.Go(func() {
		if err := s.spool.Run(stores); err != nil {
			s.t.Errorf("spool: %v", err)
		}
	})
	working.Go(func() {
		if err := s.Run(parts); err != nil {
			s.t.Errorf("scheduler: %v", err)
		}
	})
	working.Go(func() { _ = s.cursors.Run(parts) })
	s.stop = sync.OnceFunc(func() {
		stopParts()
		working.Wait()
		stopStores()
		storing.Wait()
	})
	s.t.Cleanup(s.stop)
}

// release stores messages as a broker does.
func (s *store) release(ctx context.Context, messages []message.Message) error {
	return s.Store(ctx, messages, nil, false)
}

func (s *store) replace(ctx context.Context, messages []message.Message) error {
	return s.Store(ctx, messages, nil, true)
}

func (s *store) Position(id landing.ID) (sequence, fingerprint int64, ok bool) {
	return s.cursors.Position(id)
}

func addMarks(claims *landing.Claims, m *message.Message, record int, marks [2]landing.Mark) error {
	for _, mark := range marks {
		if mark.Kind == 0 {
			continue
		}
		if _, err := claims.Repeated(mark); err != nil {
			return err
		}
	}
	m.Properties = claims.Add(m.Properties, record, marks)
	return nil
}

func (s *store) Store(ctx context.Context, messages []message.Message, marksOf marker, replace bool) error {
	s.mu.Lock()
	refuse := s.refuse
	s.mu.Unlock()
	if refuse != nil {
		if err := refuse(messages); err != nil {
			return err
		}
	}
	b := s.batches.Get().(*spool.Batch)
	defer func() { b.Reset(); s.batches.Put(b) }()
	if replace {
		b.ReplaceOlder()
	} else {
		b.UseReserve()
	}
	var claims landing.Claims
	claims.Begin(s.cursors)
	defer claims.Reset()
	for i, m := range messages {
		m.Properties = message.AppendPropertiesWithout(nil, m.Properties, cargo.PropertyMark)
		setAside := s.SetAside
		if s.o.Sidecar {
			setAside = func(m *message.Message) error { _, err := s.Accept(m, false); return err }
		}
		if err := setAside(&m); err != nil {
			return err
		}
		if marksOf != nil {
			if err := addMarks(&claims, &m, i, marksOf(&messages[i])); err != nil {
				return err
			}
		}
		if _, err := b.Add(s.spool.Queue(m.Topic, m.QueueID), &m); err != nil {
			return err
		}
	}
	err := b.Join()
	if err == nil {
		err = s.spool.Append(b)
	}
	if err == nil {
		claims.Settle(b, func(int) bool { return true })
		err = s.spool.WaitDurable(ctx, b.End())
	}
	return err
}

func (s *store) refuseWith(f func([]message.Message) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = f
}

var host = netip.MustParseAddrPort("10.0.0.1:4321")

// mail is a message to topic t.
func mail(body string, props ...string) message.Message {
	m := message.Message{Topic: "t", BornTimestamp: 1, BornHost: host, StoreHost: host, Body: []byte(body)}
	m.SetProperty(message.PropertyUniqueKey, "key-"+body)
	for i := 0; i < len(props); i += 2 {
		m.SetProperty(props[i], props[i+1])
	}
	return m
}

// send stores messages that were sent now.
func (s *store) send(messages ...message.Message) {
	s.t.Helper()
	if err := s.release(context.Background(), messages); err != nil {
		s.t.Fatal(err)
	}
}

// in is a message due after a time.
func in(d time.Duration, body string) message.Message {
	return mail(body, message.PropertyTimerDelayMillis, strconv.FormatInt(d.Milliseconds(), 10))
}

// await waits until topic t has so many messages, and returns them.
func (s *store) await(n int) []message.Message {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := s.spool.Queue("t", 0).Wait(ctx, int64(n-1)); err != nil {
		s.t.Fatalf("%d of %d messages came", s.spool.Queue("t", 0).Max(), n)
	}
	return s.came()
}

// came are the messages of topic t.
func (s *store) came() []message.Message {
	s.t.Helper()
	var all []message.Message
	var records spool.Records
	q := s.spool.Queue("t", 0)
	for at := q.Min(); at < q.Max(); {
		r := s.spool.Read(q, at, spool.Limit{Messages: 1000}, nil, &records)
		records.Each(func(record []byte) bool {
			var m message.Message
			if err := message.Decode(record, &m); err != nil {
				s.t.Fatal(err)
			}
			all = append(all, *m.Clone())
			return true
		})
		records.Release()
		at = r.Next
	}
	return all
}

func bodies(messages []message.Message) []string {
	list := make([]string, len(messages))
	for i := range messages {
		list[i] = string(messages[i].Body)
	}
	return list
}

// wantBodies demands messages in an order.
func wantBodies(t testing.TB, got []message.Message, want ...string) {
	t.Helper()
	if !slices.Equal(bodies(got), want) {
		t.Fatalf("came %q, want %q", bodies(got), want)
	}
}

func numbered(from, n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprint(from + i)
	}
	return list
}
