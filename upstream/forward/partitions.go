package forward

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// This file keeps a source's positions in Kafka's partitions. Note.Offsets has them as "URL-ID TOPIC:INDEX:POSITION...",
// with the ClusterID in hexadecimal. An empty topic repeats the last.
//
// That text is saved before a forwarder's cursor passes the messages, and together with a loss that has shortened it.
// A power cut before that leaves the older positions: they lack the last batches, or show the same loss again.

const (
	// A note is saved every second while its source sends, so its size is bounded. Fewer marks make a resend begin earlier.
	savedPartitions = 64  // those written last
	savedMarks      = 256 // of all partitions
	// maxPartitions bounds those that are watched, since a template can make any number of topics.
	maxPartitions = 16384

	clusterFormat = "%x-%x"
	noLoss        = math.MaxInt64
)

// A ClusterID has hashes of a cluster's addresses and of its id. It is the same cluster if either is equal: it has
// been wiped, or has other addresses.
type ClusterID struct{ URL, ID uint32 }

func (c ClusterID) matches(other ClusterID) bool {
	return c.URL == other.URL || c.ID != 0 && c.ID == other.ID
}

// Partition returns the id of one of the cluster's partitions.
func (c ClusterID) Partition(topic string, index int32) LogID {
	return LogID{Queue: protocol.MessageQueue{Topic: topic, QueueID: index}, Destination: c.URL}
}

// Records are those that one partition has stored of a request, at the offsets [From, To).
type Records struct {
	Log      LogID
	From, To int64
}

// partitionPositions outlast the epochs of their source, whose State guards them.
type partitionPositions struct {
	cluster  ClusterID
	in       map[LogID]*Position // their sequences are ends of the partition
	lostFrom int64               // first offset of a loss that waits for applyPartitionLoss, or noLoss
}

// partitions returns the source's positions, without what the partitions are known to have lost. It may return nil.
func (s *State) partitions() *partitionPositions {
	s.applyCuts(0)
	s.ledger.tails.mu.Lock()
	defer s.ledger.tails.mu.Unlock()
	return s.ledger.tails.partitions[s.Source]
}

// partitionsIn is partitions, but begins new positions if the source has none at a cluster's addresses.
func (s *State) partitionsIn(cluster ClusterID) *partitionPositions {
	p := s.partitions()
	if p == nil || p.cluster.URL != cluster.URL {
		p = &partitionPositions{in: map[LogID]*Position{}, lostFrom: noLoss}
		s.ledger.tails.mu.Lock()
		defer s.ledger.tails.mu.Unlock()
		s.ledger.tails.partitions[s.Source] = p
	}
	p.cluster = cluster
	return p
}

// dropPartitions follows a handover. If the source came back, its old positions would hide the inherited ones.
func (s *State) dropPartitions() {
	s.ledger.tails.mu.Lock()
	defer s.ledger.tails.mu.Unlock()
	delete(s.ledger.tails.partitions, s.Source)
	delete(s.ledger.tails.unsaved, s.Source)
}

// StoredInPartitions records where the messages in [from, to) are stored.
func (s *State) StoredInPartitions(cluster ClusterID, from, to int64, stored []Records) {
	if !s.Source.Spooled() { // a dead letter's replay cannot be sent again
		return
	}
	p, tails, ends := s.partitionsIn(cluster), &s.ledger.tails, map[LogID]uint64{}
	for _, r := range stored {
		// Earlier records may be the source's too, if their position was not saved.
		if p.in[r.Log] == nil && tails.watch(r.Log, s.Source, maxPartitions) {
			p.in[r.Log] = &Position{Start: max(s.First, s.Site.First)}
			p.in[r.Log].extend(from, uint64(r.From))
		}
		tails.acknowledged(r.Log, r.To)
		ends[r.Log] = uint64(r.To)
	}
	for log, position := range p.in {
		position.Start = min(position.Start, from)
		for i := range position.Marks { // a failed request may have stored only some of these messages
			position.Marks[i].End = min(position.Marks[i].End, from)
		}
		position.extend(to, max(position.Top(), ends[log]))
	}
	if p.lostFrom == noLoss { // else only the old positions would show that loss after a crash
		s.Offsets = p.encode(tails)
	}
	for _, r := range stored {
		if tails.claim(r) { // either of the two may be the lost one
			tail := tails.Get(r.Log)
			s.ledger.Observe(r.Log, &tail, LogEnd{End: r.From})
		}
	}
}

func (p *partitionPositions) cut(cuts []cut) {
	for _, c := range cuts {
		if position := p.in[c.log]; position != nil && position.Top() > uint64(c.from) {
			p.lostFrom = min(p.lostFrom, position.Truncate(uint64(c.from)))
		}
	}
}

