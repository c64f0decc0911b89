package tail

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const stamp = "2026-03-01T10:00:00.123456789Z"

func cri(lines ...string) string {
	return stamp + " " + strings.Join(lines, "\n"+stamp+" ") + "\n"
}

func docker(stream, text string) string {
	return fmt.Sprintf(`{"log":%q,"stream":%q,"time":%q}`+"\n", text, stream, stamp)
}

// A sample is the content of a file and its messages, as "stream:body", with "+" if one is continued.
type sample struct {
	format         Format
	start, content string
	want           []string
}

var samples = map[string]sample{
	"UTF-8 mark": {content: "\ufeffa\r\nb\n", want: []string{":a", ":b"}},
	"UTF-16LE":   {content: encode(utf16LE, "\ufeff上 😀\r\n\n一Āਊ\n"), want: []string{":上 😀", ":一Āਊ"}},
	"UTF-16BE":   {content: encode(utf16BE, "\ufeff上 😀\r\n\n一Āਊ\n"), want: []string{":上 😀", ":一Āਊ"}},
	"long UTF-16": {
		content: encode(utf16LE, "\ufeff"+strings.Repeat("x", 23)+"😀"+strings.Repeat("上", 7)+"\n"),
		want:    []string{":" + strings.Repeat("x", 23) + "+", ":😀上上上上上上+", ":上"},
	},
	"unpaired surrogate": {content: "\xff\xfe\x00\xd8a\x00\n\x00", want: []string{":\ufffda"}},
	"multi-line": {
		start: `^\d`, content: " orphan\n1 a\n at b\n\n at c\n\n2 d\n3 is long enough\n to be cut here\n4\n",
		want: []string{": orphan", ":1 a\n at b\n\n at c", ":2 d", ":3 is long enough+", ": to be cut here", ":4"},
	},
	"before a first match": {start: `^\d`, content: "a\n\nb\n1\nc\n", want: []string{":a", ":b", ":1\nc"}},
	"long line before a first match": {
		start: `^\d`, content: strings.Repeat("x", 25) + "\na\nb\n",
		want: []string{":" + strings.Repeat("x", 24) + "+", ":x", ":a", ":b"},
	},
	"rest of a long message": {
		start: `^\d`, content: "1 is long enough\n to be cut\n a\n b\n2 has exactly this limit\n\n c\n d\n",
		want: []string{":1 is long enough+", ": to be cut\n a\n b", ":2 has exactly this limit", ": c\n d"},
	},
	"paragraphs": {start: `^$`, content: "a\nb\n\nc\nd\n\ne\nf\n", want: []string{":a", ":b", ":c\nd", ":e\nf"}},
	"CRI before a first match": {
		format: CRI, start: `^\d\d`,
		content: cri("stderr P 1", "stdout P a", "stderr F 2", "stdout F 34", "stdout F b", "stderr F c", "stdout F d"),
		want:    []string{"stdout:a34", "stdout:b", "stdout:d", "stderr:12\nc"},
	},
	"Docker before a first match": {
		format: Docker, start: `^\d`,
		content: docker("stdout", "1\n") + docker("stderr", "a\n") + docker("stderr", "b\n") + "x\ny\n" + docker("stdout", "c\n"),
		want:    []string{"stderr:a", "stderr:b", ":x", ":y", "stdout:1\nc"},
	},
	"CRI": {
		format:  CRI,
		content: cri("stdout P a", "stderr P x", "stdout F  b", "stdout P c", "stderr F:more y", "stdout F", "stdout F ") + "no stdout F line\n",
		want:    []string{"stdout:a b", "stderr:xy", "stdout:c", ":no stdout F line"},
	},
	"long CRI": {
		format: CRI, content: cri("stdout P "+strings.Repeat("a", 30), "stderr F x", "stdout F b"),
		want: []string{"stderr:x", "stdout:" + strings.Repeat("a", 24) + "+", "stdout:aaaaaa+", "stdout:b"},
	},
	"multi-line CRI": {
		format: CRI, start: `^\d`,
		content: cri("stderr F 1 panic", "stdout F 2", "stderr P  at ", "stdout F 3", "stderr F 9", "stderr F 4"),
		want:    []string{"stdout:2", "stderr:1 panic\n at 9", "stdout:3", "stderr:4"},
	},
	"Docker": {
		format:  Docker,
		content: docker("stdout", `a "`) + docker("stderr", "x\r\n") + `{"log":1}` + "\n" + docker("stdout", "ä\n") + "{}\n",
		want:    []string{"stderr:x", `:{"log":1}`, `stdout:a "ä`, ":{}"},
	},
}

