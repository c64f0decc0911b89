package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

func TestBodiesOfAllSizesAreReadWhole(t *testing.T) {
	const limit = 1 << 20
	budget, all := membudget.New(membudget.Default), strings.Repeat("0123456", limit)
	for _, size := range []int{0, 1, firstBuffer, membudget.Allowance - 1, membudget.Allowance, maxUnleased, limit, limit + 1} {
		for _, declared := range []int64{int64(size), -1} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(all[:size]))
			r.ContentLength = declared
			b := newBody(budget)
			text, err := b.read(httptest.NewRecorder(), r, limit)
			if (err != nil) != (size > limit) || err == nil && string(text) != all[:size] {
				t.Errorf("%d bytes, declared as %d: read %d, %v", size, declared, len(text), err)
			}
			if b.release(); budget.Used() != 0 {
				t.Fatalf("%d bytes stay leased", budget.Used())
			}
		}
	}
}

func TestLargeBodiesWaitForMemory(t *testing.T) {
	for _, share := range []membudget.Share{membudget.Input, membudget.Staging} {
		fixture.Bubble(t, func(t *testing.T) {
			d := newDoor(t, ingest.Options{Engine: engine{put: stores}}, Options{})
			others, large := d.o.Budget.Lease(share), strings.Repeat("x", 2<<20)
			others.TryGrow(13 << 20)
			began := time.Now()
			if w := post(d, large[:100_000]); w.Code != http.StatusOK || time.Since(began) != 0 {
				t.Errorf("a small body: %d after %v", w.Code, time.Since(began))
			}
			if w := post(d, large); w.Code != http.StatusTooManyRequests || time.Since(began) != patience {
				t.Errorf("while %v stays exhausted: %d after %v", share, w.Code, time.Since(began))
			}
			time.AfterFunc(time.Second, others.Release)
			if w := post(d, large); w.Code != http.StatusOK || d.o.Budget.Used() != 0 {
				t.Errorf("once %v is free: %d, and %d bytes stay leased", share, w.Code, d.o.Budget.Used())
			}
		})
	}
}

func TestStalledUploadYieldsItsMemory(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		l, err := network.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		d := newDoor(t, ingest.Options{Engine: engine{put: stores}}, Options{Listeners: []net.Listener{l}})
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- d.Run(ctx) }()
		defer func() {
			if stop(); <-ended != nil {
				t.Error("Run has failed")
			}
		}()
		conn, err := network.Dial(ctx, l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		_, _ = fmt.Fprintf(conn, "POST /v1/topics/t/messages HTTP/1.1\r\nHost: %s\r\nContent-Type: application/jsonl\r\nContent-Length: %d\r\n\r\nx", l.Addr(), 15<<20)
		synctest.Wait()
		began := time.Now()
		if w := post(d, strings.Repeat("x", 2<<20)); w.Code != http.StatusOK || time.Since(began) != membudget.StallTimeout {
			t.Errorf("behind the stalled upload: %d after %v", w.Code, time.Since(began))
		}
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = response.Body.Close() }()
		if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusTooManyRequests || !strings.Contains(string(text), "too slowly") {
			t.Errorf("the stalled upload: %d %s", response.StatusCode, text)
		}
	})
}

// The request keeps its lease while it waits for a full stream or for an upstream.
func TestBodyOfUnknownLengthKeepsOnlyWhatItNeeds(t *testing.T) {
	budget, want := membudget.New(membudget.Default), strings.Repeat("0123456", 100_000)
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(want))
	r.ContentLength = -1
	b := newBody(budget)
	defer b.release()
	if text, err := b.read(httptest.NewRecorder(), r, 16<<20); err != nil || string(text) != want || budget.Used() > 2*int64(len(want)) {
		t.Errorf("read %d of %d bytes, leased %d: %v", len(text), len(want), budget.Used(), err)
	}
}

// upload reads a body of unknown length from the returned pipe, and then reports its length.
func upload(t *testing.T, budget *membudget.Budget, lengths chan<- int) *io.PipeWriter {
	in, out := io.Pipe()
	go func() {
		b := newBody(budget)
		text, err := b.read(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", in), 16<<20)
		if err != nil {
			t.Error(err)
		}
		b.release()
		_ = in.Close()
		lengths <- len(text)
	}()
	return out
}

func TestSlowUploadOfUnknownLengthDelaysNobody(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, lengths := newDoor(t, ingest.Options{Engine: engine{put: stores}}, Options{}), make(chan int)
		out := upload(t, d.o.Budget, lengths)
		for range 10 {
			_, _ = out.Write(make([]byte, 400_000))
			began := time.Now()
			if w := post(d, strings.Repeat("x", 4<<20)); w.Code != http.StatusOK || time.Since(began) != 0 {
				t.Errorf("beside the upload: %d after %v", w.Code, time.Since(began))
			}
			time.Sleep(5 * time.Second)
		}
		_ = out.Close()
		if n := <-lengths; n != 4_000_000 {
			t.Errorf("the upload has %d bytes", n)
		}
	})
}

// Together the uploads use up the share when each has read only a part.
func TestGrowingUploadsAllComplete(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const uploads, pieces, bound = 12, 10, (14 + 18) << 20 // the share and one largest body
		budget, lengths, piece := membudget.New(membudget.Default), make(chan int), make([]byte, 1<<20)
		for range uploads {
			out := upload(t, budget, lengths)
			go func() {
				for range pieces {
					_, _ = out.Write(piece)
					if used := budget.Usage()[membudget.Input].Used; used > bound {
						t.Errorf("%d bytes are leased", used)
					}
					time.Sleep(time.Millisecond)
				}
				_ = out.Close()
			}()
		}
		for range uploads {
			if n := <-lengths; n != pieces*len(piece) {
				t.Errorf("an upload has %d bytes", n)
			}
		}
		if budget.Used() != 0 {
			t.Errorf("%d bytes stay leased", budget.Used())
		}
	})
}
