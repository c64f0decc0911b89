package textfile

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/text/charset"
)

func TestDecode(t *testing.T) {
	for input, want := range map[string]string{
		"":                                 "",
		"a\r\nb\rc\n":                      "a\nb\nc\n",
		"\ufeff\ufeffa\n\ufeffb":           "a\nb",
		"caf\xe9":                          "caf\xe9",
		"\xff\xfea\x00\r\x00\n\x00":        "a\n",
		"\xfe\xff\x00\xe9\xd8\x3d\xde\x00": "é\U0001F600",
	} {
		if got, err := Decode([]byte(input)); err != nil || string(got) != want {
			t.Errorf("Decode(%q) = %q, %v; want %q", input, got, err, want)
		}
	}
	for _, input := range []string{"\xff\xfea", "\xff\xfe\x3d\xd8", "\xff\xfe\x3d\xd8a\x00", "\xff\xfe\x00\x00a\x00\x00\x00", "a=1\nb\x00=\x00", "a\x00b\x00", "\x00a\x00b"} {
		if got, err := Decode([]byte(input)); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("Decode(%q) = %q, %v; want an error with the fix", input, got, err)
		}
	}
}

func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if _, err := Read(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
	if err := os.WriteFile(path, []byte("\ufeffa\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path); err != nil || string(got) != "a\n" {
		t.Errorf("got %q, %v", got, err)
	}
	if err := os.Truncate(path, maxSize+1); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); err == nil || !strings.Contains(err.Error(), path+": the file is larger") {
		t.Errorf("large file: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00\r\x00\x3d\xd8\x00\xde"))
	f.Add([]byte("\ufeffa\r\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := Decode(data)
		if err == nil && (bytes.ContainsAny(text, "\r\x00") || bytes.HasPrefix(text, []byte(charset.Mark))) {
			t.Errorf("Decode(%q) = %q", data, text)
		}
	})
}