func (s sample) host(t *testing.T) *host {
	h := newHost(t, "*.log")
	h.o.MaxLine, h.o.Sources[0].Format, h.o.Sources[0].MultilineTimeout = 24, s.format, time.Minute
	h.skipSyncs()
	if s.start != "" {
		h.o.Sources[0].MultilineStart = regexp.MustCompile(s.start)
	}
	return h
}

func TestFormatsGiveTheSameMessagesWhereverARestartFalls(t *testing.T) {
	fixture.Slow(t)
	for name, s := range samples {
		for _, step := range []int{len(s.content), 1 + len(s.content)/50} {
			t.Run(fmt.Sprint(name, " by ", step), func(t *testing.T) {
				h := s.host(t)
				for piece := range slices.Chunk([]byte(s.content), step) {
					h.write("app.log", string(piece))
					h.read()
					h.stop()
				}
				h.idle()
				var got []string
				for _, m := range h.Stored() {
					got = append(got, property(m, "TAIL_STREAM")+":"+string(m.Body)+strings.Replace(property(m, "TAIL_CONTINUED"), "true", "+", 1))
					if (property(m, "TAIL_TIME") == stamp) != (property(m, "TAIL_STREAM") != "") {
						t.Errorf("properties %q", m.Properties)
					}
				}
				if !slices.Equal(got, s.want) {
					t.Errorf("stored %q\nwant   %q", got, s.want)
				}
			})
		}
	}
}

func TestMultilineMessageEndsAtItsTimeoutOrWithItsFile(t *testing.T) {
	h := sample{start: `^\d`}.host(t)
	h.o.Sources[0].MultilineTimeout = 10 * time.Minute
	h.write("app.log", "1\n")
	h.read()
	h.ahead += 6 * time.Minute
	h.write("app.log", " a\n")
	h.read()
	h.ahead += 6 * time.Minute
	h.expect()
	h.ahead += 6 * time.Minute
	h.step() // no event
	if len(h.Stored()) != 1 {
		t.Fatal("the timeout needs a scan")
	}
	h.write("app.log", "2\n")
	h.rename()
	h.write("app.log", "3\n")
	h.expect("1\n a", "2")
}

func TestLinesThatContinueNothingDoNotWait(t *testing.T) {
	h := sample{start: `^\d`}.host(t)
	h.write("app.log", "a\nb\n1\n")
	h.expect("a", "b")
	h.idle()
	h.write("app.log", "c\nd\n2\n")
	h.expect(strings.Fields("a b 1 c d")...)
	h.ahead += 2 * time.Minute
	h.read()
	h.kill()
	h.write("app.log", "e\nf\n3\n")
	h.expect(strings.Fields("a b 1 c d 2 e f")...)
	h.rename()
	h.write("app.log", "g\nh\n")
	h.expect(strings.Fields("a b 1 c d 2 e f 3 g h")...)
}

func TestPartialLineDoesNotHoldBackTheOtherStreamOrGrowWithoutBound(t *testing.T) {
	h := sample{format: CRI}.host(t)
	const lines = 20000
	h.write("app.log", cri("stderr P begun")+strings.Repeat(cri("stdout F line"), lines))
	h.read()
	if n := len(h.Stored()); n != lines+1 || h.door.Figures().WaitingBytes != 0 {
		t.Errorf("%d messages; %+v", n, h.door.Figures())
	}
}

// FuzzSplitter checks that resuming at any record repeats exactly the records from the start of its line on.
func FuzzSplitter(f *testing.F) {
	for _, s := range samples {
		f.Add([]byte(s.content), string(s.format), s.start != "")
	}
	start := regexp.MustCompile(`^\d`)
	f.Fuzz(func(t *testing.T, content []byte, format string, multiline bool) {
		s := splitter{maxLine: 24, source: &Source{Format: Format(format)}, encoding: detectEncoding(content, plain)}
		if multiline {
			s.source.MultilineStart = start
		}
		content = content[:min(len(content), 2000)]
		records := func(from cursor) (all []string, resume []cursor) {
			s.split(content[from.Offset:], from, true)
			for i := range streamCount {
				s.flush(i, s.drafts[i].partial)
			}
			for _, r := range s.records {
				if len(r.body) == 0 || len(r.body) > s.maxLine {
					t.Fatalf("a message of %d bytes", len(r.body))
				}
				all, resume = append(all, fmt.Sprint(r.offset, r.piece, r.stream, r.continued, string(r.body))), append(resume, r.resume)
			}
			return all, resume
		}
		all, resume := records(cursor{})
		for _, c := range resume {
			if again, _ := records(c); !slices.Equal(again, all[slices.Index(resume, c):]) {
				t.Fatalf("from %+v: %q, of %q", c, again, all)
			}
		}
	})
}
