package postgres

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

func nested(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }

// bodies says of each whether it goes into the column body. TestEachBodyIsStored checks that with a real server.
var bodies = map[string]bool{
	`{"a": [1, -2.5e3, "x", true, false]}`: true, ` 21.5 `: true, `null`: true, `"é😀"`: true, `"\ud83d\uDE00"`: true, `"\\u0000"`: true,
	`"\uffff\u0001"`: true, `"1e999999 [[["`: true, `1e131071`: true, `1E-16383`: true, `0.5e-16382`: true, nested(maxDepth): true,
	strings.Repeat("9", maxIntegerDigits): true, `{"a":1,"a":2}`: true, `-1e+131071`: true,

	`[1`: false, `1 x`: false, `{1:2}`: false, ``: false, `plain text`: false, `{"a":1}{"a":2}`: false, "\xef\xbb\xbf{}": false, "\"\xff\"": false, "\"\xed\xa0\x80\"": false, "\x00": false,
	`"a\u0000"`: false, `{"\u0000": 1}`: false, `"\\\u0000"`: false, `"\ud83d"`: false, `"\ude00"`: false, `"\ud83d\n"`: false,
	`"\ud83d\ud83d"`: false, `"\ud83d\u0041"`: false, `1e131072`: false, `[-1e-16384]`: false, `0.50e-16382`: false, `0e99999999999999999999`: false,
	nested(maxDepth + 1): false, nested(100_000): false, strings.Repeat("9", maxIntegerDigits+1): false,
}

func BenchmarkFitsJSONB(b *testing.B) {
	const reading = `{"sensor":"pump-7","time":"2026-03-01T12:00:00Z","rpm":1200,"celsius":61.25,"ok":true}`
	for name, body := range map[string][]byte{
		"reading":  []byte(reading),
		"readings": []byte("[" + strings.Repeat(reading+",", 99) + reading + "]"),
		"text":     []byte("pump 7 runs at 1200 rpm"),
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				fitsJSONB(body)
			}
		})
	}
}

func TestFitsJSONB(t *testing.T) {
	for body, want := range bodies {
		if fitsJSONB([]byte(body)) != want {
			t.Errorf("%.40q: want %t", body, want)
		}
	}
}

// FuzzRowIsValidJSON requires that no body or property can change the structure of a statement's parameter.
func FuzzRowIsValidJSON(f *testing.F) {
	for body := range bodies {
		if len(body) < 100 {
			f.Add([]byte(body), []byte("UNIQ_KEY\x01a\x00\x02\xff\"\x01\\\n\x02key\x01k\x02__SHARDINGKEY\x01s\x02"))
		}
	}
	f.Fuzz(func(t *testing.T, body, properties []byte) {
		r := row{rawBody: body}
		if r.splitProperties(properties, "key"); fitsJSONB(body) {
			r.body = body
		}
		var array jsonArray
		array.add(&r)
		array.add(&r)
		parameter := array.commands("")[0].parameters[0][1:]
		var rows []struct {
			ID   string
			Body json.RawMessage
		}
		if err := json.Unmarshal(parameter, &rows); err != nil || len(rows) != 2 || !utf8.Valid(parameter) {
			t.Fatalf("%q: %v", parameter, err)
		}
		if rows[1].ID != string(r.id) || !bytes.Equal(rows[1].Body, bytes.TrimSpace(r.body)) || r.properties != nil && !fitsJSONB(r.properties) {
			t.Errorf("%q has other values", parameter)
		}
		for tokens := json.NewDecoder(bytes.NewReader(parameter)); ; {
			tokens.UseNumber()
			token, err := tokens.Token()
			if err != nil {
				break
			}
			if text, _ := token.(string); strings.Contains(text, "\x00") {
				t.Errorf("%q has a zero character", parameter)
			}
		}
	})
}
