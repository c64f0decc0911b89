package controller

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Keys of the stable store. Raft adds two for its last vote.
const (
	identityKey = "identity"
	snapshotKey = "snapshot"
	termKey     = "CurrentTerm" // Raft's
)

// stateFormat is the version of everything in the state directory.
const stateFormat = 1

// errNotFound has the text by which Raft recognises a missing key.
var errNotFound = errors.New("not found")

// errFull is a warning: writes into blocks that the state already owns still succeed.
var errFull = errors.New("its disk is full")

// A storage holds all state of a voter. Each write is atomic and durable.
type storage interface {
	raft.LogStore
	raft.StableStore
	io.Closer
	// probe tests with a small write whether the storage works. It may return errFull.
	probe() error
	// reopen makes the storage usable again after a failure. Raft must not be running.
	reopen() error
	// erase replaces all content by an identity. Raft must not be running.
	erase(identity) error
}

// An identity says whose state a storage holds.
type identity struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	// Store is chosen at random when the state is created.
	Store string `json:"store"`
	// Cluster is empty until Init or Replace admits the controller. Raft does not run before that.
	Cluster string `json:"cluster,omitempty"`
}

func newIdentity(id string) identity {
	return identity{Format: stateFormat, ID: id, Store: rand.Text()[:16]}
}

func loadIdentity(s raft.StableStore) (identity, error) {
	var i identity
	text, err := s.Get([]byte(identityKey))
	if err == nil {
		err = json.Unmarshal(text, &i)
	}
	if err != nil {
		return i, fmt.Errorf("cannot read the voter's identity: %w", err)
	}
	return i, nil
}

func (i identity) save(s raft.StableStore) error {
	text, err := json.Marshal(i)
	if err != nil {
		return err
	}
	return s.Set([]byte(identityKey), text)
}

// openState opens the state of a voter, and creates it if there is none.
func openState(o *Options) (s storage, i identity, err error) {
	if o.Memory != nil {
		s, i, err = o.Memory.open(o.ID)
	} else {
		s, i, err = openDirectory(o)
	}
	if err != nil {
		return nil, i, err
	}
	if i.ID != o.ID && o.Bootstrap && o.ManualMaster {
		o.Logger.Warn("the controller's state is from another host's backup; starting without it", "voter", i.ID)
		i = newIdentity(o.ID)
		if err := s.erase(i); err != nil {
			return nil, i, errors.Join(err, s.Close())
		}
	}
	if i.ID != o.ID {
		err = fmt.Errorf("controller.id is %q, but the state in %s belongs to %q; restore the id or, on a cloned host, remove that directory to start without state", o.ID, o.Dir, i.ID)
		return nil, i, errors.Join(err, s.Close())
	}
	return s, i, nil
}

// MemoryState is a state directory in memory, for simulations. The zero value is an empty one. It outlives a
// Controller, and serves one at a time.
type MemoryState struct {
	inUse atomic.Bool
	store *raft.InmemStore
}

func (m *MemoryState) open(id string) (storage, identity, error) {
	if m.inUse.Swap(true) {
		return nil, identity{}, errors.New("another controller uses the state in memory")
	}
	if m.store != nil {
		i, err := loadIdentity(m.store)
		return &memoryStorage{m.store, m}, i, err
	}
	m.store = raft.NewInmemStore()
	i := newIdentity(id)
	return &memoryStorage{m.store, m}, i, i.save(m.store)
}

type memoryStorage struct {
	*raft.InmemStore
	state *MemoryState
}

func (*memoryStorage) probe() error  { return nil }
func (*memoryStorage) reopen() error { return nil }

func (s *memoryStorage) erase(i identity) error {
	s.InmemStore = raft.NewInmemStore()
	s.state.store = s.InmemStore
	return i.save(s)
}

func (s *memoryStorage) Close() error {
	s.state.inUse.Store(false)
	return nil
}

// isNotFound also recognises the error of raft.InmemStore.
func isNotFound(err error) bool { return err != nil && err.Error() == errNotFound.Error() }
