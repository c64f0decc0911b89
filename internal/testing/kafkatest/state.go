package kafkatest

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type state struct {
	topics       map[string]*topic
	transactions map[string]*transaction
	producers    int64    // ids given out
	leaderless   []string // topics that get no markers
}

type topic struct {
	compacted  bool
	replicas   int16 // that its creator has asked for
	partitions []partition
}

type partition struct {
	entries []entry
	end     int64
	writers map[int64]writer // by producer id
}

type writer struct {
	epoch    int16
	sequence int32 // the next one
	// Of the last batch outside a transaction, which is all that a broker remembers across a restart.
	first  int32
	offset int64
}

// An entry is a record batch or a marker.
type entry struct {
	batch   kmsg.RecordBatch
	records []kmsg.Record
	stored  time.Time
	open    bool // its transaction
	aborted bool
}

type partitionName struct {
	topic string
	index int32
}

type transaction struct {
	producerID int64
	epoch      int16
	timeout    time.Duration
	began      time.Time
	partitions []partitionName // nil unless it is open
	aborted    bool            // the last one of this epoch
}

const (
	transactionalFlag = 0x10
	controlFlag       = 0x20
)

func newState() *state {
	return &state{topics: map[string]*topic{}, transactions: map[string]*transaction{}}
}

func (s *state) clone() *state {
	c := newState()
	c.producers = s.producers
	for name, t := range s.topics {
		c.topics[name] = &topic{compacted: t.compacted, replicas: t.replicas}
		for _, p := range t.partitions {
			c.topics[name].partitions = append(c.topics[name].partitions, partition{slices.Clone(p.entries), p.end, maps.Clone(p.writers)})
		}
	}
	for id, t := range s.transactions {
		c.transactions[id] = new(*t)
		c.transactions[id].partitions = slices.Clone(t.partitions)
	}
	return c
}

func (s *state) createTopic(name string, partitions int32, compacted bool) {
	s.topics[name] = &topic{compacted: compacted}
	for range partitions {
		s.topics[name].partitions = append(s.topics[name].partitions, partition{writers: map[int64]writer{}})
	}
}

func (s *state) partition(name partitionName) *partition {
	if t := s.topics[name.topic]; t != nil && int(name.index) < len(t.partitions) {
		return &t.partitions[name.index]
	}
	return nil
}

func (p *partition) append(e entry) {
	e.batch.FirstOffset, e.stored = p.end, time.Now()
	p.entries, p.end = append(p.entries, e), p.end+int64(e.batch.NumRecords)
}

// finish writes the markers of an open transaction.
func (s *state) finish(t *transaction, commit bool) {
	record := kmsg.Record{Length: 16, Key: []byte{0, 0, 0, 0}, Value: make([]byte, 6)}
	if commit {
		record.Key[3] = 1
	}
	for _, name := range t.partitions {
		if slices.Contains(s.leaderless, name.topic) {
			continue
		}
		p := s.partition(name)
		for i := range p.entries {
			if e := &p.entries[i]; e.open && e.batch.ProducerID == t.producerID {
				e.open, e.aborted = false, !commit
			}
		}
		p.append(entry{batch: kmsg.RecordBatch{
			Magic: 2, Attributes: transactionalFlag | controlFlag, ProducerID: t.producerID, ProducerEpoch: t.epoch, NumRecords: 1, Records: record.AppendTo(nil),
		}})
	}
	t.partitions, t.aborted = nil, !commit
}

// fence aborts an open transaction under a new epoch.
func (s *state) fence(t *transaction) {
	t.epoch++
	s.finish(t, false)
}

func (s *state) expire() {
	for _, id := range slices.Sorted(maps.Keys(s.transactions)) {
		if t := s.transactions[id]; t.partitions != nil && time.Since(t.began) > t.timeout {
			s.fence(t)
		}
	}
}

func (e *entry) appendTo(dst []byte) []byte {
	b := e.batch
	b.Length = int32(49 + len(b.Records))
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return append(dst, raw...)
}

// A Record is one that a read_committed consumer gets.
type Record struct {
	kmsg.Record
	Topic     string
	Partition int
	Timestamp int64
	Stored    time.Time
}

// Records returns the committed records of the topics, each partition in its order.
func (c *Cluster) Records(topics ...string) (records []Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range topics {
		for index, p := range c.state.topics[name].partitions {
			for _, e := range p.entries {
				for i := 0; i < len(e.records) && !e.open && !e.aborted; i++ {
					records = append(records, Record{e.records[i], name, index, e.batch.MaxTimestamp, e.stored})
				}
			}
		}
	}
	return records
}

// OmitMarkers leaves the records of some topics open when their transaction ends, as Kafka 4.4 does in a partition
// without a leader.
func (c *Cluster) OmitMarkers(topics ...string) { c.locked(func() { c.state.leaderless = topics }) }

// ExpireProducers makes all partitions forget their producers, as a day of silence does.
func (c *Cluster) ExpireProducers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.state.topics {
		for _, p := range t.partitions {
			clear(p.writers)
		}
	}
}

// Producers returns the number of producer ids that have been given out.
func (c *Cluster) Producers() (n int64) {
	c.locked(func() { n = c.state.producers })
	return n
}

// CreateTopic adds an empty topic.
func (c *Cluster) CreateTopic(name string, partitions int32, compacted bool) {
	c.locked(func() { c.state.createTopic(name, partitions, compacted) })
}

// Replicas returns the replication factor with which a client has created a topic, or 0 if it does not exist.
func (c *Cluster) Replicas(name string) (n int16) {
	c.locked(func() { n = cmp.Or(c.state.topics[name], new(topic)).replicas })
	return n
}

// AppendAt adds another producer's batch with a timestamp to each partition of a topic. Records leaves it out.
func (c *Cluster) AppendAt(name string, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.state.topics[name].partitions {
		c.state.topics[name].partitions[i].append(entry{batch: kmsg.RecordBatch{Magic: 2, ProducerID: -1, NumRecords: 1, MaxTimestamp: at.UnixMilli()}})
	}
}

// Compact lets the cleaner remove all that it may from a topic with one record in each batch: aborted and replaced
// records, and their markers. It also expires the transactional ids, as a week of silence does.
func (c *Cluster) Compact(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.expire()
	maps.DeleteFunc(c.state.transactions, func(_ string, t *transaction) bool { return t.partitions == nil })
	for i := range c.state.topics[name].partitions {
		p := &c.state.topics[name].partitions[i]
		newest := map[string]int64{}
		for _, e := range p.entries {
			if e.records != nil && !e.open && !e.aborted {
				newest[string(e.records[0].Key)] = e.batch.FirstOffset
			}
		}
		kept := map[int64]bool{} // by producer id: its last batch
		p.entries = slices.DeleteFunc(p.entries, func(e entry) bool {
			keep := e.open || e.batch.FirstOffset == p.end-1 || kept[e.batch.ProducerID] && e.records == nil ||
				e.records != nil && !e.aborted && newest[string(e.records[0].Key)] == e.batch.FirstOffset
			kept[e.batch.ProducerID] = keep && e.records != nil
			return !keep
		})
	}
}

// splitRecords reads the uncompressed records of a batch.
func splitRecords(raw []byte) (records []kmsg.Record, ok bool) {
	for len(raw) > 0 {
		length, n := kbin.Varint(raw)
		var r kmsg.Record
		if n <= 0 || length < 0 || n+int(length) > len(raw) || r.ReadFrom(raw[:n+int(length)]) != nil || int(r.OffsetDelta) != len(records) {
			return nil, false
		}
		records, raw = append(records, r), raw[n+int(length):]
	}
	return records, true
}
