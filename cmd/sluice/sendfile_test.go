package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// startFileSite runs a sidecar whose topic "files" goes to another one, and returns its data directory and HTTP input.
// The link's rate keeps a large file in the spool.
func startFileSite(t *testing.T, settings ...string) (data, address string) {
	t.Helper()
	inputs := []string{"roles=sidecar", "sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0"}
	hub := nodetest.Start(t, nil, t.TempDir(), inputs...).Addr(node.SidecarHTTP)
	inputs = append(inputs, "sidecar.routes=[{topics: [files], upstream: hub}]",
		"sidecar.upstreams={hub: {url: 'http://"+hub+"/v1/topics/{topic}/messages', rate: 1KiB, batch: {messages: 1}}}")
	data = t.TempDir()
	return data, nodetest.Start(t, nil, data, append(inputs, settings...)...).Addr(node.SidecarHTTP)
}

func writePicture(t *testing.T) (path, digest string) {
	t.Helper()
	path, content := filepath.Join(t.TempDir(), "cam 1?.jpg"), strings.Repeat("x", 1<<20)
	fixture.WriteFile(t, path, content)
	return path, fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
}

func TestSendFileUploadsOnce(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	data, address := startFileSite(t)
	picture, digest := writePicture(t)
	empty := filepath.Join(t.TempDir(), "empty")
	fixture.WriteFile(t, empty, "")
	for _, c := range []struct {
		args []string
		out  string
	}{
		{[]string{picture, "--data", data}, "stored cam 1?.jpg, 1 MiB, sha256 " + digest + "\n"},
		{[]string{picture, "--http", address}, "already waiting: cam 1?.jpg, 1 MiB, sha256 " + digest + "\n"},
		{[]string{picture, "--data", data, "--json"}, `{"name":"cam 1?.jpg","size":1048576,"sha256":"` + digest + `","repeated":true}` + "\n"},
		{[]string{empty, "--data", data, "-q"}, ""},
	} {
		got := call(t, nil, append([]string{"send", "files", "--timeout", "1m", "--file"}, c.args...)...)
		if got != (result{exitOK, c.out, ""}) {
			t.Errorf("%q: %+v", c.args, got)
		}
	}
	call(t, nil, "send", "other", "--timeout", "1m", "--file", picture, "--data", data).want(t, exitFailure, "topic other takes no files: no route")
}

func TestSendFileUsesTheInputsTLSAndLogin(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	cert, key := fixture.Certificate(t)
	data, address := startFileSite(t, "sidecar.inputs.http.tls.cert="+cert, "sidecar.inputs.http.tls.key="+key,
		"sidecar.inputs.http.users=[{user: cam, password: sesame}]")
	picture, _ := writePicture(t)
	secret := filepath.Join(t.TempDir(), "secret")
	fixture.WriteFile(t, secret, "sesame\n")
	send := func(args ...string) result {
		return call(t, nil, append([]string{"send", "files", "--timeout", "1m", "--file", picture}, args...)...)
	}
	send("--data", data).want(t, exitFailure, "needs a login")
	send("--data", data, "--access-key", "cam", "--secret-key-file", secret).want(t, exitOK, "stored")
	send("--http", address, "--tls-ca", cert, "--access-key", "cam", "--secret-key-file", secret).want(t, exitOK, "already waiting")
}

func TestSendFileExplainsMistakes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fixture.WriteFile(t, dir+"/a", "")
	fixture.WriteFile(t, dir+"/.a", "")
	for flags, text := range map[string]string{
		"--file DIR":                             "is a directory",
		"--file DIR/absent":                      "no such file",
		"--file " + os.DevNull:                   "not a regular file",
		"--file DIR/.a":                          "must not start with a dot",
		"--file DIR/a hello":                     "either MESSAGE or one --file",
		"--file DIR/a --tag x":                   "--tag applies to messages",
		"--file DIR/a -n 127.0.0.1:1":            "--http instead of -n",
		"--file DIR/a --http http://127.0.0.1:1": "want host:port",
		"--file DIR/a --access-key cam":          "together",
		"hello --http 127.0.0.1:1":               "only to --file",
	} {
		call(t, nil, strings.Fields("send files "+strings.ReplaceAll(flags, "DIR", dir))...).want(t, exitUsage, text)
	}
}

func TestFileThatChangesIsNotSentWhole(t *testing.T) {
	t.Parallel()
	for _, size := range []int64{10, 2 << 20} {
		picture, _ := writePicture(t)
		file, err := openUpload(picture)
		fixture.Must(t, err)
		fixture.Must(t, file.hash(t.Context()))
		var sent int64
		err = file.copyTo(io.Discard, func(done, _ int64) {
			sent = done
			fixture.Must(t, os.Truncate(picture, size))
		})
		if err == nil || !strings.Contains(err.Error(), "has changed") || sent == file.size {
			t.Errorf("after a change to %d bytes, %d were sent: %v", size, sent, err)
		}
		fixture.Must(t, file.Close())
	}
}
