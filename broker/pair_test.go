package broker

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// The tests of replication run in real time: a sync waits for the slave under the locks of tables, which
// would hang a synctest bubble.

func noError(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// background runs f until the returned function is called or the test ends.
func background(t testing.TB, what string, f func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := f(ctx); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	})
	stop = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(stop)
	return stop
}

// A linkMode says what a testMaster does with appended records and synced files.
type linkMode int32

const (
	linkSync    linkMode = iota // it copies them to the slave and then confirms them
	linkStalled                 // it waits
	linkAlone                   // it confirms them without copying
	linkClosed                  // it fails
)

// A testMaster is a Broker on a Leader spool, replicated by the test.
type testMaster struct {
	*engine
	slave   *testSlave // may be nil
	mode    atomic.Int32
	waited  sync.Map // base names of the files whose syncs have waited for a stalled slave
	barrier atomic.Pointer[error]
	errors  atomic.Int32 // logged
	files   sync.Mutex   // held while files are renamed or copied
}

// A testSlave is a Standby on a Follower spool.
type testSlave struct {
	*peer
	dir     string
	spool   *spool.Spool
	standby *Standby
	stop    func()
}

type pairOptions func(*Options, *spool.Options)

func replicaOptions(dir string, role spool.Role, changes []pairOptions) (Options, spool.Options) {
	o := Options{Listen: "127.0.0.1:0", Dir: dir, AutoCreateTopics: true, Replication: &Replication{Address: "127.0.0.1:10912"}}
	so := spool.Options{Dir: dir, SegmentBytes: 1 << 20, Role: role}
	for _, change := range changes {
		change(&o, &so)
	}
	return o, so
}

func startSlave(t *testing.T, dir string, changes ...pairOptions) *testSlave {
	t.Helper()
	o, so := replicaOptions(dir, spool.Follower, changes)
	o.ID, o.FS = 1, slaveFS{segment.OS(), t}
	sp, err := spool.Open(so)
	noError(t, err)
	stopSpool := background(t, "slave's spool", sp.Run)
	noError(t, sp.Commit(sp.End()), sp.AwaitDispatch(t.Context()))
	standby, err := NewStandby(o, sp)
	noError(t, err)
	stopStandby := background(t, "standby", standby.Run)
	return &testSlave{connect(t, standby.Addr().String()), dir, sp, standby, func() { stopStandby(); stopSpool() }}
}

// slaveFS fails the test if a Standby creates or renames any file but its own.
type slaveFS struct {
	segment.FS
	t *testing.T
}

func (f slaveFS) check(name string) {
	if !strings.HasPrefix(filepath.Base(name), slaveOffsetsFile) {
		f.t.Errorf("the standby changes %s", name)
	}
}

func (f slaveFS) Create(name string) (segment.File, error) { f.check(name); return f.FS.Create(name) }
func (f slaveFS) Rename(from, to string) error             { f.check(from); return f.FS.Rename(from, to) }
func (f slaveFS) Remove(name string) error                 { f.check(name); return f.FS.Remove(name) }

// startMaster starts a master in dir, which may be a stopped slave's. Its stop is a crash as far as the slave can tell.
func startMaster(t *testing.T, dir string, slave *testSlave, changes ...pairOptions) *testMaster {
	t.Helper()
	o, so := replicaOptions(dir, spool.Leader, changes)
	sp, err := spool.Open(so)
	noError(t, err)
	m := &testMaster{engine: &engine{dir: dir, spool: sp}, slave: slave}
	if m.barrier.Store(new(error)); slave == nil {
		m.setLink(linkAlone)
	}
	o.FS, o.Logger = masterFS{segment.OS(), m}, slog.New(errorCounter{slog.DiscardHandler, &m.errors})
	o.Replication.Barrier = func() error { return *m.barrier.Load() }
	stopSpool, stopLink := background(t, "master's spool", sp.Run), background(t, "link", m.replicate)
	noError(t, sp.Flush(t.Context()), sp.AwaitDispatch(t.Context()))
	m.broker, err = New(o, sp)
	noError(t, err)
	stopBroker := background(t, "master", m.broker.Run)
	m.stop = func() {
		m.setLink(linkClosed)
		sp.StopCommits()
		stopBroker()
		stopLink()
		stopSpool()
	}
	t.Cleanup(m.stop)
	m.peer = m.join(t)
	return m
}

func startPair(t *testing.T, changes ...pairOptions) (*testMaster, *testSlave) {
	t.Helper()
	slave := startSlave(t, t.TempDir(), changes...)
	return startMaster(t, t.TempDir(), slave, changes...), slave
}

func (m *testMaster) setLink(mode linkMode) { m.mode.Store(int32(mode)) }
func (m *testMaster) is(mode linkMode) bool { return m.mode.Load() == int32(mode) }

var errNoSlave = errors.New("1 of 2 replicas are in sync")

func (m *testMaster) resume() {
	m.spool.Suspend(nil)
	m.setLink(linkSync)
}

