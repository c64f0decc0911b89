package javaprops

import "testing"

func TestPropertiesSyntax(t *testing.T) {
	for content, want := range map[string][2]string{
		" a\t= =b ":             {"a", "=b "},
		"a b:c":                 {"a", "b:c"},
		"a":                     {"a", ""},
		`a\ \==\t\q\\`:          {"a =", "\tq\\"},
		"! c\\\na=b\\\n  #c\\":  {"a", "b#c"},
		"a=\\ud83d\\ude\\\n 00": {"a", "\U0001F600"},
		"a=caf\xe9":             {"a", "café"},
		"#\xe9\na=café":         {"a", "café"},
	} {
		if got, err := Parse(content); err != nil || len(got) != 1 || [2]string{got[0].Key, got[0].Value} != want {
			t.Errorf("%q: got %+v, %v; want %q", content, got, err, want)
		}
	}
}