// LostInPartitions reports whether a partition has lost messages that the source's next request would overtake.
func (s *State) LostInPartitions() bool {
	p := s.partitions()
	return p != nil && p.lostFrom != noLoss
}

// AwaitOthersLosses gives other sources time to save their losses, unless this one has a loss too. Its records could fill the
// place of theirs, and a power cut would then leave no trace of those.
func (s *State) AwaitOthersLosses(ctx context.Context) {
	const maxWait = 5 * time.Second
	for !s.LostInPartitions() && s.ledger.tails.unsavedWithin(maxWait) && ctx.Err() == nil {
		wake.Sleep(ctx, cutRetry)
	}
}

// applyPartitionLoss has the lost messages sent again. It follows the check of the source's cursor: if that still
// covers them, they need a new epoch. They may also belong to an earlier one.
func (s *State) applyPartitionLoss() {
	if !s.LostInPartitions() {
		return
	}
	p := s.partitions()
	from := p.lostFrom
	p.lostFrom, s.Offsets = noLoss, p.encode(&s.ledger.tails)
	s.forgetOutcomes() // the loss may concern only messages that are stored but not accepted yet
	s.loseBehindCursor(from)
	s.ledger.tails.saved(s.Source)
}

// loadPartitions watches the positions in the ledger's notes. It must precede the first record of any source, which
// could fill the place of another's lost ones. The caller has locked no State.
func (c *Core) loadPartitions(ctx context.Context) error {
	if c.questions.Cluster == nil {
		return nil
	}
	return c.loading.Do(ctx, func() error {
		version := c.ledger.Handovers() + 1
		if c.loaded == version {
			return nil
		}
		identify := sync.OnceValues(func() (ClusterID, error) { return c.questions.Cluster(ctx) })
		for st := range c.ledger.allStates() {
			saved := decodePartitions(st.snapshot().Offsets)
			if len(saved.in) == 0 {
				continue
			}
			cluster, err := identify()
			if err != nil {
				return err
			}
			if saved.cluster.matches(cluster) {
				st.restorePartitions(cluster, saved.in)
			}
		}
		c.loaded = version
		return nil
	})
}

// restorePartitions gives an unlocked source its saved positions, except where it has newer ones.
func (s *State) restorePartitions(cluster ClusterID, saved map[LogID]*Position) {
	s.lock()
	defer s.unlock()
	p, tails := s.partitionsIn(cluster), &s.ledger.tails
	for log, position := range saved {
		log.Destination = cluster.URL
		if p.in[log] == nil && tails.watch(log, s.Source, maxPartitions) {
			p.in[log] = position
			tails.restore(log, position.Top(), time.Now(), "")
		}
	}
}

func (p *partitionPositions) encode(tails *Tails) string {
	saved := slices.Collect(maps.Keys(p.in))
	if len(saved) > savedPartitions {
		ackedAt := make(map[LogID]time.Time, len(saved)) // other sources change the tails during the sort
		for _, log := range saved {
			ackedAt[log] = tails.Get(log).AckedAt
		}
		slices.SortFunc(saved, func(a, b LogID) int { return ackedAt[b].Compare(ackedAt[a]) })
		saved = saved[:savedPartitions]
	}
	slices.SortFunc(saved, func(a, b LogID) int {
		return cmp.Or(cmp.Compare(a.Queue.Topic, b.Queue.Topic), cmp.Compare(a.Queue.QueueID, b.Queue.QueueID))
	})
	text := fmt.Appendf(nil, clusterFormat, p.cluster.URL, p.cluster.ID)
	for i, log := range saved {
		topic := log.Queue.Topic
		if i > 0 && topic == saved[i-1].Queue.Topic {
			topic = ""
		}
		text = fmt.Appendf(text, " %s:%d:%s", topic, log.Queue.QueueID, p.in[log].thinned(savedMarks/len(saved)).Encode())
	}
	return string(text)
}

// decodePartitions returns no positions for a malformed text, such as a position in a queue.
func decodePartitions(text string) (p partitionPositions) {
	header, list, _ := strings.Cut(text, " ")
	if _, err := fmt.Sscanf(header, clusterFormat, &p.cluster.URL, &p.cluster.ID); err != nil {
		return partitionPositions{}
	}
	p.in = map[LogID]*Position{}
	var topic string
	for entry := range strings.FieldsSeq(list) {
		fields := strings.Split(entry, ":")
		if len(fields) != 3 {
			return partitionPositions{}
		}
		topic = cmp.Or(fields[0], topic)
		index, err := strconv.ParseUint(fields[1], 10, 31)
		position := DecodePosition(fields[2])
		if err != nil || topic == "" || position.Top() > math.MaxInt64 {
			return partitionPositions{}
		}
		p.in[p.cluster.Partition(topic, int32(index))] = &position
	}
	return p
}
