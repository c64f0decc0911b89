package held

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// A block is whole records in one zstd frame:
//
//	0 magic 4 | 4 CRC-32 4 | 8 block length 4 | 12 length of the records 4 | 16 last record's log offset 8 | 24 frame
//
// The frame has the records or, if the highest bit of their length is set, their columnar form.
// The CRC covers what follows it. Its initial value is the block's position, so the search after damage does not
// accept a block that is part of a message.
const (
	blockMagic     = "SLZ\x01"
	blockHeaderLen = 24
	// blockBytes bounds the records of a block, unless it has only one. A read of one record decompresses that
	// much, and a bad sector destroys about twice as much. Larger blocks hardly compress better.
	blockBytes = 32 << 10

	columnarFlag = 1 << 31
	maxFormBytes = 2 * blockBytes
	// A columnar block that shrinks by goodRatio is not compared with a plain one.
	goodRatio = 8
)

// The options of both coders are constant and valid. The decoder never exceeds the capacity of its buffer.
var decoder, _ = zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true))

// A blockEncoder compresses the blocks of one file.
type blockEncoder struct {
	zstd            *zstd.Encoder
	columns         *columnWriter // nil in version 1
	plain, columnar []byte        // frames
}

func newEncoder(columnar bool) *blockEncoder {
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderCRC(false), zstd.WithWindowSize(4*blockBytes), zstd.WithLowerEncoderMem(true))
	e := &blockEncoder{zstd: encoder}
	if columnar {
		e.columns = new(columnWriter)
	}
	return e
}

// frame returns the shorter frame of some records, which is valid until the next call, and columnarFlag or 0.
func (e *blockEncoder) frame(records []byte) (frame []byte, flag uint32) {
	if e.columns != nil && len(records) <= blockBytes {
		form, ok := e.columns.encode(records)
		if ok {
			e.columnar = e.zstd.EncodeAll(form, e.columnar[:0])
			frame = e.columnar
		}
	}
	if frame == nil || len(frame) > len(records)/goodRatio {
		e.plain = e.zstd.EncodeAll(records, e.plain[:0])
		if frame == nil || len(e.plain) <= len(frame) {
			return e.plain, 0
		}
	}
	return frame, columnarFlag
}

// appendBlock appends the block for a position in its file. last is the log offset of the last record.
func appendBlock(dst []byte, encoder *blockEncoder, records []byte, last, position int64) []byte {
	start, be := len(dst), binary.BigEndian
	frame, flag := encoder.frame(records)
	dst = append(append(dst, make([]byte, blockHeaderLen)...), frame...)
	block := dst[start:]
	copy(block, blockMagic)
	be.PutUint32(block[8:], uint32(len(block)))
	be.PutUint32(block[12:], uint32(len(records))|flag)
	be.PutUint64(block[16:], uint64(last))
	be.PutUint32(block[4:], blockCRC(block, int(position)))
	return dst
}

func blockCRC(block []byte, position int) uint32 {
	return crc32.Update(uint32(position), crc32.IEEETable, block[8:])
}

// blockAt returns the block at a position, unverified, or nil. It may fault.
func (c *Content) blockAt(position int) []byte {
	rest := c.records[position:]
	if len(rest) < blockHeaderLen || string(rest[:len(blockMagic)]) != blockMagic {
		return nil
	}
	size := int64(binary.BigEndian.Uint32(rest[8:]))
	if size < blockHeaderLen || size > int64(len(rest)) {
		return nil
	}
	return rest[:size]
}

// recentBlocks is a direct-mapped cache for the process. It knows a block by its bytes, so no entry is ever stale.
var recentBlocks [32]cachedBlock

type cachedBlock struct {
	mu             sync.Mutex
	position       int
	block, records []byte
}

// decode calls use with the records of the block at a position, unless that is damaged. They are valid only during
// the call. It may fault.
func (c *Content) decode(block []byte, position int, use func(records []byte)) {
	crc, size := binary.BigEndian.Uint32(block[4:]), int64(binary.BigEndian.Uint32(block[12:])&^columnarFlag)
	slot := &recentBlocks[crc%uint32(len(recentBlocks))]
	if size > blockBytes {
		slot = new(cachedBlock)
	}
	slot.mu.Lock()
	defer slot.mu.Unlock()
	if slot.position != position || !bytes.Equal(slot.block, block) {
		if size > c.Bytes || crc != blockCRC(block, position) {
			return
		}
		slot.position = -1
		slot.block = append(slot.block[:0], block...) // the decoder must not fault
		records, ok := decodeBlock(slot.block, slices.Grow(slot.records[:0], int(max(size, blockBytes))))
		if !ok || int64(len(records)) != size {
			return
		}
		slot.position, slot.records = position, records
	}
	use(slot.records)
}

var formBuffers = sync.Pool{New: func() any { return new([maxFormBytes]byte) }}

// decodeBlock returns the records of a block in buf, which is empty and has the capacity for them.
func decodeBlock(block, buf []byte) (records []byte, ok bool) {
	if binary.BigEndian.Uint32(block[12:])&columnarFlag == 0 {
		records, err := decoder.DecodeAll(block[blockHeaderLen:], buf)
		return records, err == nil
	}
	buffer := formBuffers.Get().(*[maxFormBytes]byte)
	defer formBuffers.Put(buffer)
	form, err := decoder.DecodeAll(block[blockHeaderLen:], buffer[:0])
	if err != nil {
		return nil, false
	}
	return appendRecords(buf, form)
}

// findInBlocks is hopTo for a compressed file. It copies the record, so that a reader keeps no block in memory.
func (c *Content) findInBlocks(position int, offset int64) (v message.View, ok bool) {
	// A page fault would keep its processor while it waits for the disk. Most blocks are within two pages.
	if at := len(c.index) + position; at < len(c.mapped) {
		segment.Populate(c.mapped, int64(at), int64(min(at+2*pageSize, len(c.mapped))))
	}
	block := c.blockAt(position)
	for block != nil && int64(binary.BigEndian.Uint64(block[16:])) < offset {
		position += len(block)
		block = c.blockAt(position)
	}
	if block != nil {
		c.decode(block, position, func(records []byte) {
			v, ok = findRecord(records, offset)
			ok = ok && v.Reset(slices.Clone(v.Bytes())) == nil
		})
	}
	return v, ok
}

// blockRecords is unit for a compressed file.
func (c *Content) blockRecords(position int) (records []byte, next int) {
	block := c.blockAt(position)
	if block != nil {
		c.decode(block, position, func(decoded []byte) { records = slices.Clone(decoded) })
	}
	if records != nil {
		return records, position + len(block)
	}
	next = c.nextPage(position) // which may fault
	if i := bytes.IndexByte(c.records[position+1:next], blockMagic[0]); i >= 0 {
		next = position + 1 + i
	}
	return nil, next
}
