package tail

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func encode(e encoding, text string) string {
	if e == plain {
		return text
	}
	var order binary.AppendByteOrder = binary.LittleEndian
	if e == utf16BE {
		order = binary.BigEndian
	}
	var b []byte
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

// A habit is how a program writes and rotates its log.
type habit struct {
	Names       string // of rotations, from the live name's stem and a number
	Shifting    bool   // the newest rotation has the number 1
	Truncating  bool   // copytruncate instead of renaming
	NoAppend    bool   // the writer keeps its offset at a truncation
	Preallocate bool
	Compress    int // 0 never, 1 at once, 2 at the next rotation
	Header      int // bytes of a line at the start of each file
	Encoding    encoding
	Linked      bool // the configured name is a chain of links into another directory
}

func randomHabit(r *rand.Rand) habit {
	b := habit{
		Names:      []string{"%s.log.%d", "%s.%d.log", "%s-%d.log", "%s.log-202603%02d", "%s-2026-03-01T10-%02d-00.000.log", "%s.log_%03d"}[r.IntN(6)],
		Truncating: r.IntN(2) == 0, Compress: r.IntN(5) % 3, Header: []int{0, 0, 10, 1500}[r.IntN(4)],
		Encoding: []encoding{plain, plain, plain, utf16LE, utf16BE}[r.IntN(5)], Linked: r.IntN(3) == 0,
	}
	b.Shifting = !strings.Contains(b.Names, "2026") && r.IntN(2) == 0
	b.NoAppend = b.Truncating && b.Header == 0 && r.IntN(3) == 0
	b.Preallocate = !b.Truncating && r.IntN(4) == 0
	return b
}

// A program writes one log, and knows which lines must arrive.
type program struct {
	habit
	*host
	random     *rand.Rand
	stem, name string // of the live file; as configured
	offset     int64
	numbers    []int // of the rotations that exist, the oldest first
	rotations  int
	want       []string
	files      [][]string   // the lines of each rotation, also of deleted ones
	guessed    map[int]bool // indexes in files of those that status has named as ordered by a guess
	interrupt  func()       // lets the input act in the middle of an operation
}

func (p *program) live() string { return p.stem + ".log" }

func (p *program) writeRaw(text string) {
	f, err := os.OpenFile(p.path(p.live()), os.O_WRONLY, 0)
	p.must(err)
	defer closeFile(f)
	_, err = f.WriteAt([]byte(text), p.offset)
	p.must(err)
	p.offset += int64(len(text))
	p.touch(p.live())
}

// createLive starts a live file, and reports whether it has written a header or a byte order mark.
func (p *program) createLive() bool {
	p.write(p.live(), "")
	if p.NoAppend && p.offset > 0 {
		return false
	}
	if p.offset = 0; p.Preallocate {
		p.write(p.live(), string(make([]byte, 1<<16)))
	}
	if p.Encoding != plain {
		p.writeRaw(encode(p.Encoding, "\ufeff"))
	}
	if p.Header > 0 {
		p.want = append(p.want, strings.Repeat("h", p.Header))
		p.writeRaw(encode(p.Encoding, p.want[len(p.want)-1]+"\n"))
	}
	return p.Header > 0 || p.Encoding != plain
}

func (p *program) begin() {
	if p.createLive() { // files of which nothing differs cannot be told from copies
		p.interrupt()
		p.writeLine()
	}
}

func (p *program) writeLine() {
	line := fmt.Sprintf("%s %d 上😀%s", p.stem, len(p.want), strings.Repeat("x", p.random.IntN(3)*p.random.IntN(200)))
	p.want = append(p.want, line)
	raw := encode(p.Encoding, line+"\n")
	if p.random.IntN(4) == 0 && (!p.Preallocate || p.Encoding == plain) {
		n := p.random.IntN(len(raw))
		p.writeRaw(raw[:n])
		p.interrupt()
		raw = raw[n:]
	}
	p.writeRaw(raw)
}

func (p *program) rotated(number int) string { return fmt.Sprintf(p.Names, p.stem, number) }

// existing returns the name of a rotation, which may be compressed.
func (p *program) existing(number int) string {
	if _, err := os.Stat(p.path(p.rotated(number))); err != nil {
		return p.rotated(number) + ".gz"
	}
	return p.rotated(number)
}

func (p *program) rotate() {
	if p.Compress == 2 && len(p.numbers) > 0 {
		p.compress(p.rotated(p.numbers[len(p.numbers)-1]), p.interrupt)
	}
	p.rotations++
	p.files = append(p.files, p.want[len(slices.Concat(p.files...)):])
	number := p.rotations
	if p.Shifting {
		for i, n := range p.numbers {
			from := p.existing(n)
			p.move(from, p.rotated(n+1)+strings.TrimPrefix(from, p.rotated(n)))
			p.numbers[i]++
		}
		number = 1
	}
	to := p.rotated(number)
	if p.numbers = append(p.numbers, number); p.Truncating {
		text := p.content(p.live())
		p.write(to, text[:len(text)/2])
		p.interrupt()
		p.write(to, text[len(text)/2:])
		p.must(os.Truncate(p.path(p.live()), 0))
		p.touch(p.live())
	} else {
		p.move(p.live(), to)
	}
	p.interrupt()
	if p.begin(); p.Compress == 1 {
		p.compress(to, p.interrupt)
	}
}

// replace puts a longer copy in the live file's place, as rsync does.
func (p *program) replace() {
	p.writeLine()
	p.read() // a file that was never seen with data cannot be recognized, and is reported as a gap
	p.interrupt()
	temporary := filepath.Join(filepath.Dir(p.stem), "incoming")
	p.write(temporary, p.content(p.live()))
	p.move(temporary, p.live())
	p.writeLine()
}

// checkGuesses notes the rotations that status names as ordered by a guess. The input may guess about counters
// only if no older rotation shows their direction. It may doubt dates only after the clock has stepped back, and must
// still follow them, because these programs' dates always rise.
func (p *program) checkGuesses(steppedBack bool) {
	dated := strings.Contains(p.Names, "2026")
	named, hasOlder := p.guesses(p.name), false
	for i, number := range p.numbers {
		index, name := len(p.files)-len(p.numbers)+i, filepath.Base(p.existing(number))
		if !slices.Contains(named, name) {
			hasOlder = hasOlder || len(p.files[index]) > 0
			continue
		}
		if dated && !steppedBack || !dated && hasOlder {
			p.t.Errorf("%s: needless guess about %s", p.name, name)
		}
		if !dated {
			p.guessed[index] = true
		}
	}
}

// wantWithGuesses returns the lines that must arrive. Whole rotations that status has named may change places
// with each other, and do so as in got.
func (p *program) wantWithGuesses(got []string) []string {
	places := slices.Sorted(maps.Keys(p.guessed))
	arrival := func(index int) int { return slices.Index(got, p.files[index][len(p.files[index])-1]) }
	files := slices.Clone(p.files)
	for i, index := range slices.SortedFunc(slices.Values(places), func(a, b int) int { return arrival(a) - arrival(b) }) {
		files[places[i]] = p.files[index]
	}
	rotated := slices.Concat(files...)
	return append(rotated, p.want[len(rotated):]...)
}

// A history is a random sequence of events on a host with several programs.
type history struct {
	*host
	random      *rand.Rand
	programs    []*program
	steppedBack bool // the clock of the files
}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{host: newHost(t, "*"), random: rand.New(rand.NewPCG(seed, 19))}
	h.tick, h.o.Sources[0].Paths = time.Millisecond, nil
	h.makeReproducible(seed)
	h.o.MaxFiles = []int{1, 1024}[h.random.IntN(2)]
	var headerOnly []*program // when the input first reads
	for _, stem := range []string{"app", "db"} {
		p := &program{habit: randomHabit(h.random), host: h.host, random: h.random, stem: "logs/" + stem, interrupt: func() {}}
		p.name, p.guessed = p.live(), map[int]bool{}
		pattern := p.name + []string{"", "*"}[h.random.IntN(2)]
		if p.Linked {
			p.stem = "pods/" + stem + "/0"
			h.link("../"+p.live(), "links/"+stem)
			h.link(h.path("links/"+stem), p.name)
		}
		if seed%5 != 4 {
			p.begin()
		} else if p.createLive() {
			headerOnly = append(headerOnly, p)
		}
		p.interrupt = func() {
			if h.random.IntN(3) == 0 {
				h.inputEvent()
			}
		}
		h.o.Sources[0].Paths, h.programs = append(h.o.Sources[0].Paths, h.path(pattern)), append(h.programs, p)
		t.Logf("%s: %+v", pattern, p.habit)
	}
	h.read()
	for _, p := range headerOnly {
		p.writeLine()
	}
	return h
}

