package lanes

import "hash/maphash"

// mostKeys is how many keys of a latest-wins queue may be ahead of its backlog. The batch that
// reaches the number is still sent.
const mostKeys = 4096

// newest has, for each key that has overtaken, the offset of its newest message. A mistake here
// would cost a key its last value, so the hash has 128 bits and seeds that nobody knows.
type newest map[[2]uint64]int64

var keySeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func hashKey(key []byte) [2]uint64 {
	return [2]uint64{maphash.Bytes(keySeeds[0], key), maphash.Bytes(keySeeds[1], key)}
}

// note passes over messages without a key: they take nobody's place.
func (n newest) note(key []byte, offset int64) {
	if len(key) > 0 {
		h := hashKey(key)
		n[h] = max(n[h], offset)
	}
}

func (n newest) supersedes(key []byte, offset int64) bool { return n[hashKey(key)] > offset }

func (n newest) full() bool { return len(n) >= mostKeys }
