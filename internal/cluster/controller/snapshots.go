package controller

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// maxSnapshotSize is in bytes. A group of three replicas takes about 600.
const maxSnapshotSize = 64 << 20

// A snapshotStore keeps the newest snapshot as one value of the stable store: a line with its metadata, then its data.
type snapshotStore struct {
	stable raft.StableStore
	saving sync.Mutex
}

func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	sink := &snapshotSink{store: s, meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d", term, index), Index: index, Term: term, Configuration: c, ConfigurationIndex: configurationIndex,
	}}
	return sink, json.NewEncoder(&sink.value).Encode(sink.meta)
}

func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	meta, _, err := s.load()
	if isNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return []*raft.SnapshotMeta{meta}, nil
}

func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, data, err := s.load()
	if err != nil {
		return nil, nil, err
	}
	if meta.ID != id {
		return nil, nil, fmt.Errorf("snapshot %s has been replaced by %s", id, meta.ID)
	}
	return meta, io.NopCloser(bytes.NewReader(data)), nil
}

func (s *snapshotStore) load() (*raft.SnapshotMeta, []byte, error) {
	value, err := s.stable.Get([]byte(snapshotKey))
	if err != nil {
		return nil, nil, err
	}
	line, data, _ := bytes.Cut(value, []byte("\n"))
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(line, &meta); err != nil {
		return nil, nil, fmt.Errorf("invalid snapshot: %w", err)
	}
	meta.Size = int64(len(data))
	return &meta, data, nil
}

// save keeps a newer snapshot: the Raft leader may have sent one while this voter took its own.
func (s *snapshotStore) save(index uint64, value []byte) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	stored, err := s.List()
	if err != nil {
		return err
	}
	if len(stored) > 0 && stored[0].Index > index {
		return fmt.Errorf("snapshot %s is newer", stored[0].ID)
	}
	return s.stable.Set([]byte(snapshotKey), value)
}

type snapshotSink struct {
	store *snapshotStore
	meta  raft.SnapshotMeta
	value bytes.Buffer
}

func (s *snapshotSink) ID() string { return s.meta.ID }

func (s *snapshotSink) Write(p []byte) (int, error) {
	if s.value.Len()+len(p) > maxSnapshotSize {
		return 0, fmt.Errorf("the snapshot exceeds %d bytes", maxSnapshotSize)
	}
	return s.value.Write(p)
}

func (s *snapshotSink) Close() error { return s.store.save(s.meta.Index, s.value.Bytes()) }

func (s *snapshotSink) Cancel() error { return nil }
