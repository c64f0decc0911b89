package broker

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf16"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// TestEveryAnswerIsWhole (faults F57, F83): whatever is asked, in either coding, the answer comes in
// that coding with the request's opaque, says that it is one and who speaks, and gives a reason
// unless it is a success. In the binary coding codes have 16 bits, of which pops need more.
func TestEveryAnswerIsWhole(t *testing.T) { simulate(t, testEveryAnswerIsWhole) }

func testEveryAnswerIsWhole(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	w := e.dial(t)
	codes := append(Codes(), 31999)
	slices.Sort(codes)
	opaque := int32(1 << 30)
	for _, code := range codes {
		for _, coding := range []protocol.Coding{protocol.JSON, protocol.Binary} {
			for _, body := range []string{"", "{}", "nonsense"} {
				opaque++
				request := protocol.NewRequest(code, nil, []byte(body))
				request.Coding, request.Opaque = coding, opaque
				w.write(request.AppendTo(nil))
				got := w.read()
				if got.Opaque != opaque || got.Coding != coding || got.Flag != protocol.FlagResponse || got.Version == 0 {
					t.Fatalf("%s with %q: answered with %+v", code, body, got)
				}
				if got.Code != 0 && got.Remark == "" {
					t.Errorf("%s with %q: code %d without a reason", code, body, got.Code)
				}
				if unknown := got.ResponseCode() == protocol.RequestCodeNotSupported; unknown != (code == 31999) {
					t.Errorf("%s in coding %d: code %d %s", code, coding, got.Code, got.Remark)
				}
			}
		}
	}
}

// patterned is a body that shows when a byte of it is another's.
func patterned(rng *rand.Rand, connection, number int) []byte {
	word := fmt.Sprintf("<%d.%d>", connection, number)
	return bytes.Repeat([]byte(word), 1+rng.IntN(600))
}

// TestStoredBodiesNeverMix (fault F56): many connections send at once while others read, and each
// message is stored and read as it was sent.
func TestStoredBodiesNeverMix(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testStoredBodiesNeverMix)
}

func testStoredBodiesNeverMix(t *testing.T) {
	const connections, each = 16, 200
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.SegmentBytes = 4 << 20 })
	e.createTopic("t", connections)
	var sending sync.WaitGroup
	for c := range connections {
		w := e.dial(t)
		sending.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(c), 1))
			var frames []byte
			for i := range each {
				request := sendRequest("t", int32(c), "", patterned(rng, c, i))
				request.Coding = protocol.Coding(i % 2)
				frames = request.AppendTo(frames)
			}
			if _, err := w.Write(frames); err != nil {
				t.Error(err)
			}
		})
	}
	for c := range int32(connections) {
		for next := int64(0); next < each; {
			e.awaitMax("t", c, next+1)
			for _, m := range e.pullAll("t", c, next) {
				word := fmt.Appendf(nil, "<%d.%d>", c, next)
				if n := len(m.Body) / len(word); n == 0 || !bytes.Equal(m.Body, bytes.Repeat(word, n)) {
					t.Fatalf("message %d of connection %d is %.60q", next, c, m.Body)
				}
				next++
			}
		}
	}
	sending.Wait()
}

// TestPropertiesOfAnyText: what a client says of its messages is stored and read as it wrote it,
// in any language, and whether its JSON escapes characters or not.
func TestPropertiesOfAnyText(t *testing.T) { simulate(t, testPropertiesOfAnyText) }

func testPropertiesOfAnyText(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	const text = `中文 «тест» "quoted" \back/ 😀 é`
	props := "KEYS\x01" + text + "\x02名\x01" + text + "\x02long\x01" + strings.Repeat("长", 3000) + "\x02UNIQ_KEY\x01u\x02TAGS\x01标签\x02"
	ascii := make([]byte, 0, 8*len(props))
	for _, unit := range utf16.Encode([]rune(props)) {
		ascii = fmt.Appendf(ascii, `\u%04x`, unit)
	}
	escaped := fmt.Appendf(nil, `{"code":310,"language":"JAVA","opaque":3,"flag":0,"version":493,"extFields":{"a":"p","b":"t","c":"TBW102","d":"4",`+
		`"e":"0","f":"0","g":"1","h":"0","i":"%s","j":"0","k":"false","m":"false"}}`, ascii)
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(escaped)+1))
	frame = append(append(binary.BigEndian.AppendUint32(frame, uint32(len(escaped))), escaped...), 'x')
	w := e.dial(t)
	w.write(frame)
	for _, coding := range []protocol.Coding{protocol.JSON, protocol.Binary} {
		request := sendRequest("t", 0, props, []byte("x"))
		request.Coding = coding
		w.write(request.AppendTo(nil))
	}
	for range 3 {
		if answer := w.read(); answer.Code != 0 {
			t.Fatalf("code %d %s", answer.Code, answer.Remark)
		}
	}
	e.awaitMax("t", 0, 3)
	got := e.pull(pullHeader("t", 0, 0, "标签", 0)).messages
	for i, m := range got {
		if !strings.HasPrefix(string(m.Properties), props) {
			t.Errorf("message %d has the properties %.200q", i, m.Properties)
		}
	}
	if len(got) != 3 {
		t.Errorf("%d messages have the tag", len(got))
	}
}
