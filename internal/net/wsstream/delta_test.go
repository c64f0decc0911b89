package wsstream

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// frameOf returns a header with a counter, eight random bytes, and a reading whose values vary in length.
func frameOf(random *rand.Rand, i, layout int) []byte {
	p := binary.BigEndian.AppendUint32([]byte("\x00\x00\x01\x63\x01\x00\x00\xa7"), uint32(i))
	p = fmt.Appendf(p, "\x00\x05topic\x00\x00\x00\x06line-%d\x00\x06source\x00\x00\x00\x20SVNRB7AAW3TECS4E/core/line-%[1]d/2/0", layout)
	p = binary.BigEndian.AppendUint64(p, random.Uint64())
	names := [...]string{"temperature", "bar", "revolutions per minute", "level", "flow in litres", "volt"}
	for field := range 2 + layout {
		p = fmt.Appendf(p, `"%s": %d, `, names[(layout+field)%len(names)], random.IntN(200))
	}
	return p
}

func kindOf(block []byte) uint64 {
	prefix, _ := binary.Uvarint(block)
	return prefix % kinds
}

func TestFramesOfKnownLayoutsTakeLessThanWithDEFLATE(t *testing.T) {
	for _, layouts := range []int{1, 4} {
		random, d, old := rand.New(rand.NewPCG(1, 2)), Deflater{Keep: Window}, Deflater{Keep: Window}
		var blocks, deflated []byte
		for i := range 500 {
			p := frameOf(random, i, i%layouts)
			blocks, deflated = d.AppendSimilar(blocks, p), old.Append(deflated, p)
		}
		want, err := inflate(deflated)
		got, deltaErr := inflate(blocks)
		if err != nil || deltaErr != nil || !bytes.Equal(got, want) || 4*len(blocks) > 3*len(deflated) {
			t.Errorf("%d layouts: %d bytes, and %d with DEFLATE: %v, %v", layouts, len(blocks), len(deflated), err, deltaErr)
		}
	}
}

func TestContentWithoutALayoutIsRarelyTried(t *testing.T) {
	source, d, p, tried := rand.NewChaCha8([32]byte{}), Deflater{Keep: Window}, make([]byte, 300), 0
	for range 1000 {
		if d.delta == nil || d.delta.skip == 0 {
			tried++
		}
		_, _ = source.Read(p)
		if block := d.AppendSimilar(nil, p); kindOf(block) != deflateBlock {
			t.Fatalf("random bytes became %x", block)
		}
	}
	var block []byte
	for range maxPause + 1 {
		block = d.AppendSimilar(block[:0], p)
	}
	if tried > 12 || kindOf(block) != deltaBlock {
		t.Errorf("tried %d blocks; a repeated one became %x", tried, block)
	}
}

func TestStreamsWithAllKindsOfBlockKeepTheirContent(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	var streams [len(encoders) + 2]struct {
		Deflater
		blocks, want []byte
	}
	var seen [deltaBlock + 1]int
	for n := range 6000 {
		i := random.IntN(len(streams))
		s, p := &streams[i], frameOf(random, n, random.IntN(1+i))
		if random.IntN(20) == 0 {
			p = bytes.Repeat(p, 100)[:max(Window>>random.IntN(14)-random.IntN(3), 0)]
		}
		s.Keep, s.want = Window>>(i%4), append(s.want, p...)
		start := len(s.blocks)
		switch random.IntN(10) {
		case 0:
			s.blocks = s.AppendPlain(s.blocks, p)
		case 1:
			s.blocks = s.Append(s.blocks, p)
		default:
			s.blocks = s.AppendSimilar(s.blocks, p)
		}
		seen[kindOf(s.blocks[start:])]++
	}
	for i, s := range streams {
		if got, err := inflate(s.blocks); err != nil || !bytes.Equal(got, s.want) {
			t.Errorf("stream %d has changed: %v", i, err)
		}
	}
	if slices.Min(seen[:]) < 500 {
		t.Errorf("blocks of each kind: %v", seen)
	}
}

