package wsstream

// A probability is the chance of a 1 in units of 1/65536, minus one half. The zero value is even odds.
type probability int16

// A rangeCoder is a binary arithmetic coder. The same calls encode and decode, so a format is written down once:
// each takes the value to encode, which a decoder ignores, and returns the value that the stream has.
type rangeCoder struct {
	low, high uint32 // the interval, inclusive
	decoding  bool
	window    uint32 // a decoder's next four bytes
	data      []byte // an encoder's output, or the rest of a decoder's input, after which it reads zeros
}

func newRangeEncoder(dst []byte) rangeCoder { return rangeCoder{high: 1<<32 - 1, data: dst} }

func newRangeDecoder(src []byte) rangeCoder {
	c := rangeCoder{high: 1<<32 - 1, decoding: true, data: src}
	for range 4 {
		c.readByte()
	}
	return c
}

func (c *rangeCoder) readByte() {
	c.window <<= 8
	if len(c.data) > 0 {
		c.window, c.data = c.window|uint32(c.data[0]), c.data[1:]
	}
}

// bit codes a bit, and moves p towards it by 1/32 of the way.
func (c *rangeCoder) bit(p *probability, one bool) bool {
	chance := uint32(int32(*p) + 1<<15)
	middle := c.low + uint32(uint64(c.high-c.low)*uint64(chance)>>16)
	if c.decoding {
		one = c.window <= middle
	}
	if one {
		c.high, chance = middle, chance+(1<<16-1-chance)>>5
	} else {
		c.low, chance = middle+1, chance-chance>>5
	}
	*p = probability(int32(chance) - 1<<15)
	for c.low>>24 == c.high>>24 {
		if c.decoding {
			c.readByte()
		} else {
			c.data = append(c.data, byte(c.low>>24))
		}
		c.low, c.high = c.low<<8, c.high<<8|0xFF
	}
	return one
}

// nibble codes the low four bits of value, the highest first. Each has the bits before it as its context.
func (c *rangeCoder) nibble(tree *[16]probability, value byte) byte {
	node := byte(1)
	for mask := byte(8); mask > 0; mask >>= 1 {
		node = 2*node + bitValue(c.bit(&tree[node], value&mask != 0))
	}
	return node & 15
}

// number codes the low bits of value at even odds, the highest first.
func (c *rangeCoder) number(bits, value int) (result int) {
	for mask := 1 << (bits - 1); mask > 0; mask >>= 1 {
		var even probability
		result = 2*result + int(bitValue(c.bit(&even, value&mask != 0)))
	}
	return result
}

// finish returns an encoder's output.
func (c *rangeCoder) finish() []byte {
	if c.low == 0 {
		return c.data
	}
	return append(c.data, byte(c.high>>24))
}

func bitValue(one bool) byte {
	if one {
		return 1
	}
	return 0
}
