// Package seed encodes what a leader sends to a follower besides its log: the seed, with which a
// follower begins at the log's start, and the description of what the leader retains.
// Integers are unsigned varints, and a topic is its length followed by its bytes.
//
// To apply a seed: remove the checkpoint; remove queues, index and held/; remove log and tombstones; write held/;
// verify the trailer; save the tombstones; create the first segment; save a checkpoint with units -1; fill the queues
// from held/ and the bounds; save a checkpoint. A power cut leaves a store that opens and can be seeded again, but
// only the caller knows that it is incomplete ("seeding" in replica.json).
package seed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// MaxLogOffset keeps sums of log offsets and sizes from overflowing.
const MaxLogOffset = 1 << 62

// A Position is an offset in a queue.
type Position struct {
	Topic  string
	Queue  int32
	Offset int64
}

func appendInts(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return b
}

func appendTopic(b []byte, topic string) []byte {
	return append(appendInts(b, int64(len(topic))), topic...)
}

func appendPosition(b []byte, p Position) []byte {
	return appendInts(appendTopic(b, p.Topic), int64(p.Queue), p.Offset)
}

type byteReader interface {
	io.Reader
	io.ByteReader
}

// A decoder reads fields and keeps the first error. After an error it returns zero values.
type decoder struct {
	r   byteReader
	err error
}

func (d *decoder) fail(err error) {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if d.err == nil {
		d.err = err
	}
}

// integer reads a number that must lie in [low, high].
func (d *decoder) integer(name string, low, high int64) int64 {
	if d.err != nil {
		return 0
	}
	v, err := binary.ReadUvarint(d.r)
	if err == nil && (v > math.MaxInt64 || int64(v) < low || int64(v) > high) {
		err = fmt.Errorf("%s is %d, want %d to %d", name, v, low, high)
	}
	if d.fail(err); err != nil {
		return 0
	}
	return int64(v)
}

func (d *decoder) fill(b []byte) {
	if d.err == nil {
		_, err := io.ReadFull(d.r, b)
		d.fail(err)
	}
}

func (d *decoder) topic() string {
	name := make([]byte, d.integer("the length of a topic", 1, math.MaxUint8))
	if d.fill(name); !commitlog.ValidTopic(string(name)) {
		d.fail(fmt.Errorf("%w: %q", commitlog.ErrBadTopic, name))
	}
	return string(name)
}

func (d *decoder) position() Position {
	return Position{d.topic(), int32(d.integer("a queue id", 0, math.MaxInt32)), d.integer("a queue offset", 0, checkpoint.MaxQueueOffset)}
}
