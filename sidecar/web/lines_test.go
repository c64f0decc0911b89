package web

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

// FuzzLine holds the scanner against encoding/json, with a value in each place that takes one.
func FuzzLine(f *testing.F) {
	for _, seed := range []string{
		`"plain, and longer than eight: é"`, `"\"\\\/\b\f\n\r\t\u00e9\ud83d\ude00 \ud83d x\ude00\ud83d\u0041"`, `"\u12"`, `"\x"`, `"a\`,
		"\"123456789\tabcdefgh\"", ` {"a":["}",{"b":"\"]"}],"c":1} `, `[1,2}`, `-1.5e3`, `01`, `null`, `nullx`, `true`, ``, `"a",`, `"a" "b"`, `1,"Tag":null`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		if strings.Contains(value, "\n") {
			return
		}
		for _, line := range []string{value, `{"body":` + value + `}`, `{"body":1,"properties":` + value + `}`, `{"body_base64":` + value + `}`} {
			if _, err := parseLines([]byte(line)); err == nil && !json.Valid(bytes.TrimSpace([]byte(line))) {
				t.Fatalf("%s is taken", line)
			}
		}
		if !json.Valid([]byte(value)) || !utf8.ValidString(value) {
			return
		}
		var want string
		if json.Unmarshal([]byte(value), &want) != nil {
			want = strings.TrimSpace(value)
		}
		got, err := parseLines([]byte(`{ "body" :` + value + `, "tag":"t"}`))
		if strings.TrimSpace(value) == "null" {
			if err == nil {
				t.Fatalf("null gives %v", got)
			}
			return
		}
		if err != nil || string(got[0].Body) != want || got[0].Tag != "t" {
			t.Fatalf("%s gives %v (%v), want %q", value, got, err, want)
		}
	})
}

func TestLinesShareNothing(t *testing.T) {
	got, err := parseLines([]byte(`{"body_base64":"YQ==","tag":"t","delay":"1s","properties":{"a":"1"}}` + "\n" + `{"body_base64":"Yg==","properties":{"b":"2"}}`))
	want := ingest.Message{Body: []byte("b"), Properties: []ingest.Property{{Name: "b", Value: "2"}}}
	if err != nil || string(got[0].Body) != "a" || len(got[0].Properties) != 1 || !reflect.DeepEqual(got[1], want) {
		t.Errorf("%+v (%v)", got, err)
	}
}

// BenchmarkLines parses 100 messages of 1 KiB.
func BenchmarkLines(b *testing.B) {
	object := "[" + strings.Repeat(`{"sensor":"pump-7","value":2.5},`, 32) + "0]"
	for name, member := range map[string]string{
		"text": `"body":"` + strings.Repeat("x", 1024) + `"`, "base64": `"body_base64":"` + strings.Repeat("eHh4", 342) + `"`,
		"json": `"body":` + object, "escaped": `"body":` + strconv.Quote(object),
	} {
		b.Run(name, func(b *testing.B) {
			batch := strings.Repeat("{"+member+"}\n", 100)
			text := make([]byte, len(batch))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := parseLines(text[:copy(text, batch)]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
