package client

import (
	"bytes"
	"math/bits"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

const (
	maxAsyncBatchBytes = 256 << 10
	minAsyncBatchBytes = 4 << 10 // the lowest limit that rejections can set

	// Bytes charged against MaxBufferedBytes beside the encoded messages.
	asyncEntryOverhead = 224 // an asyncEntry, its id and its offset id
	asyncKeyOverhead   = 96  // an orderingKey and its map entry
	asyncBatchOverhead = 1024

	batchEntryFraming = 22 // bytes that message.AppendBatchEntry adds

	// maxBornSkew is how many milliseconds earlier than its SendAsync a message's born timestamp can be.
	// The protocol has one timestamp for a whole batch.
	maxBornSkew = 100
)

// An asyncHeader holds the fields that all messages of a request share.
type asyncHeader struct {
	sysFlag    message.SysFlag
	reconsumed int32
	born       int64
	exactBorn  bool // the application set born
	noWait     bool
	alone      bool
	timer      bool
}

func asyncHeaderOf(m *Message, out *outgoing) asyncHeader {
	wait, set := message.Property(m.Properties, message.PropertyWait)
	// A broker learns the requester's connection, and stamps its cluster, only for a single message.
	_, request := message.Property(m.Properties, message.PropertyReplyToClient)
	_, prioritized := message.Property(m.Properties, message.PropertyPriority) // brokers ignore it in a batch
	return asyncHeader{
		sysFlag: out.sysFlag, reconsumed: out.reconsumed, born: out.born, exactBorn: m.BornTimestamp != 0,
		noWait: set && !bytes.EqualFold(wait, []byte("true")), alone: request || prioritized || Alone(m), timer: out.timer,
	}
}

// An asyncEntry is one message of a batch.
type asyncEntry struct {
	id    string
	key   *orderingKey // nil without an ordering key
	after func(SendResult, error)
	done  func(SendResult, error) // may be nil
	end   int                     // of its encoding in asyncBatch.body
}

// An asyncOutcome is the result of the entries from the previous outcome's end to this one's.
type asyncOutcome struct {
	end    int
	result SendResult
	err    error
}

// An asyncBatch is a sequence of messages that can share a request. The pipeline's mutex guards it while it
// waits in a lane. Then the lane owns it, and finally the callback goroutine.
type asyncBatch struct {
	asyncHeader
	topic    *asyncTopic
	sequence uint64
	deadline time.Time // of retries
	body     *[]byte   // in the batch encoding; nil once the batch is finished
	entries  []asyncEntry
	overhead int // bytes charged until the callbacks have run

	failures int // consecutive failed attempts
	outcomes []asyncOutcome
}

// accepts reports whether a message can join the batch.
func (b *asyncBatch) accepts(h *asyncHeader, out *outgoing, maxBytes int) bool {
	skew := int64(maxBornSkew)
	if h.exactBorn || b.exactBorn {
		skew = 0
	}
	return !b.alone && !h.alone && b.sysFlag == h.sysFlag && b.reconsumed == h.reconsumed && b.noWait == h.noWait &&
		max(h.born-b.born, b.born-h.born) <= skew &&
		len(*b.body)+encodedSize(out) <= maxBytes
}

func encodedSize(out *outgoing) int { return batchEntryFraming + len(out.body) + len(out.properties) }

// add encodes a message and returns the bytes to charge for it.
func (b *asyncBatch) add(out *outgoing, entry asyncEntry) int {
	size := encodedSize(out)
	b.body = growBatchBuffer(b.body, size)
	// prepare has checked the lengths, which are all that encoding can reject.
	*b.body, _ = message.AppendBatchEntry(*b.body, &Message{Flag: out.flag, Body: out.body, Properties: out.properties})
	entry.end = len(*b.body)
	b.entries = append(b.entries, entry)
	overhead := asyncEntryOverhead
	if entry.key != nil {
		overhead += asyncKeyOverhead + len(entry.key.name)
	}
	b.overhead += overhead
	return size + overhead
}

// request returns the request for entries[from:to]. It aliases the batch.
func (b *asyncBatch) request(from, to int) outgoing {
	start := 0
	if from > 0 {
		start = b.entries[from-1].end
	}
	out := outgoing{count: to - from, sysFlag: b.sysFlag, born: b.born, reconsumed: b.reconsumed, timer: b.timer, body: (*b.body)[start:b.entries[to-1].end]}
	if to-from == 1 {
		var m Message
		_, _ = message.NextBatchEntry(out.body, &m) // add encoded it
		out.single, out.flag, out.body, out.properties = true, m.Flag, m.Body, m.Properties
	} else if b.noWait {
		out.properties = message.AppendProperty(nil, message.PropertyWait, "false")
	}
	return out
}

// batchBuffers[i] holds buffers with a capacity of 1<<i, up to maxAsyncBatchBytes.
var batchBuffers [19]sync.Pool

// growBatchBuffer returns a buffer with the content of old, which may be nil, and space for n more bytes.
// Its capacity is less than twice that sum.
func growBatchBuffer(old *[]byte, n int) *[]byte {
	if old != nil {
		if n += len(*old); n <= cap(*old) {
			return old
		}
	}
	var grown *[]byte
	if class := bits.Len(uint(n - 1)); class < len(batchBuffers) {
		grown, _ = batchBuffers[class].Get().(*[]byte)
		n = 1 << class
	}
	if grown == nil {
		grown = new(make([]byte, 0, n))
	}
	if old != nil {
		*grown = append(*grown, *old...)
		releaseBatchBuffer(old)
	}
	return grown
}

func releaseBatchBuffer(buffer *[]byte) {
	if class := bits.Len(uint(cap(*buffer) - 1)); class < len(batchBuffers) {
		*buffer = (*buffer)[:0]
		batchBuffers[class].Put(buffer)
	}
}