func (h *history) inputEvent() {
	switch h.random.IntN(13) {
	case 0, 1:
		h.stop()
	case 2:
		h.kill()
	case 7:
		h.cutPower(h.flushed + h.random.IntN(len(h.marks)-h.flushed+1))
	case 8:
		h.tear = func(n int) int { return h.random.IntN(n + 1) }
	case 3:
		h.Fail(errFull)
	case 4:
		h.Fail(nil)
	case 5:
		h.idle()
	case 6: // a write event without a scan
		if p := h.programs[h.random.IntN(len(h.programs))]; h.door != nil {
			h.door.written(h.path(p.live()))
			h.door.pass(h.t.Context())
		}
	default:
		if h.door != nil || h.random.IntN(2) == 0 {
			h.read()
		}
	}
}

func (h *history) catchUp() {
	h.Fail(nil)
	h.tear = nil
	h.idle()
}

func (h *history) event() {
	switch p, n := h.programs[h.random.IntN(len(h.programs))], h.random.IntN(20); {
	case n < 8:
		p.writeLine()
	case n < 12:
		p.rotate()
	case n < 13:
		p.replace()
	case n == 19:
		step := []time.Duration{-time.Hour, time.Hour}[h.random.IntN(2)]
		h.fileTime, h.steppedBack = h.fileTime.Add(step), h.steppedBack || step < 0
	case n < 14 && len(p.numbers) > 1: // retention, once everything is read
		h.catchUp()
		p.checkGuesses(h.steppedBack)
		h.stop()
		h.remove(p.existing(p.numbers[0]))
		p.numbers = p.numbers[1:]
	default:
		h.inputEvent()
	}
}

