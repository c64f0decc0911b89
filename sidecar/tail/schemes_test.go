package tail

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRotationsWithUnusualNamesAreRead(t *testing.T) {
	for _, names := range [][]string{
		{"app.log.30-Mar-2026", "app.log.31-Mar-2026", "app.log.01-Apr-2026", "app.log.02-Apr-2026"},
		{"app.log.2026-03-01-AM", "app.log.2026-03-01-PM", "app.log.2026-03-02-AM", "app.log.2026-03-02-PM"},
		{"app.log.Sat", "app.log.Sun", "app.log.Mon", "app.log.Tue"},
		{"app.log.8.bak", "app.log.9.bak", "app.log.10.bak", "app.log.11.bak"},
		{"20260301-app.log", "20260302-app.log", "20260303-app.log", "20260304-app.log"},
		{"@400000006a0b.s", "@400000006a1c.s", "@400000006a2d.s", "@400000006b00.s"},
	} {
		for _, compress := range []bool{false, true} {
			t.Run(fmt.Sprint(names[0], " ", compress), func(t *testing.T) {
				h := newHost(t, "app.log")
				h.skipSyncs()
				h.tick = time.Millisecond
				h.write(names[0], "history\n")
				h.write("app.log", "a\n")
				h.expect("a")
				h.stop()
				for i, name := range names[1:] {
					h.write("app.log", fmt.Sprintln(i))
					h.move("app.log", name)
					if compress {
						h.compress(name, func() {})
					}
					h.write("20260309-db.log", "another log\n")
				}
				h.write("app.log", "b\n")
				h.expect("a", "0", "1", "2", "b")
				h.stop()
				if !compress {
					h.compress(names[2], func() {})
				}
				h.idle()
				h.expect("a", "0", "1", "2", "b")
				h.expectGaps()
			})
		}
	}
}

func TestSaveByAnEditorThatKeepsABackupRepeatsNothing(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", "a\nb\n")
	h.read()
	h.write("app.log", "c\n")
	h.move("app.log", "app.log~")
	h.write("app.log", "a\n")
	h.door.stale = true
	h.door.scan()
	h.write("app.log", "b\nc\nd\n")
	h.expect("a", "b", "c", "d")
	h.write("app.log~", "e\n") // the program still has the old file open
	h.expect("a", "b", "c", "d", "e")
	h.stop()
	h.move("app.log", "app.log~")
	h.write("app.log", h.content("app.log~")+"f\n")
	h.expect("a", "b", "c", "d", "e", "f")
	h.expectGaps()
}

func TestFromEndKeepsAnIncompleteLineWhole(t *testing.T) {
	for _, e := range []encoding{plain, utf16LE, utf16BE} {
		for _, history := range []string{"", "old\n", strings.Repeat("old\n", 50000)} {
			h := newHost(t, "*.log")
			h.skipSyncs()
			h.o.Sources[0].FromEnd = true
			h.write("app.log", string(e.byteOrderMark())+encodeASCII(e, history+"half a"))
			h.expect()
			h.write("app.log", encodeASCII(e, " line\n"))
			h.expect("half a line")
		}
	}
}

func encodeASCII(e encoding, text string) string {
	var b []byte
	for _, c := range []byte(text) {
		b = append(b, map[encoding][]byte{plain: {c}, utf16LE: {c, 0}, utf16BE: {0, c}}[e]...)
	}
	return string(b)
}

func TestUTF16WithoutAMarkIsNotGuessed(t *testing.T) {
	h := newHost(t, "*.log")
	h.write("app.log", encodeASCII(utf16LE, "okay\n"))
	h.expect(encodeASCII(utf16LE, "okay"))
	for _, text := range []string{"a\x00b\n", "key\x00value\x00x\x00y\n", "a\x00\x00\x00b\x00\x00\x00c\x00\x00\x00\n", "\x01\x00\x02\x00\x03\x00\x04\x00\n"} {
		if e := detectEncoding([]byte(text), plain); e != plain {
			t.Errorf("%q is detected as %s", text, e)
		}
	}
}
