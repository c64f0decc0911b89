package shell

import "testing"

func TestQuote(t *testing.T) {
	for text, want := range map[string]string{
		"": "''", "%DLQ%a-b": "%DLQ%a-b", "/etc/a.yaml": "/etc/a.yaml", "a|b": "'a|b'", "a $b": "'a $b'", "it's": `'it'\''s'`,
	} {
		got := Quote(text)
		if got != want {
			t.Errorf("Quote(%q) = %s, want %s", text, got, want)
		}
	}
}
