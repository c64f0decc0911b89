package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// A cursorRecord is one record of CursorTopic.
type cursorRecord struct {
	name              string
	next, fingerprint int64
	topics            string // of its transaction, separated by spaces
	offset            int64  // in its partition
	producerID        int64
}

const cursorFormat = "%d %d"

func (r *cursorRecord) value() []byte {
	return fmt.Appendf(nil, cursorFormat+"\n%s", r.next, r.fingerprint, r.topics)
}

// parseCursor reads a batch of CursorTopic. Compaction leaves empty batches.
func parseCursor(b *kmsg.RecordBatch) (r cursorRecord, ok bool) {
	var record kmsg.Record
	if b.NumRecords != 1 || b.Attributes&(controlFlag|compressionBits) != 0 || record.ReadFrom(b.Records) != nil {
		return r, false
	}
	r = cursorRecord{name: string(record.Key), offset: b.FirstOffset, producerID: b.ProducerID}
	position, topics, _ := strings.Cut(string(record.Value), "\n")
	r.topics = topics
	_, err := fmt.Sscanf(position, cursorFormat, &r.next, &r.fingerprint)
	return r, err == nil && r.next >= 0
}

// parseMarker reads the batch that ends a transaction in a partition.
func parseMarker(b *kmsg.RecordBatch) (committed, ok bool) {
	const abort, commit = 0, 1
	var record kmsg.Record
	if b.Attributes&controlFlag == 0 || record.ReadFrom(b.Records) != nil || len(record.Key) < 4 {
		return false, false
	}
	kind := binary.BigEndian.Uint16(record.Key[2:])
	return kind == commit, kind == commit || kind == abort
}

// A cursorTable has the cursors of one edge, as far as it has read or written them.
type cursorTable struct {
	partition  partition
	prefix     string // of the edge's names
	store      string // id of the cluster
	boot       int64  // differs after each change of the partition's leader, and so after each loss; 0 if unknown
	compressed bool   // the broker has compressed records, so that they were not read

	mu        sync.Mutex
	committed map[string]cursorRecord
	undecided map[int64]cursorRecord // by producer id, which has one transaction at a time
	newest    cursorRecord           // of the committed ones
	readTo    int64
	lastRead  uint64 // number of the last successful catchUp
}

// apply adds the next batch of the partition.
func (t *cursorTable) apply(b *kmsg.RecordBatch) bool {
	if r, ok := parseCursor(b); ok && strings.HasPrefix(r.name, t.prefix) {
		t.propose(r)
	} else if committed, ok := parseMarker(b); ok {
		t.decide(b.ProducerID, b.FirstOffset, committed)
	}
	t.compressed = t.compressed || b.Attributes&compressionBits != 0
	return true
}

// propose adds a record whose transaction has not ended, unless it is known or older than a known one.
func (t *cursorTable) propose(r cursorRecord) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last, committed := t.committed[r.name]
	if (!committed || last.offset < r.offset) && t.undecided[r.producerID].offset <= r.offset {
		t.undecided[r.producerID] = r
	}
}

// decide ends the transaction that a producer had open at an offset.
func (t *cursorTable) decide(producerID, at int64, committed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, open := t.undecided[producerID]
	if !open || r.offset > at {
		return
	}
	delete(t.undecided, producerID)
	if committed && t.committed[r.name].offset <= r.offset {
		if t.committed[r.name] = r; r.offset >= t.newest.offset {
			t.newest = r
		}
	}
}

// get returns the committed cursor of a name, and a later one whose transaction is not known to have ended. Each
// has no name if there is none.
func (t *cursorTable) get(name string) (committed, undecided cursorRecord) {
	t.mu.Lock()
	defer t.mu.Unlock()
	committed = t.committed[name]
	for _, r := range t.undecided {
		if r.name == name && r.offset >= max(committed.offset, undecided.offset) {
			undecided = r
		}
	}
	return committed, undecided
}

// newestRecord returns the last committed cursor, which has no name if there is none.
func (t *cursorTable) newestRecord() cursorRecord {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.newest
}

// cursors keeps the cursorTable of an edge true. A sender reads the edge's partition once. After that, a failure costs
// a few records: the newest cursor shows that the partition has lost nothing, and a marker how a transaction ended.
type cursors struct {
	cluster *cluster
	reads   atomic.Uint64 // counts the calls of catchUp

	reading  longlock.Attempt // guards the rest, and the table's readTo, lastRead and compressed
	table    *cursorTable     // nil until it is read; another one after a loss
	verified uint64           // pool.breaks before the last check
}

// current returns the table, which it checks if a broker may have lost records since the last call.
func (c *cursors) current(ctx context.Context, edge string) (t *cursorTable, err error) {
	err = c.reading.Do(ctx, func() (err error) {
		breaks := c.cluster.breaks.Load()
		if c.table != nil && c.verified != breaks {
			err = c.checkNewest(ctx)
		}
		if c.table == nil {
			err = c.read(ctx, edge)
		}
		if err == nil {
			t, c.verified = c.table, breaks
		}
		return err
	})
	return t, err
}

