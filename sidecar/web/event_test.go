package web

import (
	"bytes"
	"encoding/json"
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