// arrived returns the lines of a log.
func (h *history) arrived(name string) (lines []string) {
	for _, m := range h.Stored() {
		if property(m, "TAIL_PATH") == h.path(name) {
			lines = append(lines, string(m.Body))
		}
	}
	return lines
}

func TestEveryLineArrivesOnceAndInOrder(t *testing.T) {
	fixture.Slow(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		h := newHistory(t, seed)
		for range 60 {
			h.event()
		}
		h.expectEveryLine()
	})
}

// expectEveryLine lets the input catch up, and compares the stored lines with the written ones.
func (h *history) expectEveryLine() {
	h.catchUp()
	h.idle()
	for _, p := range h.programs {
		p.checkGuesses(h.steppedBack)
		got, want := h.arrived(p.name), p.want
		if h.steppedBack { // otherwise even a guess must be right
			want = p.wantWithGuesses(got)
		}
		if !slices.Equal(got, want) {
			h.t.Errorf("%s:\n got %s\nwant %s", p.name, abridge(got), abridge(want))
		}
	}
	h.expectGaps()
}

// abridge returns the numbers of lines, and "h" for a header.
func abridge(lines []string) (short []string) {
	for _, line := range lines {
		if words := strings.Fields(line); len(words) == 3 {
			short = append(short, words[1])
		} else {
			short = append(short, fmt.Sprintf("%.1s", line))
		}
	}
	return short
}
