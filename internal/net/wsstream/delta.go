package wsstream

import "bytes"

// A delta block codes each byte against the one at some distance before it, its prediction. Both ends learn which
// places of a frame change. So the constant parts take almost nothing, where DEFLATE pays about three bytes for each
// run between two changes.
//
// This file and rangecoder.go define the format. A change to either needs a new subprotocol.

const (
	// maxDelta bounds the content of a delta block, in bytes.
	maxDelta     = 1 << lengthBits
	lengthBits   = 11
	distanceBits = 13 // for Window
	// outcomeSpan is how far back the outcomes of predictions are kept, in bytes.
	outcomeSpan = 512
	// nearShift bounds the changes of the distance that have a short code. They follow a value of another length.
	nearShift = 8
)

// The outcomes of a prediction.
const (
	unknown   = iota // it was too long ago
	equal            // the byte is as predicted
	successor        // it is greater by 1, as in a counter
	different        // it follows as a literal, or is predicted from a new distance

	// A byte's record has its outcome in the low bits, then that of its prediction, and then that of the prediction's.
	records = 1 << 6
	steady  = equal<<4 | equal<<2 | equal
)

// A deltaModel is what both ends of a stream have learned from its delta blocks.
type deltaModel struct {
	distance int
	position int // bytes coded, modulo outcomeSpan
	records  [outcomeSpan]byte

	sameLength, rewind, near, steady probability

	equal      [2][records]probability // by whether the byte before was mispredicted, and by the prediction's record
	successor  [records]probability
	moves      [2]probability
	shift      [16]probability
	highNibble [byteClasses][16]probability // by the prediction's class
	lowNibble  [3][16]probability
}

// The classes of bytes.
const (
	binaryByte = iota
	digit
	hexLetter
	otherText
	byteClasses
)

func classOf(b byte) byte {
	switch {
	case b < ' ' || b > '~':
		return binaryByte
	case '0' <= b && b <= '9':
		return digit
	case 'A' <= b && b <= 'F':
		return hexLetter
	}
	return otherText
}

// A deltaCoder encodes or decodes one block.
type deltaCoder struct {
	rangeCoder
	*deltaModel
	text   []byte    // at most Window bytes: the stream's history, and then the block's content
	search *searcher // nil in a decoder
	missed byte      // 1 if the last byte was mispredicted
}

// codeStart codes the length of the content, and whether the distance rewinds to last, the length of the previous
// compressed block, or stays.
func (c *deltaCoder) codeStart(last, length int, rewind bool) int {
	if c.bit(&c.rewind, rewind) {
		c.distance = last
	}
	if c.bit(&c.sameLength, length == last) {
		return last
	}
	return c.number(lengthBits, length-1) + 1
}

// codeContent codes text[from:], and overwrites it with the bytes that the block stands for. It returns false if a
// distance leads outside the history, or an encoder finds that the predictions are too poor.
func (c *deltaCoder) codeContent(from int) bool {
	for i := from; i < len(c.text); {
		if c.distance < 1 || c.distance > i {
			return false
		}
		n := c.steadyRun(len(c.text) - i)
		run, prediction := c.text[i:i+n], c.text[i-c.distance:][:n]
		if n > 0 && c.bit(&c.steady, bytes.Equal(run, prediction)) {
			copy(run, prediction)
			for range n {
				c.record(steady)
			}
			i, c.missed = i+n, 0
			continue
		}
		for end := i + max(n, 1); i < end; i++ {
			if !c.codeByte(i) {
				return false
			}
		}
	}
	return true
}

// steadyRun returns how many of the next predictions have been right three times in a row, up to limit.
func (m *deltaModel) steadyRun(limit int) (n int) {
	for limit = min(limit, m.distance); n < limit && m.recordAt(n) == steady; {
		n++
	}
	return n
}

// recordAt returns the record of the prediction for the byte that is n after the next.
func (m *deltaModel) recordAt(n int) byte {
	if m.distance > outcomeSpan {
		return unknown
	}
	return m.records[(m.position+n-m.distance)&(outcomeSpan-1)]
}

func (m *deltaModel) record(r byte) {
	m.records[m.position] = r & (records - 1)
	m.position = (m.position + 1) & (outcomeSpan - 1)
}

func (c *deltaCoder) codeByte(i int) bool {
	b, predicted, past := &c.text[i], c.text[i-c.distance], c.recordAt(0)
	context := past
	if past == unknown {
		context = classOf(predicted) << 2 // no other record ends in unknown
	}
	if c.bit(&c.equal[c.missed][context], *b == predicted) {
		*b, c.missed = predicted, 0
		c.record(past<<2 | equal)
		return true
	}
	better := c.distance
	if c.search != nil {
		c.search.misses--
		if c.search.misses < 0 {
			return false
		}
		better = c.search.distance(c.text, i, c.distance)
	}
	outcome := byte(different)
	switch {
	case c.bit(&c.moves[c.missed], better != c.distance):
		c.codeDistance(better)
		if c.distance < 1 || c.distance > i {
			return false
		}
		*b, c.missed = c.text[i-c.distance], 0
	case c.bit(&c.successor[context], *b == predicted+1):
		*b, c.missed, outcome = predicted+1, 1, successor
	default:
		*b, c.missed = c.codeLiteral(*b, predicted), 1
	}
	c.record(past<<2 | outcome)
	return true
}

func (c *deltaCoder) codeDistance(distance int) {
	shift := distance - c.distance + nearShift
	if c.bit(&c.near, shift >= 0 && shift < 2*nearShift) {
		c.distance += int(c.nibble(&c.shift, byte(shift))) - nearShift
	} else {
		c.distance = c.number(distanceBits, distance-1) + 1
	}
}

func (c *deltaCoder) codeLiteral(b, predicted byte) byte {
	high, context := c.nibble(&c.highNibble[classOf(predicted)], b>>4), 0
	switch high {
	case '0' >> 4:
		context = 1
	case 'A' >> 4:
		context = 2
	}
	return high<<4 | c.nibble(&c.lowNibble[context], b)
}