// checkNewest drops the table unless the partition still has its newest cursor, which compaction keeps.
func (c *cursors) checkNewest(ctx context.Context) error {
	t := c.table
	newest := t.newestRecord()
	batches, err := c.cluster.fetch(ctx, t.partition, newest.offset, 1)
	if _, missing := errors.AsType[*missingError](err); err != nil && !missing && !hasCode(err, kerr.OffsetOutOfRange) {
		return err
	}
	var found cursorRecord
	if len(batches) > 0 && newest.name != "" {
		found, _ = parseCursor(&batches[0])
	}
	if err != nil || found != newest {
		// A commit may have let compaction remove that record meanwhile. Reading all is then needless, but harmless.
		c.table = nil
	}
	return nil
}

// read makes a new table.
func (c *cursors) read(ctx context.Context, edge string) error {
	p, boot, err := c.cluster.cursorPartition(ctx, edge)
	if err != nil {
		return err
	}
	t := &cursorTable{
		partition: p, prefix: namePrefix(edge), store: c.cluster.clusterID(), boot: boot,
		committed: map[string]cursorRecord{}, undecided: map[int64]cursorRecord{},
	}
	// The leader of a new topic may learn of it after the broker that has created it.
	err = poll(ctx, creationTime, []*kerr.Error{kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition, kerr.LeaderNotAvailable}, func() error {
		t.readTo, err = c.cluster.offset(ctx, p, earliest)
		return err
	})
	if err == nil {
		_, err = c.cluster.fetch(ctx, p, t.readTo, 1) // shows the right to read, also in an empty partition
	}
	if err == nil {
		err = c.catchUp(ctx, t)
	}
	if err == nil {
		c.table = t
	}
	return err
}

// catchUp reads what follows the last read.
func (c *cursors) catchUp(ctx context.Context, t *cursorTable) error {
	read := c.reads.Add(1)
	end, err := c.cluster.offset(ctx, t.partition, latest)
	if err != nil {
		return err
	}
	if end < t.readTo {
		return kerr.OffsetOutOfRange
	}
	if err := c.cluster.scan(ctx, t.partition, t.readTo, end, t.apply); err != nil {
		return err
	}
	if t.readTo = end; t.compressed {
		return forbid("the topic " + CursorTopic + " has compressed records; delete it, and create it with compression.type=uncompressed")
	}
	t.lastRead = read
	return nil
}

// final returns a table with the final cursor of a producer that has just been initialized. A record of it that is
// still undecided has no marker. unconfirmed, unless it is zero, is one whose commit may lack its marker.
func (c *cursors) final(ctx context.Context, edge, name string, alone bool, unconfirmed cursorRecord) (t *cursorTable, err error) {
	reads := c.reads.Load()
	if t, err = c.current(ctx, edge); err != nil {
		return nil, err
	}
	if _, undecided := t.get(name); alone && undecided.name == "" && unconfirmed.name == "" {
		return t, nil
	}
	err = c.reading.Do(ctx, func() (err error) {
		if c.table != nil && c.table != t { // it was read after the initialization, and reading again would outdate it for the next caller
			t = c.table
			return nil
		}
		if !alone && t.lastRead <= reads { // one read serves all producers that were initialized before it
			err = c.catchUp(ctx, t)
		}
		last, undecided := t.get(name)
		intact := true
		switch {
		case err != nil:
		case undecided.name != "":
			intact, _, err = c.findMarker(ctx, t, undecided)
		case last == unconfirmed && last.name != "":
			_, intact, err = c.findMarker(ctx, t, last)
		}
		if hasCode(err, kerr.OffsetOutOfRange) || err == nil && (!intact || t != c.table) {
			c.table = nil
			err = c.read(ctx, edge)
			t = c.table
		}
		return err
	})
	return t, err
}

// findMarker reads from a record to the end of its transaction, and decides it. found is false if either is missing.
func (c *cursors) findMarker(ctx context.Context, t *cursorTable, r cursorRecord) (found, committed bool, err error) {
	end, err := c.cluster.offset(ctx, t.partition, latest)
	if err != nil {
		return false, false, err
	}
	present := false
	err = c.cluster.scan(ctx, t.partition, r.offset, end, func(b *kmsg.RecordBatch) bool {
		if !present {
			first, _ := parseCursor(b)
			present = first == r
			return present
		}
		if b.ProducerID != r.producerID {
			return true
		}
		if committed, found = parseMarker(b); found {
			t.decide(r.producerID, b.FirstOffset, committed)
		}
		return false
	})
	return found, found && committed, err
}

// namePrefix begins the transactional ids of an edge.
func namePrefix(edge string) string { return "sluice/" + edge + "/" }
