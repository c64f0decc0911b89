package workqueue

import (
	"encoding/base64"
	"testing"
)

func FuzzHandle(f *testing.F) {
	f.Add("1 7 1700000000000 60000 0 0 broker-a 3 9 4096 1700000060000")
	f.Add("0 7 1700000000000 60000 0 0 broker-a 3 9 4096 1700000060000")
	f.Fuzz(func(t *testing.T, text string) {
		ours, theirs := &Queue{Topic: "t", Group: "g"}, &Queue{Topic: "t", Group: "h"}
		handle := base64.RawURLEncoding.EncodeToString([]byte(ours.checksum(text) + " " + text))
		if d, err := ours.ParseHandle(handle); err == nil && d.attempt < 1 {
			t.Errorf("%q is attempt %d", text, d.attempt)
		}
		if _, err := theirs.ParseHandle(handle); err == nil {
			t.Errorf("another group takes %q", text)
		}
	})
}
