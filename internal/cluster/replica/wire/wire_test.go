package wire

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
)

func encode(f Frame) []byte {
	header := make([]byte, HeaderSize)
	putHeader(header, f)
	return append(header, f.Payload...)
}

func TestFramesRoundTrip(t *testing.T) {
	rng := rand.NewChaCha8([32]byte{})
	var frames []Frame
	var stream []byte
	for i, size := range []int{0, 1, 70000, 3*bufferStep + 1, 5} {
		f := Frame{Type: Log, A: int64(i) - 1, B: 1 << 60, Payload: make([]byte, size)}
		_, _ = rng.Read(f.Payload)
		frames, stream = append(frames, f), append(stream, encode(f)...)
	}
	d := decoder{r: bytes.NewReader(stream)}
	for _, want := range frames {
		got, err := d.next(1 << 30)
		if err != nil || got.Type != want.Type || got.A != want.A || got.B != want.B || !bytes.Equal(got.Payload, want.Payload) {
			t.Fatalf("frame of %d bytes: got %d bytes, %v", len(want.Payload), len(got.Payload), err)
		}
	}
}

func TestEveryFlippedBitIsNoticed(t *testing.T) {
	data := encode(Frame{Type: Ack, A: 5, B: 6, Payload: []byte("payload")})
	for bit := range 8 * len(data) {
		damaged := bytes.Clone(data)
		damaged[bit/8] ^= 1 << (bit % 8)
		d := decoder{r: bytes.NewReader(damaged)}
		if f, err := d.next(1 << 20); err == nil {
			t.Errorf("bit %d: got %+v", bit, f)
		}
	}
}

func TestDeclaredLengthAllocatesLittle(t *testing.T) {
	data := encode(Frame{Type: Log})
	data[1] = 0x3f
	d := decoder{r: bytes.NewReader(data)}
	if _, err := d.next(1 << 30); err == nil || cap(d.payload) > 2*bufferStep {
		t.Errorf("%v, with a buffer of %d bytes", err, cap(d.payload))
	}
	d = decoder{r: bytes.NewReader(data)}
	if _, err := d.next(1 << 20); !errors.Is(err, ErrBadFrame) {
		t.Errorf("above the limit: %v", err)
	}
}

func TestSharedEnd(t *testing.T) {
	first, second, rival := Epoch{1, "a", 0}, Epoch{2, "b", 100}, Epoch{2, "c", 80}
	for name, c := range map[string]struct {
		a, b    Hello
		want    int64
		related bool
	}{
		"behind":             {Hello{Epochs: []Epoch{first}, End: 40}, Hello{Epochs: []Epoch{first, second}, End: 300}, 40, true},
		"longer old epoch":   {Hello{Epochs: []Epoch{first}, End: 150}, Hello{Epochs: []Epoch{first, second}, End: 300}, 100, true},
		"same number":        {Hello{Epochs: []Epoch{first, rival}, End: 200}, Hello{Epochs: []Epoch{first, second}, End: 300}, 80, true},
		"epoch not yet seen": {Hello{Epochs: []Epoch{first, second}, End: 40}, Hello{Epochs: []Epoch{first, rival}, End: 300}, 40, true},
		"unrelated":          {Hello{Epochs: []Epoch{{1, "x", 0}}, End: 40}, Hello{Epochs: []Epoch{first}, End: 300}, 0, false},
	} {
		for _, pair := range [][2]*Hello{{&c.a, &c.b}, {&c.b, &c.a}} {
			if got, related := SharedEnd(pair[0], pair[1]); got != c.want || related != c.related {
				t.Errorf("%s: got %d, %t", name, got, related)
			}
		}
	}
}

func FuzzDecoder(f *testing.F) {
	f.Add(encode(Frame{Type: Ack, A: 1, B: 2}))
	f.Add(append(encode(Frame{Type: Log, Payload: []byte("records")}), encode(Frame{Type: Ping})...))
	f.Fuzz(func(t *testing.T, data []byte) {
		d := decoder{r: bytes.NewReader(data)}
		for rest := data; ; {
			frame, err := d.next(1 << 16)
			if err != nil {
				return
			}
			var ok bool
			if rest, ok = bytes.CutPrefix(rest, encode(frame)); !ok {
				t.Fatalf("%+v does not encode to the bytes it came from", frame)
			}
		}
	})
}

func FuzzHello(f *testing.F) {
	f.Add([]byte(`{"version":1,"group":"g","id":1,"term":1,"latest_term":2,"epochs":[{"number":1,"id":"a","start":0},{"number":2,"id":"b","start":7}],"end":9}`))
	f.Fuzz(func(t *testing.T, payload []byte) {
		h, err := decodeHello(Frame{Payload: payload})
		if err != nil {
			return
		}
		if end, related := SharedEnd(&h, &h); related != (len(h.Epochs) > 0) || end < 0 || end > h.End {
			t.Fatalf("%+v shares %d with itself", h, end)
		}
	})
}
