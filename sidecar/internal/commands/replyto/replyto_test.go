package replyto

import (
	"testing"
)

func FuzzParse(f *testing.F) {
	f.Add(Address{"in", "commands", "cluster", "broker-a", "10.0.0.1@7#1", "id", 4711}.Token())
	f.Add("AQEBAQEB")
	f.Fuzz(func(t *testing.T, token string) {
		a, _ := Parse(token)
		if again, err := Parse(a.Token()); err != nil || again != a {
			t.Errorf("%+v becomes %+v: %v", a, again, err)
		}
	})
}
