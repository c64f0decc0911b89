package held

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"iter"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// In a columnar file, each entry is followed by a Bloom filter and its CRC-32. The filter has the unique keys, keys and
// tags of the records up to the next entry's. It takes the place of the key index, at a tenth of the space.
const (
	filterBytes = 92
	filterLen   = filterBytes + crc32.Size
)

// keyBits returns the bits of a filter that stand for a key of a topic.
func keyBits(topic, key []byte) (bits [4]uint16) {
	hash := xxhash.Sum64(topic) + xxhash.Sum64(key)
	for i := range bits {
		bits[i] = uint16(hash>>(16*i)) % (8 * filterBytes)
	}
	return bits
}

// addToFilter adds the keys of some records to a filter, and updates its CRC.
func addToFilter(filter, records []byte) {
	var v message.View
	add := func(key []byte) {
		for _, bit := range keyBits(v.Topic(), key) {
			filter[bit/8] |= 1 << (bit % 8)
		}
	}
	for ; v.Reset(records) == nil; records = records[v.Size():] {
		message.EachProperty(v.Properties(), func(name, value []byte) bool {
			switch string(name) {
			case message.PropertyUniqueKey, message.PropertyTags:
				add(value)
			case message.PropertyKeys:
				for key := range bytes.SplitSeq(value, []byte{' '}) {
					add(key)
				}
			}
			return true
		})
	}
	binary.BigEndian.PutUint32(filter[filterBytes:], crc32.ChecksumIEEE(filter[:filterBytes]))
}

// Candidates yields the ranges of log offsets, newest first, in which a record of a topic may have a key or tag.
func (c *Content) Candidates(topic, key string) iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		bits, to, possible := keyBits([]byte(topic), []byte(key)), c.To, false
		for i := len(c.index)/c.entryLen() - 1; i >= 0; i-- {
			possible = possible || !c.Columnar || !c.excludes(i, bits)
			from, _, ok := c.parseEntry(i)
			if !ok {
				continue // its records join the range before them
			}
			if possible && from < to && !yield(from, to) {
				return
			}
			to, possible = from, false
		}
		if possible {
			yield(c.From, to)
		}
	}
}

// excludes reports whether the filter of entry i is intact and lacks one of some bits.
func (c *Content) excludes(i int, bits [4]uint16) bool {
	var fault error
	defer segment.CatchFault(&fault)
	filter := c.index[i*c.entryLen()+entryLen:]
	for _, bit := range bits {
		if filter[bit/8]&(1<<(bit%8)) == 0 {
			return binary.BigEndian.Uint32(filter[filterBytes:]) == crc32.ChecksumIEEE(filter[:filterBytes])
		}
	}
	return false
}
