package template

import (
	"encoding/json"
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
		text := quoted.AppendTo(nil, &message.Message{Body: body})
		err := json.Unmarshal(text, &got)
		if err != nil || !utf8.Valid(text) || got != string([]rune(string(body))) {
			t.Errorf("%q becomes %q: %v", body, text, err)
		}
	})
}
