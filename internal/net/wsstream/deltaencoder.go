package wsstream

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// A deltaEncoder makes the delta blocks of one stream.
type deltaEncoder struct {
	model deltaModel
	searcher
	// After a failure, skip blocks are not tried. pause grows with failures and shrinks with successes, so that
	// content without a fixed layout takes little more time than DEFLATE alone.
	skip, pause int
}

const maxPause = 255

// encode appends a delta block without its prefix. text ends with a copy of content. If the predictions are poor,
// it reports false, and the model stays as it was.
func (e *deltaEncoder) encode(dst, text, content []byte) (out []byte, ok bool) {
	saved, from, last := e.model, len(text)-len(content), int(e.lengths[0])
	e.misses = 48 + len(content)/8 // beyond that, DEFLATE may be shorter
	c := deltaCoder{rangeCoder: newRangeEncoder(dst), deltaModel: &e.model, text: text, search: &e.searcher}
	c.codeStart(last, len(content), agreement(text, from, last) >= agreement(text, from, e.model.distance))
	if !c.codeContent(from) || !bytes.Equal(text[from:], content) {
		copy(text[from:], content)
		e.model, e.skip, e.pause = saved, e.pause, min(2*e.pause+1, maxPause)
		return dst, false
	}
	e.pause = e.pause * 7 / 8
	e.addBlock(len(content))
	return c.finish(), true
}

// A searcher chooses the distances of an encoder of delta blocks. It is no part of the format.
type searcher struct {
	lengths [32]uint16 // of the last blocks in the history, the newest first
	misses  int        // mispredictions that the current block may still have
}

// lookahead is the number of bytes by which distances are compared.
const lookahead = 24

func (s *searcher) addBlock(length int) {
	copy(s.lengths[1:], s.lengths[:])
	s.lengths[0] = uint16(length)
}

// distance returns one that predicts text[i], and clearly more of what follows than current does, or else current.
// It tries those near current, and those that lead to the same place in an earlier block.
func (s *searcher) distance(text []byte, i, current int) int {
	best, most, enough := current, agreement(text, i, current), min(lookahead, len(text)-i)/2
	try := func(distance, cost int) {
		if distance < 1 || distance > i || text[i-distance] != text[i] {
			return
		}
		gain := agreement(text, i, distance) - cost
		if gain > most {
			best, most = distance, gain
		}
	}
	if most > enough {
		return current
	}
	for shift := -nearShift; shift < nearShift; shift++ {
		try(current+shift, 2)
	}
	distance := 0
	for _, length := range s.lengths {
		distance += int(length)
		try(distance, 3)
	}
	return best
}

// agreement counts the bytes of the lookahead from text[i] that a distance predicts.
func agreement(text []byte, i, distance int) (n int) {
	const lowBits = 0x7F7F7F7F7F7F7F7F
	if distance < 1 || distance > i {
		return 0
	}
	a, b := text[i:min(i+lookahead, len(text))], text[i-distance:]
	for ; len(a) >= 8; a, b = a[8:], b[8:] {
		x := binary.LittleEndian.Uint64(a) ^ binary.LittleEndian.Uint64(b)
		n += bits.OnesCount64(^(x&lowBits + lowBits | x | lowBits)) // the zero bytes of x
	}
	for k := range a {
		n += int(bitValue(a[k] == b[k]))
	}
	return n
}
