package hint

import (
	"slices"
	"testing"
)

var words = []string{"run", "acl", "port", "token", "stream", "upstreams", "max_message", "shop-1", "shop-2", "id"}

func TestNearestNamesOnlyMisspelledWords(t *testing.T) {
	for word, want := range map[string]string{
		"rnu": "run", "runn": "run", "prt": "port", "tokan": "token", "streams": "stream", "ID": "id",
		"upstream": "upstreams", "upstraem": "", "uptsraems": "upstreams", "maxMessage": "max_message", "max-mesage": "max_message",
		"pub": "", "tail": "", "type": "", "username": "", "sort": "", "min_message": "", "ip": "", "": "",
		"shop-3": "", "shop1": "shop-1",
	} {
		if got := Nearest(word, words); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", word, got, want)
		}
	}
}

func FuzzNearest(f *testing.F) {
	f.Add("shop-3")
	f.Fuzz(func(t *testing.T, word string) {
		reversed := slices.Clone(words)
		slices.Reverse(reversed)
		if got, again := Nearest(word, words), Nearest(word, reversed); got != again {
			t.Errorf("the hint for %q depends on the order of the candidates: %q and %q", word, got, again)
		}
	})
}
