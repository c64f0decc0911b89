package kafka

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// The layout of a record batch.
const (
	lengthEnd   = 12 // the length counts what follows
	checksumEnd = 21 // the checksum covers what follows
	headerBytes = 61

	compressionBits   = 0x07
	compressedLZ4     = 3
	compressedZstd    = 4
	transactionalFlag = 0x10
	controlFlag       = 0x20

	noTimestamp = -1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A batch is the records of one request for one partition.
type batch struct {
	partition
	records []byte // encoded, not compressed
	count   int32
	slots   []int // of its messages in the request
	stamp   stamp
	before  *forward.Tail // of the partition when the batch was first sent
	// Of the response.
	sent bool
	end  int64 // offset after its last record
	err  error

	// For an idempotent producer.
	sequence   *sequence
	offsets    []int64 // of its messages, once its request has failed
	stampedAt  time.Time
	resends    int
	expired    bool  // it has gone again after producerLifetime
	trustedEnd int64 // of the partition just before that
}

// start returns the offset of the first record, which is negative if the broker has not stated it.
func (b *batch) start() int64 { return b.end - int64(b.count) }

func (b *batch) lastOffset() int64 { return b.offsets[len(b.offsets)-1] }

// status returns the outcome of the batch's first request outside a transaction.
func (b *batch) status() forward.Status {
	switch {
	case b.err == nil:
		return forward.Stored
	case b.sent && (!isResponse(b.err) || hasCode(b.err, mayBeStored...)):
		return forward.Unknown
	}
	return forward.Refused
}

// add appends a record, whose headers are the given properties.
func (b *batch) add(key, value, properties []byte, scratch *[]byte) {
	body := kbin.AppendVarint(append((*scratch)[:0], 0, 0), b.count) // no attributes, and the batch's timestamp
	body = kbin.AppendVarintBytes(body, key)
	body = append(kbin.AppendVarint(body, int32(len(value))), value...) // never null, which would delete the key
	var headers int32
	message.EachProperty(properties, func(_, _ []byte) bool { headers++; return true })
	body = kbin.AppendVarint(body, headers)
	message.EachProperty(properties, func(name, value []byte) bool {
		body = kbin.AppendVarintBytes(kbin.AppendVarintBytes(body, name), value)
		return true
	})
	b.records, *scratch = append(kbin.AppendVarint(b.records, int32(len(body))), body...), body
	b.count++
}

// A stamp has the fields of a batch's header that do not depend on its records.
type stamp struct {
	sequence      // all -1 without a producer id
	transactional bool
	timestamp     int64
	timeSource    timeSource
	compression   forward.Compression
}

// encode returns the batch as a broker stores it.
func (b *batch) encode(s stamp) []byte {
	header := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: b.count - 1, FirstTimestamp: s.timestamp, MaxTimestamp: s.timestamp,
		ProducerID: s.producerID, ProducerEpoch: s.epoch, FirstSequence: s.next, NumRecords: b.count, Records: b.records,
	}
	if packed := s.compression.Shrink(new([]byte), b.records); packed != nil {
		if header.Records, header.Attributes = packed, compressedZstd; s.compression == forward.LZ4 {
			header.Attributes = compressedLZ4
		}
	}
	if s.transactional {
		header.Attributes |= transactionalFlag
	}
	header.Length = int32(headerBytes - lengthEnd + len(header.Records))
	raw := header.AppendTo(make([]byte, 0, headerBytes+len(header.Records)))
	binary.BigEndian.PutUint32(raw[checksumEnd-4:], crc32.Checksum(raw[checksumEnd:], castagnoli))
	return raw
}

var errDamagedBatch = errors.New("a fetched record batch is damaged")

// splitBatches returns the whole batches of a fetch response, which may end in a partial one.
func splitBatches(raw []byte) (batches []kmsg.RecordBatch, err error) {
	for len(raw) >= lengthEnd {
		size := lengthEnd + int64(binary.BigEndian.Uint32(raw[lengthEnd-4:]))
		if size > int64(len(raw)) {
			break
		}
		var b kmsg.RecordBatch
		if size < headerBytes || b.ReadFrom(raw[:size]) != nil || b.Magic != 2 || b.LastOffsetDelta < 0 ||
			uint32(b.CRC) != crc32.Checksum(raw[checksumEnd:size], castagnoli) {
			return nil, errDamagedBatch
		}
		batches, raw = append(batches, b), raw[size:]
	}
	return batches, nil
}

// partitionOfKey is the choice of Kafka's Java producer: MurmurHash2 with its seed.
func partitionOfKey(key []byte, partitions int) int32 {
	const seed, m = 0x9747b28c, 0x5bd1e995
	h := seed ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := binary.LittleEndian.Uint32(key) * m
		h = h*m ^ (k^k>>24)*m
	}
	for i, c := range key {
		h ^= uint32(c) << (8 * i)
	}
	if len(key) > 0 {
		h *= m
	}
	h = (h ^ h>>13) * m
	return int32((h^h>>15)&math.MaxInt32) % int32(partitions)
}
