package bodyfield

import (
	"bytes"
	"compress/zlib"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

func TestField(t *testing.T) {
	for _, c := range []struct {
		body string
		path Path
		want string
	}{
		{`{"a":-18.5}`, "a", `-18.5`},
		{"\uFEFF {\r\n\t\"b\" : 1 ,\r\n \"a\" :\t\"x\" }\n", "a", `"x"`},
		{`{"ab":1,"a":{"a":2,"b":null}}`, "a.b", `null`},
		{`{"a":[1, {"b":[true, false]}]}`, "a.1.b.1", `false`},
		{`[{"a":1},{"a":2}]`, "1.a", `2`},
		{`{"a":{"b":[1, 2]}}`, "a", `{"b":[1, 2]}`},
		{`{"cpu.load":{"1m":3}}`, "cpu.load.1m", `3`},
		{`{"temp\u00e9rature":3}`, "température", `3`},
		{`{"a":1,"a":2}`, "a", `2`},
		{"{\"unit\":\"\xb0C\",\"a\":1}", "a", `1`},
		{`{"A":1,"b":{"a":1},"":{"a":1}}`, "a", ``},
		{`{"a":1}`, "a.b", ``},
		{`{"a":1,"b":`, "a", ``},
		{`{"a":1,"b":tru}`, "a", ``},
		{"{\"a\":1}\n{\"a\":2}", "a", ``},
		{`{"a":1}]`, "a", ``},
		{`a=1`, "a", ``},
		{`1`, "0", ``},
		{``, "a", ``},
		{`{"b":` + strings.Repeat("[", 1<<20), "a", ``},
	} {
		body := []byte(c.body)
		if got := (Body{Bytes: body}).Field(c.path); string(got) != c.want || string(body) != c.body {
			t.Errorf("%s of %.80q is %q, want %q", c.path, body, got, c.want)
		}
	}
}

func TestReadTakesPathsThatContainEachOtherFromACompressedBody(t *testing.T) {
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	_, _ = w.Write([]byte(`{"a":{"b":1},"c":"\"\u0001"}`))
	_ = w.Close()
	values := make([]Value, 4)
	Body{Bytes: packed.Bytes(), Flag: message.Compressed}.Read([]Path{"a.b", "a", "c", "a.b"}, values)
	if string(values[0]) != `1` || string(values[1]) != `{"b":1}` || string(values[2].Text()) != "\"\x01" || string(values[3]) != `1` {
		t.Errorf("the values are %q", values)
	}
	if text := values[2].PropertyText(); text != nil {
		t.Errorf("a property would get %q", text)
	}
}

func TestParsePath(t *testing.T) {
	for text, valid := range map[string]bool{
		"a": true, "a.0.b_c": true, "air-temp": true, "温度": true, "@timestamp": true,
		"": false, "a.": false, ".a": false, "a..b": false, "a[0]": false, "a b": false, "a-": false,
	} {
		if _, err := ParsePath(text); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// A member of the top object is what encoding/json finds there.
func FuzzField(f *testing.F) {
	for _, body := range []string{`{"a":[1,{"b":"\n"}]}`, `{"b":{"a":1}, "a" : 1e3}`, `{"a":1}x`, `[1]`} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		values := make([]Value, 2)
		Body{Bytes: body}.Read([]Path{"a", "a.1.b"}, values)
		var members map[string]json.RawMessage
		_ = json.Unmarshal(bytes.TrimPrefix(body, []byte("\uFEFF")), &members)
		if want := Value(members["a"]); !reflect.DeepEqual(values[0], want) {
			t.Errorf("got %q, want %q", values[0], want)
		}
		if values[1] != nil && !json.Valid(values[1]) {
			t.Errorf("%q is not JSON", values[1])
		}
	})
}

func BenchmarkRead(b *testing.B) {
	body := Body{Bytes: []byte(`{"device":"freezer-7","ts":1790000000,"celsius":-18.4,"humidity":61,"door":"closed","compressor":"on"}`)}
	paths, values := []Path{"celsius", "compressor", "device"}, make([]Value, 3)
	b.ReportAllocs()
	for b.Loop() {
		body.Read(paths, values)
	}
}
