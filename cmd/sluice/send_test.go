package main

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestSendStoresPropertiesAsTyped(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t)
	want := map[string]string{"a": `pipe 12"`, "b": "CN=edge7,O=plant", "c": `{"q":"a=1"}`, "d": `"quoted"`, "e": " x,\ny "}
	args := []string{"send", "t", "x", "--json", "--property", "a=replaced", "--property", "empty=", "--property", "f=1,g=2"}
	for name, value := range want {
		args = append(args, "--property", name+"="+value)
	}
	want["f"], want["g"] = "1", "2"
	s.run(args...).want(t, exitOK, `"status":"SEND_OK"`, `leaving out property "empty"`, "sets 2 properties")
	var got shownMessage
	r := s.run("consume", "t", "-g", "g", "--from", "first", "--count", "1", "--json")
	if err := json.Unmarshal([]byte(r.out), &got); err != nil || !maps.Equal(got.Properties, want) {
		t.Errorf("%+v, %v", r, err)
	}
	s.run("send", "t", "x", "--property", "p").want(t, exitUsage, "NAME=VALUE")
	for _, flag := range []string{"--tag", "--key", "--ordering-key", "--property"} {
		s.run("send", "t", "x", flag, "a=\x02DELAY\x013").want(t, exitUsage, "must not contain")
	}
}

func TestPropertyLists(t *testing.T) {
	for flag, want := range map[string][]string{
		"a=1,b=2":         {"a=1", "b=2"},
		"a=eA==,größe=y=": {"a=eA==", "größe=y="},
		`"a=x,y",b=2`:     {"a=x,y", "b=2"},
		`"a=1,b=2"`:       {"a=1,b=2"},
	} {
		if got := splitProperties(flag); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", flag, got, want)
		}
	}
	for _, flag := range []string{
		"p=1,2,3", "p=CN=edge7,O=plant", "p=http://h/?a=1,b=2", "p=slow, limit=5", `p={"a":"1,b=2"}`, "p=1,b=2,", "p=1,b=2\nc=3,d=4", "p=x\r\n", "",
	} {
		if got := splitProperties(flag); !slices.Equal(got, []string{flag}) {
			t.Errorf("%q was changed to %q", flag, got)
		}
	}
}

func FuzzSplitProperties(f *testing.F) {
	f.Add("a=1,b=2")
	f.Fuzz(func(t *testing.T, flag string) {
		if got := splitProperties(flag); len(got) == 0 || !strings.ContainsAny(flag, "\"\r\n") && strings.Join(got, ",") != flag {
			t.Errorf("%q: %q", flag, got)
		}
	})
}

func allLines(text string) (bodies []string, err error) {
	for next := lines(strings.NewReader(text)); ; {
		batch, err := next()
		if errors.Is(err, io.EOF) {
			return bodies, nil
		} else if err != nil {
			return bodies, err
		}
		for _, body := range batch {
			bodies = append(bodies, string(body))
		}
	}
}

func TestLinesOfStdin(t *testing.T) {
	for encoding, text := range fixture.WindowsEncodings("é 🔧\n\n b \nc") {
		if got, err := allLines(text); err != nil || !slices.Equal(got, []string{"é 🔧", " b ", "c"}) {
			t.Errorf("%s: %q, %v", encoding, got, err)
		}
	}
	if got, err := allLines("\xff\xfea\x00\n\x00b\x00c"); err != nil || !slices.Equal(got, []string{"a", "b\ufffd"}) {
		t.Errorf("truncated UTF-16: %q, %v", got, err)
	}
	if got, err := allLines("\xe9\x00\n"); err != nil || !slices.Equal(got, []string{"\xe9\x00"}) {
		t.Errorf("binary: %q, %v", got, err)
	}
	if got, err := allLines(strings.Repeat("x", maxLine) + "\r\n" + strings.Repeat("x", maxLine+3)); err == nil || len(got) != 1 {
		t.Errorf("long lines: %d, %v", len(got), err)
	}
}

func TestLinesOfStdinEndWithCRIfThereIsNoLF(t *testing.T) {
	for text, want := range map[string][]string{"a,1\rb,2\r\rc,3": {"a,1", "b,2", "c,3"}, "1%\r2%\nb\r": {"1%\r2%", "b"}, "\xff\xfea\x00\r\x00b\x00": {"a", "b"}} {
		if got, err := allLines(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	if got, err := allLines(strings.Repeat(strings.Repeat("x", 1023)+"\r", 5000)); err != nil || len(got) != 5000 {
		t.Errorf("more than the longest line: %d, %v", len(got), err)
	}
}

func FuzzLinesOfUTF16(f *testing.F) {
	f.Add("a\x00\r\x00\n\x00\x3d\xd8\x27\xdd\x3d\xd8")
	f.Fuzz(func(t *testing.T, text string) {
		bodies, _ := allLines("\xff\xfe" + text)
		for _, body := range bodies {
			if body == "" || !utf8.ValidString(body) || strings.Contains(body, "\n") {
				t.Errorf("%+q", body)
			}
		}
	})
}
