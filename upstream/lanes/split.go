package lanes

import (
	"hash/crc32"
	"math"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/streams"
)

// The tracks of a queue, see forward.Source.
const (
	mainTrack = iota
	liveTrack
	replayTrack
	revivedTrack
)

const (
	openEnd     = math.MaxInt64
	keyMapBytes = 4096
)

// A split is a stretch of a queue whose messages overtake those before it, on the live track.
// Which of them do follows from the split and the message alone, so it is the same after a crash.
type split struct {
	From  int64          `json:"from"`
	To    int64          `json:"to"` // openEnd while new messages join it
	Order streams.Order  `json:"order"`
	Key   string         `json:"key"`             // the property
	Field bodyfield.Path `json:"field,omitempty"` // see keySource
	Stay  keyMap         `json:"stay,omitempty"`  // under OrderKey, the keys that had a backlog
}

// whole tells whether all its messages overtake.
func (s *split) whole() bool { return s.Order != streams.OrderKey }

func (s *split) keyOf(properties []byte) []byte {
	key, _ := message.Property(properties, s.Key)
	return key
}

// track is that of a message in the split; nil is the queue outside of any.
func (s *split) track(properties []byte) int {
	if s != nil && (s.whole() || !s.Stay.has(s.keyOf(properties))) {
		return liveTrack
	}
	return mainTrack
}

func (s *split) fits(p *streams.Policy) bool {
	return s.Order == p.Order && s.keySource() == keySourceOf(p)
}

func (s *split) keySource() keySource { return keySource{s.Key, s.Field} }

// A keyMap has a bit for each hash of a key. A key that is in it by mistake only waits longer.
type keyMap []byte

func (m keyMap) place(key []byte) (index uint32, mask byte) {
	bit := crc32.ChecksumIEEE(key) % uint32(8*len(m))
	return bit / 8, 1 << (bit % 8)
}

func (m keyMap) add(key []byte) {
	index, mask := m.place(key)
	m[index] |= mask
}

func (m keyMap) has(key []byte) bool {
	if len(m) == 0 {
		return true
	}
	index, mask := m.place(key)
	return m[index]&mask != 0
}
