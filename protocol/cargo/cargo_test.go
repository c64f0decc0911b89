package cargo

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"runtime/debug"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

func sample() []byte {
	m := message.Message{QueueOffset: 7, BornTimestamp: -1, Flag: 3, SysFlag: message.MultiTags | message.BornHostV6,
		Body: bytes.Repeat([]byte("text "), 40), Properties: []byte("a\x01b\x02")}
	return AppendEntry(AppendEntry(nil, &m, -5), &message.Message{QueueOffset: 9}, 0)
}

// stored returns a message as a spool has it.
func stored() message.Message {
	return message.Message{
		Topic: "t", QueueOffset: 7, BornTimestamp: 1790000000000, StoreTimestamp: 1790000000003, SysFlag: message.MultiTags, CopyID: 1<<63 + 5,
		Body: []byte("a reading"), Properties: message.AppendProperty(nil, message.PropertyUniqueKey, "7F000001441D57C47376107D7EF101F1"),
		BodyCRC: crc32.ChecksumIEEE([]byte("a reading")) & 0x7FFFFFFF,
	}
}

func TestADerivedEntryHasTheFingerprintOfTheStoredMessage(t *testing.T) {
	for name, c := range map[string]struct {
		stored, forwarded func(*message.Message)
		derived           bool
	}{
		"unchanged":      {derived: true},
		"longest lag":    {stored: func(m *message.Message) { m.StoreTimestamp = m.BornTimestamp + maxLag }, derived: true},
		"longer lag":     {stored: func(m *message.Message) { m.StoreTimestamp = m.BornTimestamp + maxLag + 1 }},
		"born later":     {stored: func(m *message.Message) { m.StoreTimestamp = m.BornTimestamp - 1 }},
		"corrected time": {forwarded: func(m *message.Message) { m.BornShift = -2 }},
		"other body":     {forwarded: func(m *message.Message) { m.Body = []byte("rewritten") }},
		"other key":      {forwarded: func(m *message.Message) { m.Properties = nil }},
	} {
		m := stored()
		if c.stored != nil {
			c.stored(&m)
		}
		want := Fingerprint(&m)
		if c.forwarded != nil {
			c.forwarded(&m)
		}
		var got message.Message
		entry, explicit := AppendDerivedEntry(sample(), &m, want)[len(sample()):], AppendEntry(nil, &m, want)
		fingerprint, _, err := NextEntry(entry, &got)
		if err != nil || !bytes.Equal(AppendEntry(nil, &got, fingerprint), explicit) || bytes.Equal(entry, explicit) == c.derived {
			t.Errorf("%s: %x is read as %+v with %x: %v", name, entry, got, fingerprint, err)
		}
	}
}

// Both ends compute it, and cursors store it.
func TestTheFingerprintIsFixed(t *testing.T) {
	if got := Fingerprint(new(stored())); got != -1284323129787413532 {
		t.Errorf("got %d", got)
	}
}

// FuzzEntries: what is read is written as the same bytes.
func FuzzEntries(f *testing.F) {
	f.Add(sample())
	f.Add(sample()[:50])
	f.Add(AppendDerivedEntry(nil, new(stored()), Fingerprint(new(stored()))))
	f.Add(bytes.Repeat([]byte{0xFF}, EntryBytes))
	f.Fuzz(func(t *testing.T, body []byte) {
		var m message.Message
		fingerprint, rest, err := NextEntry(body, &m)
		if err != nil {
			return
		}
		write := AppendEntry
		if word := binary.BigEndian.Uint32(body[28:]); word&derived != 0 {
			write, m.CopyID, m.StoreTimestamp = AppendDerivedEntry, binary.BigEndian.Uint64(body[8:]), m.BornTimestamp+int64(word>>lagShift&maxLag)
		}
		if !bytes.Equal(append(write(nil, &m, fingerprint), rest...), body) {
			t.Errorf("read as %+v", m)
		}
	})
}

func FuzzDecompress(f *testing.F) {
	for _, kind := range []string{LZ4, Zstd} {
		packed, err := Compress(nil, kind, sample())
		if err != nil {
			f.Fatal(err)
		}
		f.Add(packed, uint16(len(sample())))
	}
	f.Fuzz(func(t *testing.T, packed []byte, size uint16) {
		for _, kind := range []string{LZ4, Zstd} {
			if plain, err := Decompress(nil, kind, packed, int(size)); err == nil && len(plain) != int(size) {
				t.Errorf("%s: %d bytes for %d", kind, len(plain), size)
			}
		}
	})
}

func TestDecompressTakesOnlyTheAnnouncedSize(t *testing.T) {
	plain := bytes.Repeat(sample(), 1000)
	for _, kind := range []string{LZ4, Zstd, LZ4} {
		packed, err := Compress(nil, kind, plain)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Decompress(nil, kind, packed, len(plain)); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%s: %d bytes, %v", kind, len(got), err)
		}
		for _, size := range []int{-1, 100, len(plain) - 1, len(plain) + 1, MaxPlain + 1} {
			if _, err := Decompress(nil, kind, packed, size); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s as %d bytes: %v", kind, size, err)
			}
		}
	}
}

// A stack that overflows ends the process, whoever recovers.
func TestEmptyLZ4FramesDoNotOverflowTheStack(t *testing.T) {
	defer debug.SetMaxStack(debug.SetMaxStack(4 << 20))
	frame, err := Compress(nil, LZ4, []byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	empty := bytes.Repeat([]byte("\x02\x21\x4C\x18"), 1<<18)
	for _, packed := range [][]byte{empty, append(frame, empty...)} {
		if _, err := Decompress(nil, LZ4, packed, 1); !errors.Is(err, ErrMalformed) {
			t.Errorf("as a landing: %v", err)
		}
		if _, err := message.Decompress(message.Compressed|message.CompressionLZ4, packed, 1); !errors.Is(err, message.ErrBadCompression) {
			t.Errorf("as a message: %v", err)
		}
	}
	for _, plain := range [][]byte{empty[:4], empty[:8], empty} {
		packed, _ := Compress(nil, LZ4, plain)
		if got, err := Decompress(nil, LZ4, packed, len(plain)); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%d bytes of them as content: %v", len(plain), err)
		}
	}
}
