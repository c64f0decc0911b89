package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/cluster/election"
)

var errStale = errors.New("the group's record has changed")

// A machine applies Raft's log to the table. An entry is a record in JSON, and a snapshot has one on each line.
type machine struct {
	table   *election.Table
	changed func(group string)
}

// Apply returns nil or an error.
func (m machine) Apply(entry *raft.Log) any {
	var r election.Record
	if err := json.Unmarshal(entry.Data, &r); err != nil {
		return fmt.Errorf("invalid record in entry %d: %w", entry.Index, err)
	}
	if !m.table.Put(r) {
		return errStale
	}
	m.changed(r.Group)
	return nil
}

// StoreConfiguration makes Raft count a change of the voters as applied. It takes no snapshot until then.
func (machine) StoreConfiguration(uint64, raft.Configuration) {}

func (m machine) Snapshot() (raft.FSMSnapshot, error) { return records(m.table.All()), nil }

func (m machine) Restore(snapshot io.ReadCloser) error {
	var all records
	for d := json.NewDecoder(snapshot); ; {
		var r election.Record
		if err := d.Decode(&r); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("invalid record in the snapshot: %w", err)
		}
		all = append(all, r)
	}
	m.table.Restore(all)
	for _, r := range all {
		m.changed(r.Group)
	}
	return nil
}

type records []election.Record

// Persist leaves the sink open: Raft closes or cancels it.
func (all records) Persist(sink raft.SnapshotSink) error {
	e := json.NewEncoder(sink)
	for _, r := range all {
		if err := e.Encode(r); err != nil {
			return err
		}
	}
	return nil
}

func (records) Release() {}
