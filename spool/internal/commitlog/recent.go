package commitlog

import (
	"sort"
	"sync"

	"github.com/sluicemq/sluice/protocol/message"
)

const (
	// recentCapacity is the number of summaries kept. It exceeds the usual lag of the dispatcher and the index.
	recentCapacity = 16 << 10
	// summariesPerRead bounds the result of SummaryReader.Read.
	summariesPerRead = 2 << 10
	summaryKeys      = 3
	tooManyKeys      = -1
)

// A Summary is what the dispatcher and the key index need to know about a record. While they keep
// up, they never read the log, where the first touch of a mapped page costs more than a whole append.
type Summary struct {
	Target      *Target // nil for the blank record at a segment's end
	Offset      int64
	QueueOffset int64
	StoreTime   int64
	TagsCode    int64
	hashes      [summaryKeys]int32
	Size        int32
	keyCount    int8 // number of hashes, or tooManyKeys
	Queued      bool // the record has a consume queue entry
}

// End returns the offset after the record.
func (s *Summary) End() int64 { return s.Offset + int64(s.Size) }

// KeyHashes returns the hashes for the key index. ok is false if they must be read from the record.
func (s *Summary) KeyHashes() (hashes []int32, ok bool) {
	if s.keyCount == tooManyKeys {
		return nil, false
	}
	return s.hashes[:s.keyCount], true
}

// recentRecords is a ring of the newest summaries, in log order. Some records have none.
type recentRecords struct {
	mu         sync.Mutex
	ring       []Summary // allocated by the first append
	begin, end int64     // summary n of [begin, end) is ring[n%recentCapacity]
}

func (r *recentRecords) at(n int64) *Summary { return &r.ring[uint64(n)%recentCapacity] }

// pushLocked returns the place for the next summary, and drops the oldest if the ring is full.
func (r *recentRecords) pushLocked() *Summary {
	if r.ring == nil {
		r.ring = make([]Summary, recentCapacity)
	}
	r.end++
	r.begin = max(r.begin, r.end-recentCapacity)
	return r.at(r.end - 1)
}

func (r *recentRecords) addRun(b *Batch, from, to int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := from; i < to; i++ {
		if e := &b.entries[i]; e.summarized {
			s := r.pushLocked()
			s.QueueOffset, s.Offset, s.StoreTime = message.SealedFields(b.buf[e.start:e.end])
			s.Target, s.TagsCode, s.Size, s.Queued = e.target, int64(e.tagsCode), int32(e.end-e.start), e.queued
			s.hashes, s.keyCount = e.hashes, e.keyCount
		}
	}
}

func (r *recentRecords) add(summaries []Summary) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range summaries {
		*r.pushLocked() = summaries[i]
	}
}

func (r *recentRecords) addBlank(from, to int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*r.pushLocked() = Summary{Offset: from, Size: int32(to - from)}
}

// ForgetSummaries makes the followers read the records appended so far from the log.
func (l *Log) ForgetSummaries() {
	l.recent.mu.Lock()
	defer l.recent.mu.Unlock()
	l.recent.begin = l.recent.end
}

// A SummaryReader follows the summaries of a log. One goroutine uses it at a time. The zero value is ready.
type SummaryReader struct {
	next int64 // ring position after the last read
	buf  []Summary
}

// Read returns the summaries of some consecutive records in [from, to), starting at from. They are
// valid until the next call. If it returns none, the caller must read the record with Scan.
func (s *SummaryReader) Read(l *Log, from, to int64) []Summary {
	r := &l.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	n := s.next
	if n < r.begin || n >= r.end || r.at(n).Offset != from {
		n = r.begin + int64(sort.Search(int(r.end-r.begin), func(i int) bool { return r.at(r.begin+int64(i)).Offset >= from }))
	}
	first := n
	for limit := min(r.end, n+summariesPerRead); n < limit && r.at(n).Offset == from && r.at(n).End() <= to; n++ {
		from = r.at(n).End()
	}
	s.buf, s.next = s.buf[:0], n
	for first < n { // twice if the ring wraps
		part := r.ring[first%recentCapacity:]
		part = part[:min(int64(len(part)), n-first)]
		s.buf, first = append(s.buf, part...), first+int64(len(part))
	}
	return s.buf
}
