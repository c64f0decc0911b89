package template

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sluicemq/sluice/protocol/message"
)

func FuzzJSONValue(f *testing.F) {
	for _, body := range []string{"", "plain", `a"b\c"`, "\x00a\n\x1f \x7f", "aä上😀b", "a\xffb\xc3"} {
		f.Add([]byte(body))
	}
	quoted, err := Parse("{body|json}")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var got string
		text := quoted.AppendTo(nil, &message.Message{Body: body}, BodyFields{})
		err := json.Unmarshal(text, &got)
		if err != nil || !utf8.Valid(text) || got != string([]rune(string(body))) {
			t.Errorf("%q becomes %q: %v", body, text, err)
		}
		if size := quoted.Size(&message.Message{Body: body}, BodyFields{}, MaxBody); size != len(text) {
			t.Errorf("the size of %q is given as %d", text, size)
		}
	})
}

func TestAnAddressIsBoundedWithItsEscapes(t *testing.T) {
	var m message.Message
	m.SetProperty("p", strings.Repeat("x", 1024))
	double := func(dst []byte, value string) []byte { return append(dst, value+value...) }
	for copies, fits := range map[int]bool{64: true, 65: false, 50_000: false} {
		address, err := ParseAddress(strings.Repeat("{property.p}", copies))
		if err != nil {
			t.Fatal(err)
		}
		got, err := address.AppendAddress([]byte("a"), &m, double)
		if (err == nil) != fits || fits && len(got) != 1+MaxAddress || cap(got) > 2*MaxAddress {
			t.Errorf("%d copies make %d bytes in a buffer of %d: %v", copies, len(got), cap(got), err)
		}
	}
}
