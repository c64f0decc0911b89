package web

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
)

type largestWrite struct {
	text    bytes.Buffer
	largest int
}

func (w *largestWrite) Write(p []byte) (int, error) {
	w.largest = max(w.largest, len(p))
	return w.text.Write(p)
}

func TestLargeBodiesAreEncodedInPieces(t *testing.T) {
	text, binary := strings.Repeat("a€\"\n𝄞\x00", 20_000), bytes.Repeat([]byte{0xFF, 1, 2, 3, 4}, 40_001)
	for name, want := range map[string]Event{
		"empty":                   {Body: new("")},
		"small text":              {Body: new(text[:11])},
		"small binary":            {BodyBase64: binary[:5]},
		"large text":              {Body: &text, Key: "k"},
		"large binary":            {BodyBase64: binary, Properties: map[string]string{"a": "b"}},
		"large, still compressed": {BodyBase64: []byte(text), Compressed: true},
	} {
		e, body := want, want.BodyBase64
		if e.Body, e.BodyBase64 = nil, nil; want.Body != nil {
			body = []byte(*want.Body)
		}
		var out largestWrite
		var got Event
		if err := e.encode(&out, body); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(out.text.Bytes(), &got); err != nil || !reflect.DeepEqual(got, want) || out.largest > 6*largeBody {
			t.Errorf("%s: %v; largest write %d; %.100s", name, err, out.largest, out.text.Bytes())
		}
	}
}

func FuzzBodyIsOneLineOfJSON(f *testing.F) {
	f.Add("1234567\"é\\ !#[]\x1f\x7f\u0085\u2028\u2029<𝄞\n", uint16(3000))
	f.Add("\x00", uint16(60_000))
	f.Fuzz(func(t *testing.T, text string, repeats uint16) {
		body := strings.Repeat(strings.ToValidUTF8(text, ""), min(int(repeats), 1<<17/(len(text)+1)))
		var out largestWrite
		var got Event
		err := errors.Join(new(Event).encode(&out, []byte(body)), json.Unmarshal(out.text.Bytes(), &got))
		if err != nil || *got.Body != body || out.largest > 6*largeBody || strings.ContainsAny(out.text.String(), "\n\r\u0085\u2028\u2029") {
			t.Errorf("%v; largest write %d; %.100q", err, out.largest, out.text.Bytes())
		}
	})
}
