package clusteradmin

import (
	"slices"
	"testing"
)

func TestParseResource(t *testing.T) {
	for text, want := range map[string]string{
		"*": "*", "topic:orders*": "Topic:orders*", "GROUP:*": "Group:*", "Cluster:eu.west": "Cluster:eu.west", "Topic:%DLQ%g": "Topic:%DLQ%g",
		"": "", "orders": "", "Topic:": "", "Topic:a*b": "", "Topic:**": "", "Topic:a,Group:b": "", "Namespace:a": "", "Cluster:a\n": "",
	} {
		if got, err := ParseResource(text); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
		}
	}
}

// FuzzRuleSyntax checks that the normal form of each part of a rule is accepted unchanged.
func FuzzRuleSyntax(f *testing.F) {
	for _, text := range []string{"topic:a*", "pub", "10.1.2.3/8", "::ffff:10.0.0.1", "::ffff:10.0.0.1/128", "fe80::1%eth0"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, parse := range []func([]string) ([]string, error){ParseActions, ParseSources, func(texts []string) ([]string, error) {
			resource, err := ParseResource(texts[0])
			return []string{resource}, err
		}} {
			first, err := parse([]string{text})
			if err != nil {
				continue
			}
			if second, err := parse(first); err != nil || !slices.Equal(first, second) {
				t.Errorf("%q becomes %q, and then %q, %v", text, first, second, err)
			}
		}
	})
}
