package charset

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

func TestAMarkOrTheDeclaredCharsetDecides(t *testing.T) {
	for _, c := range []struct{ declared, data, want string }{
		{"", "caf\xe9\x00\xff", "caf\xe9\x00\xff"},
		{"", "a\x00b\x00", "a\x00b\x00"},
		{"utf-8", "caf\xe9", "caf\xe9"},
		{"utf8", "caf\xe9", "caf\xe9"},
		{"us-ascii", "café", "café"},
		{"latin1", Mark + "é\xe9", Mark + "é\xe9"},
		{"latin1", "\xff\xfe\xe9\x00", "é"},
		{"unknown", "\xfe\xff\x00\xe9\xd8\x3d\xde\x00", "é😀"},
		{"", "\xff\xfe", ""},
		{"", "\xff\xfe\x3d\xd8a\x00b", "\ufffda\ufffd"},
		{"iso-8859-1", "\xe9 \x80", "é €"},
		{"iso-8859-1", "é", "Ã©"},
		{"gbk", "\xc9\xcf", "上"},
		{"utf-16", "a\x00", "a"},
		{"utf-16be", "\x00a", "a"},
	} {
		decoder, err := NewDecoder(c.declared, []byte(c.data))
		got := c.data
		if decoder != nil {
			got = string(decoder.Append(nil, []byte(c.data)))
		}
		if err != nil || got != c.want {
			t.Errorf("%q as %q is %q, %v; want %q", c.data, c.declared, got, err, c.want)
		}
	}
}

func TestUnsupportedCharsetsAreErrors(t *testing.T) {
	for _, c := range []struct{ declared, data string }{
		{"utf-32", "a\x00\x00\x00"},
		{"iso-2022-kr", "a"},
		{"", markUTF32LE + "a\x00\x00\x00"},
		{"", markUTF32BE + "\x00\x00\x00a"},
	} {
		if _, err := NewDecoder(c.declared, []byte(c.data)); err == nil {
			t.Errorf("%q as %q is accepted, want an error", c.data, c.declared)
		}
	}
}

func TestDecodeExactly(t *testing.T) {
	for data, want := range map[string]string{"\xff\xfe": "", "\xff\xfe\xfd\xff": "\ufffd", "\xfe\xff\xfe\xff\x00a": Mark + "a", "\xe9": "\xe9"} {
		if got, err := DecodeExactly([]byte(data)); err != nil || string(got) != want {
			t.Errorf("%q is %q, %v; want %q", data, got, err, want)
		}
	}
	for _, data := range []string{"\xff\xfea", "\xff\xfe\x3d\xd8", "\xfe\xff\xde\x00\x00a"} {
		if got, err := DecodeExactly([]byte(data)); !errors.Is(err, errDamaged) {
			t.Errorf("%q is %q, %v; want %v", data, got, err, errDamaged)
		}
	}
}

func TestAReaderReturnsALineWithoutWaitingForMore(t *testing.T) {
	for data, want := range map[string]string{"1\n": "1\n", "\xff\xfe\x3d\xd8\x00\xde\n\x00": "😀\n"} {
		synctest.Test(t, func(t *testing.T) {
			silent, _ := io.Pipe()
			r, err := NewReader(iotest.OneByteReader(io.MultiReader(strings.NewReader(data), silent)))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := bufio.NewReader(r).ReadString('\n'); err != nil || got != want {
				t.Errorf("%q is %q, %v; want %q", data, got, err, want)
			}
		})
	}
}
