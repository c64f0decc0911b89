package configs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func withToken(t *testing.T, token string, environ ...string) Loader {
	return Loader{Environ: environ, File: write(t, "sidecar: {upstreams: {core: {kind: nats, stream: S, url: nats://a, token: '"+token+"'}}}")}
}

func TestSecretsComeFromFilesVariablesAndCredentials(t *testing.T) {
	file := write(t, "filed\n")
	for token, want := range map[string]string{
		"${file:" + file + "}": "filed", "${credential:" + filepath.Base(file) + "}": "filed", "${env:T}": "varied", "x${env:T}": "xvaried",
	} {
		c := load(t, withToken(t, token, "T=varied", "CREDENTIALS_DIRECTORY="+filepath.Dir(file)))
		if got := c.Sidecar.Upstreams["core"].Token; got != want || strings.Contains(fmt.Sprint(c.Settings()), want) {
			t.Errorf("%s is %q, or is shown", token, got)
		}
	}
}

func TestAMissingSecretIsNoEmptyOne(t *testing.T) {
	for _, token := range []string{"${env:T}", "${credential:t}", "${file:/none}", "${file:/dev/null}", "${file:/dev/zero}"} {
		l := withToken(t, token)
		if _, err := l.Load(); err == nil || !strings.Contains(err.Error(), ":1: sidecar.upstreams.core.token") {
			t.Errorf("%s: %v", token, err)
		}
		if l.Outside = true; len(load(t, l).Notes()) != 1 {
			t.Errorf("%s: no note", token)
		}
	}
	if _, err := (Loader{File: write(t, "data: ${file:"+write(t, "x")+"}")}).Load(); err == nil {
		t.Error("a reference is taken for the name of a directory")
	}
}

func TestOtherContentOfAFileIsAChangeThatTellsNothing(t *testing.T) {
	file := write(t, "first")
	l := withToken(t, "${file:"+file+"}")
	l.Set = []string{"sidecar.upstreams.core.tls={enabled: true, ca: " + file + "}"}
	old := load(t, l)
	if err := os.WriteFile(file, []byte("second"), 0o600); err != nil {
		t.Fatal(err)
	}
	next := load(t, l)
	changes := Diff(old, next)
	if !old.Stale() || next.Stale() || len(changes) != 2 || changes[0].Old != masked || changes[0].New != masked {
		t.Errorf("%+v", changes)
	}
}

func TestBinarySecretIsNotDecoded(t *testing.T) {
	for _, secret := range []string{"\x9c\r\xf1\r\nk", "\x9c\x00\xf1k", "ab\x00\x80", "caf\xe9"} {
		if got, err := ReadSecret(write(t, secret+"\n")); got != secret || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, secret)
		}
	}
}
