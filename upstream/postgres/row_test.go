package postgres

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
)

func nested(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }

// bodies says of each whether it goes into the column body as it is. TestEachBodyIsStored checks that with a real server.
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

// framedBodies have the values of the column body. TestFramedJSONIsInBothColumns checks them with a real server.
var framedBodies = []struct {
	sent, property, mediaType, body string
	raw                             bool // raw_body has what was sent
}{
	{"{\"a\": 1}\x00", "", "", `{"a": 1}`, true},
	{"21.5\r\n\x00\x00\x00", "", "", "21.5", true},
	{"\ufeff[1]", "", "", "[1]", true},
	{"\ufeff\"é\"\x00", httpprops.ContentType, "text/plain; charset=latin1", `"é"`, true},
	{"\xff\xfe[\x001\x00]\x00", "", "", "[1]", true},
	{"\xfe\xff\x00[\x001\x00]\x00\x00", "", "", "[1]", true},
	{"[\x001\x00]\x00", httpprops.ContentType, "application/json;charset=UTF-16LE", "[1]", true},
	{"\"4 \xb0C\"\x00", httpprops.ContentType, `application/json; Charset="ISO-8859-1"`, `"4 °C"`, true},
	{"\"\x80\"", mqttprops.ContentType, "application/json; charset=windows-1252", `"€"`, true},
	{"\"\xd7\xb4\xcc\xac\"", httpprops.ContentType, "application/json; charset=gbk", `"状态"`, true}, // also valid UTF-8

	{`"é"`, httpprops.ContentType, "application/json; charset=utf-8", `"é"`, false},
	{`"é"`, httpprops.ContentType, "application/json; charset=unknown", `"é"`, false},
	{"[1]", httpprops.ContentType, "application/json; charset=latin1", "[1]", false},
	{"[12]", httpprops.ContentType, "application/json; charset=utf-16", "[12]", false},

	{"\"\xb0\"", "", "", "", true},
	{"[1]\x00[2]", "", "", "", true},
	{"text\x00", "", "", "", true},
	{"\x00", "", "", "", true},
	{"\ufeff", "", "", "", true},
	{"\xff\xfe\x00\x001\x00\x00\x00", "", "", "", true}, // UTF-32
}

func TestFramedJSON(t *testing.T) {
	for _, c := range framedBodies {
		var r row
		r.setBody([]byte(c.sent), declaredCharset([]byte(c.property+"\x01"+c.mediaType+"\x02")))
		if string(bytes.TrimSpace(r.body)) != c.body || (r.rawBody != nil) != c.raw || c.raw && string(r.rawBody) != c.sent {
			t.Errorf("%q as %q has the body %q and the raw body %q", c.sent, c.mediaType, r.body, r.rawBody)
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
	for _, c := range framedBodies {
		f.Add([]byte(c.sent), []byte(c.property+"\x01"+c.mediaType+"\x02"))
	}
	f.Fuzz(func(t *testing.T, body, properties []byte) {
		var r row
		r.splitProperties(properties, "key")
		r.setBody(body, declaredCharset(properties))
		if !bytes.Equal(r.body, body) && !bytes.Equal(r.rawBody, body) {
			t.Fatalf("no column has the bytes of %q", body)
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