// Released peers decode with this format, so these bytes must keep their meaning.
func TestTheFormatOfDeltaBlocksIsFixed(t *testing.T) {
	const stream = "" +
		"c5026260604c66646058ce0002ac25f90599c90c0c0c6c399979a9ba060c6cc5f9a545c9a90c0c0c0ac1617e414ee68e8ee1c621aecec126aefac9f945a9fa1075fa46fa" +
		"065ebbeeba3a739aec502a49cd2d482d4a2c292d4a55b2523033d151504a4a2c52b252303430d3510000507c9002b204c1000209c306f211ae8f9d017571ef2725f2d9bd" +
		"844d80462a6dbd2bb2c5d71672fd459da5b24aca73e095a99a938d4183f66a2d76def29d716269e318015caf6ba7e3907f47876fdabc3c84db139d9686385e55c985603b" +
		"46188faa942c18bcfa69ccc20be620b22cb9efb5358e7145cd566d34fd14960144f7e22e68d43b91ad1340df70f8706fdf79b8e658d6c8c1dd693b94ae592eada89659ce" +
		"286b3d533774bc1a8553d10196b00ea6221068a2d5060a828590c577a6649c2b24fcb37946897f26d50fb02c322dadf86f117f8663c4e53def1552a5260eb40f0c550737" +
		"7656a0b7f0dd719d876ebf0389d00142720617ba338c88748611c8190d2d162d33a47eafc26db7a1b93192e58606e63a0a4a6939f9e50a99790a39992545a9c5a0703231" +
		"d451502acbcf2951b2523034d3510000d1019871740f7e00931e004dcb17f07a106de3da26b85eaa3a4a4940b602d1ad1cf537586d19cf740662843e89212965c2bed0e0" +
		"913f80082dcb50b3c958d69ad93894b029d2844d9d7a075ef4207210264336fa4c14184f3930f23d31bf60735b539ed4b5ffed333147f3fcefebc18086b4c66b230e33ea" +
		"fd37c91a8c4aa0370ac48c74e5caef7bab269739f4492e20ef1414f34b4250a2b678d0243ccd52b3e5bbae4eeeddc22914114ac2d855b655cd41a7c0bc7785e7432c2a42" +
		"99e4eda17516238c508d4a35a9ffe42b3bc61b3f145ebece683d6c2b9d2c16e9dbec73e2e844d32446ea3ea432aee0ca669ceb68087be8d259c0ed5b5132b11631f8c600" +
		"21eca3c9a3d1aca9b1b52cb33837e9bda394359a7db60f80b72fb51a6f5fd423a685566c618b4cc1f432b6f8eeafe328c97e3c36284354444de8"
	random := rand.New(rand.NewPCG(5, 6))
	var want []byte
	for i := range 24 {
		want = append(want, frameOf(random, i, i/8%2*(i%4))...)
	}
	blocks, _ := hex.DecodeString(stream)
	if got, err := inflate(blocks); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %q and %v", got, err)
	}
}

func TestBadDeltaBlocksAreRejected(t *testing.T) {
	const text = "a reading"
	block := func(last, length int, rewind bool) []byte {
		c := deltaCoder{rangeCoder: newRangeEncoder(nil), deltaModel: new(deltaModel)}
		c.codeStart(last, length, rewind)
		d, content := Deflater{Keep: Window}, c.finish()
		var blocks []byte
		if last > 0 {
			blocks = d.Append(nil, bytes.Repeat([]byte(text), Window)[:last])
		}
		return append(appendPrefix(blocks, deltaBlock, len(content)), content...)
	}
	for name, c := range map[string]struct{ last, length int }{
		"empty": {0, 0}, "no history": {0, 5}, "too long": {maxDelta + 1, maxDelta + 1}, "beyond the window": {Window, 1},
	} {
		if got, err := inflate(block(c.last, c.length, true)); len(got) != c.last || !errors.Is(err, ErrBlock) {
			t.Errorf("%s: got %d bytes and %v", name, len(got), err)
		}
	}
	if got, err := inflate(block(len(text), 5, false)); string(got) != text || !errors.Is(err, ErrBlock) {
		t.Errorf("no distance: got %q and %v", got, err)
	}
}

func TestADeltaBlockAllocatesNothingAtItsSender(t *testing.T) {
	d, p, block := Deflater{Keep: Window}, frameOf(rand.New(rand.NewPCG(1, 2)), 0, 0), make([]byte, 0, Window)
	d.AppendSimilar(block, p)
	if n := testing.AllocsPerRun(100, func() { p[11]++; block = d.AppendSimilar(block[:0], p) }); n > 0 || kindOf(block) != deltaBlock {
		t.Errorf("%v allocations for %x", n, block)
	}
}

// The input is a stream to decode, and a series of edits: a place, a byte, and what to do with it.
func FuzzDeltas(f *testing.F) {
	f.Add([]byte("\x05\xff\x08\x80\x01\x10a\x00\x20b\x81\x03c\xc2"))
	f.Fuzz(func(t *testing.T, input []byte) {
		d, p := Deflater{Keep: 1 << 10}, frameOf(rand.New(rand.NewPCG(1, 2)), 0, 3)
		blocks, want := d.AppendSimilar(nil, p), slices.Clone(p)
		if got, _ := inflate(slices.Concat(blocks, input)); len(got) > len(p)+len(input)*Window/2 {
			t.Errorf("%d bytes have become %d", len(input), len(got))
		}
		for input = input[:min(len(input), 3000)]; len(input) >= 3; input = input[3:] {
			at := int(input[0]) % len(p)
			p = slices.Replace(p, at, min(at+int(input[2]&7), len(p)), bytes.Repeat(input[1:2], 1+int(input[2]>>3&7))...)
			if input[2] >= 0x80 {
				blocks, want = d.AppendSimilar(blocks, p), append(want, p...)
			}
		}
		if got, err := inflate(blocks); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the stream has changed: %v", err)
		}
	})
}
