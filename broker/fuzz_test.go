package broker

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// fence is a file system of which only one directory may be touched.
type fence struct {
	segment.FS
	dir    string
	report func(name string)
}

func (f *fence) check(names ...string) {
	for _, name := range names {
		if inside, err := filepath.Rel(f.dir, name); err != nil || inside == ".." || strings.HasPrefix(inside, "../") {
			f.report(name)
		}
	}
}

func (f *fence) Create(name string) (segment.File, error) { f.check(name); return f.FS.Create(name) }
func (f *fence) Open(name string) (segment.File, error)   { f.check(name); return f.FS.Open(name) }
func (f *fence) ReadFile(name string) ([]byte, error)     { f.check(name); return f.FS.ReadFile(name) }
func (f *fence) Rename(from, to string) error             { f.check(from, to); return f.FS.Rename(from, to) }
func (f *fence) Remove(name string) error                 { f.check(name); return f.FS.Remove(name) }
func (f *fence) RemoveAll(name string) error              { f.check(name); return f.FS.RemoveAll(name) }
func (f *fence) MkdirAll(dir string) error                { f.check(dir); return f.FS.MkdirAll(dir) }

// FuzzRequests asks a broker everything that it serves, with any header and body: no
// handler panics or leaves a request without an answer, and no file outside of the broker's
// directory is touched. The seeds are what Apache's programs have asked.
func FuzzRequests(f *testing.F) {
	fixture.Slow(f)
	codes := Codes()
	slices.Sort(codes)
	files, err := filepath.Glob(filepath.Join(recordedFrames, "json-*-request*.bin"))
	if err != nil || len(files) == 0 {
		f.Fatal("no recorded requests", err)
	}
	for _, file := range files {
		request := recordedRequest(f, filepath.Base(file))
		if at, ok := slices.BinarySearch(codes, request.RequestCode()); ok {
			fields := map[string]string{}
			for _, field := range request.Fields {
				fields[string(field.Key)] = string(field.Value)
			}
			f.Add(uint8(at), string(protocol.FormatJavaProperties(fields)), request.Body)
		}
	}
	call := serve(f)()
	f.Fuzz(func(t *testing.T, code uint8, fields string, body []byte) {
		values, err := protocol.ParseJavaProperties([]byte(fields))
		if err != nil {
			return
		}
		request := protocol.NewRequest(codes[int(code)%len(codes)], nil, body)
		for name, value := range values {
			if isWait(name) {
				value = "0"
			}
			request.AddField(name, value)
		}
		answer, err := call(request)
		if err != nil {
			t.Fatalf("%s is not answered: %v", request.RequestCode(), err)
		}
		if strings.HasPrefix(answer.Remark, "panic") {
			t.Fatalf("%s: %s", request.RequestCode(), answer.Remark)
		}
	})
}

// serve runs a broker behind a fence and returns what connects a client to it.
func serve(tb testing.TB) (join func() func(*protocol.Command) (*protocol.Command, error)) {
	tb.Helper()
	dir := filepath.Join(tb.TempDir(), "a", "b")
	files := &fence{FS: segment.OS(), dir: dir, report: func(name string) { panic("touches " + name) }}
	sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 16 << 20, MaxBytes: 64 << 20, FS: files})
	if err != nil {
		tb.Fatal(err)
	}
	b, err := New(Options{Listen: "127.0.0.1:0", Dir: dir, AutoCreateTopics: true, FS: files}, sp)
	if err != nil {
		tb.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	run := func(part func(context.Context) error) {
		running.Go(func() {
			if err := part(ctx); err != nil {
				tb.Error(err)
			}
		})
	}
	run(sp.Run)
	run(b.Run)
	tb.Cleanup(func() { stop(); running.Wait() })
	return func() func(*protocol.Command) (*protocol.Command, error) {
		client := remoting.NewClient(remoting.ClientOptions{})
		run(client.Run)
		return func(request *protocol.Command) (*protocol.Command, error) {
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			return client.Call(ctx, b.Addr().String(), request)
		}
	}
}