// replicate copies and commits the log.
func (m *testMaster) replicate(ctx context.Context) error {
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		end := m.spool.End() // before the mode, so that nothing appended after a change of mode is treated by the old one
		var err error
		switch linkMode(m.mode.Load()) {
		case linkSync:
			if err = m.ship(end); err == nil {
				err = m.spool.Commit(end)
			}
		case linkAlone:
			err = m.spool.Commit(end)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *testMaster) ship(end int64) error {
	follower := m.slave.spool
	for at := follower.End(); at < end; {
		data, _, err := m.spool.ReadRaw(nil, at, int(end-at))
		if err == nil {
			at, err = follower.AppendRaw(at, data)
		}
		if err != nil {
			return err
		}
	}
	if _, err := follower.FlushLocal(context.Background()); err != nil {
		return err
	}
	return follower.Commit(end)
}

// confirm ends a sync of a state file.
func (m *testMaster) confirm(name string) error {
	for m.is(linkStalled) {
		m.waited.Store(filepath.Base(name), true)
		time.Sleep(time.Millisecond)
	}
	switch linkMode(m.mode.Load()) {
	case linkSync:
		return m.copyFiles()
	case linkClosed:
		return errNoSlave
	}
	return nil
}

// copyFiles copies the state files that differ. The directory timer is not among them.
func (m *testMaster) copyFiles() error {
	m.files.Lock()
	defer m.files.Unlock()
	tables, tablesErr := fs.Glob(os.DirFS(m.dir), "config/*")
	transactions, transactionsErr := fs.Glob(os.DirFS(m.dir), "transaction/*")
	err := errors.Join(tablesErr, transactionsErr)
	for _, name := range append(tables, transactions...) {
		if ext := filepath.Ext(name); ext == ".tmp" || ext == ".old" || ext == ".bak" {
			continue
		}
		to := filepath.Join(m.slave.dir, name)
		data, readErr := os.ReadFile(filepath.Join(m.dir, name))
		if old, oldErr := os.ReadFile(to); readErr == nil && (oldErr != nil || string(old) != string(data)) {
			readErr = errors.Join(os.MkdirAll(filepath.Dir(to), 0o700), os.WriteFile(to+".new", data, 0o600), os.Rename(to+".new", to))
			m.slave.standby.StateChanged(name)
		}
		err = errors.Join(err, readErr)
	}
	return err
}

// masterFS makes the syncs of state files wait for the slave.
type masterFS struct {
	segment.FS
	m *testMaster
}

func (f masterFS) SyncDir(dir string) error { return errors.Join(f.FS.SyncDir(dir), f.m.confirm(dir)) }

func (f masterFS) Rename(from, to string) error {
	f.m.files.Lock()
	defer f.m.files.Unlock()
	return f.FS.Rename(from, to)
}

func (f masterFS) Remove(name string) error {
	f.m.files.Lock()
	defer f.m.files.Unlock()
	return f.FS.Remove(name)
}

func (f masterFS) Create(name string) (segment.File, error) { return f.wrap(name, f.FS.Create) }
func (f masterFS) Open(name string) (segment.File, error)   { return f.wrap(name, f.FS.Open) }

func (f masterFS) wrap(name string, open func(string) (segment.File, error)) (segment.File, error) {
	file, err := open(name)
	if err != nil {
		return nil, err
	}
	return masterFile{file, name, f.m}, nil
}

type masterFile struct {
	segment.File
	name string
	m    *testMaster
}

func (f masterFile) Sync() error { return errors.Join(f.File.Sync(), f.m.confirm(f.name)) }

// errorCounter counts the records of level Error.
type errorCounter struct {
	slog.Handler
	count *atomic.Int32
}

func (errorCounter) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelError
}
func (c errorCounter) Handle(context.Context, slog.Record) error { c.count.Add(1); return nil }

// unconfirmed makes a request whose records the slave never confirms, and suspends the master once they are appended.
func (m *testMaster) unconfirmed(code protocol.RequestCode, h protocol.Header, body []byte) *protocol.Command {
	m.t.Helper()
	m.setLink(linkStalled)
	before := m.spool.End()
	response := m.later(code, h, body)
	eventually(m.t, "the request is appended", func() bool { return m.spool.End() > before })
	m.spool.Suspend(errNoSlave)
	return m.await(response)
}

// awaitQueue waits until the slave serves count messages in queue 0 of a topic.
func (s *testSlave) awaitQueue(topic string, count int64) {
	s.t.Helper()
	eventually(s.t, "the slave has "+topic, func() bool {
		var h protocol.OffsetResponse
		response := s.call(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic}, nil)
		return response.Err() == nil && response.DecodeHeader(&h) == nil && h.Offset == count
	})
}

// awaitOffset waits until group g has an offset in queue 0 of topic t; -1 means none.
func (p *peer) awaitOffset(want int64) {
	p.t.Helper()
	eventually(p.t, "the group has its offset", func() bool { return p.groupOffset() == want })
}

func (p *peer) groupOffset() int64 {
	p.t.Helper()
	if offset, ok := p.committed("t", "g", 0, protocol.Some(false)); ok {
		return offset
	}
	return -1
}
