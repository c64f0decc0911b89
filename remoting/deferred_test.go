package remoting

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// A deferringStream passes its bursts to a test. Each response has as many bytes as its request declares.
type deferringStream struct {
	storeStream
	bursts chan<- func()
	sizes  []int
}

func (s *deferringStream) Request(req *protocol.Command, w *Writer) {
	if s.storeStream.Request(req, w); req.RequestCode() != codeOther {
		s.sizes = append(s.sizes, declared(req))
	}
}

func (s *deferringStream) Flush(w *Writer) {
	owed, sizes := s.owed, s.sizes
	s.owed, s.sizes = nil, nil
	respond := func(w *Writer) {
		for i := range owed {
			w.Buf = AppendResponse(w.Buf, &owed[i], &protocol.Command{Body: zeros[:sizes[i]]})
		}
	}
	if len(owed) == 0 {
		return
	}
	if d, ok := w.Defer(); ok {
		s.bursts <- func() { d.Respond(new(Writer), respond) }
		return
	}
	respond(w)
}

// A shortWriter accepts at most limit bytes without waiting, like a socket whose buffer is nearly full.
type shortWriter struct {
	io.ReadWriter
	limit int
}

func (w shortWriter) TryWrite(p []byte) int {
	n, _ := w.Write(p[:min(len(p), w.limit)])
	return n
}

// eachDeferringServer runs test with connections that cannot write without waiting, and with those that accept
// a part or all of a response at once. The test fails if the server leaves memory leased.
func eachDeferringServer(t *testing.T, test func(t *testing.T, s *Server, bursts <-chan func())) {
	for name, limit := range map[string]int{"blocking": 0, "partial": 10, "whole": 1000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bursts := make(chan func(), 100)
				streams := &StreamFactory{New: func(c *Conn) Stream {
					if limit > 0 {
						c.stream = shortWriter{c.stream, limit}
					}
					return &deferringStream{bursts: bursts}
				}}
				var s *Server
				t.Cleanup(func() {
					if s.ep.budget.Used() != 0 {
						t.Errorf("after the stop: %+v", s.ep.budget.Usage())
					}
				})
				s = start(t, ServerOptions{Network: memnet.New()}, Table{codeStream: {Stream: streams}, codeOther: {Stream: streams}})
				test(t, s, bursts)
			})
		})
	}
}

func wantOpaques(t *testing.T, p *peer, from, to int32) {
	t.Helper()
	for want := from; want < to; want++ {
		if got := p.next(); got.Opaque != want || got.Code != 0 {
			t.Fatalf("response %d with code %d, want response %d", got.Opaque, got.Code, want)
		}
	}
}

func TestDeferredBurstsAreBoundedAndKeepTheirOrder(t *testing.T) {
	eachDeferringServer(t, func(t *testing.T, s *Server, bursts <-chan func()) {
		p := dialPeer(t, s)
		for i := range int32(maxDeferred + 1) {
			p.send(sized(codeStream, i, 100, 0))
			synctest.Wait()
		}
		p.send(sized(codeOther, maxDeferred+1, 100<<10, 0))
		synctest.Wait()
		if len(bursts) != maxDeferred {
			t.Fatalf("%d bursts are deferred, want %d", len(bursts), maxDeferred)
		}
		for range maxDeferred {
			(<-bursts)()
		}
		wantOpaques(t, p, 0, maxDeferred+2)
	})
}

func TestDeferredResponsesPrecedeTheEndOfAConnection(t *testing.T) {
	ends := map[string]func(*peer){
		"malformed frame": func(p *peer) { p.send(jsonFrame("{")) },
		"half close": func(p *peer) {
			if err := p.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
				p.t.Fatal(err)
			}
		},
	}
	eachDeferringServer(t, func(t *testing.T, s *Server, bursts <-chan func()) {
		for _, end := range ends {
			p := dialPeer(t, s)
			p.send(sized(codeStream, 0, 100, 0))
			respond := <-bursts
			end(p)
			synctest.Wait()
			respond()
			wantOpaques(t, p, 0, 1)
			p.wantClosed()
		}
	})
}

func TestRespondDoesNotWaitForAPeerThatDoesNotRead(t *testing.T) {
	eachDeferringServer(t, func(t *testing.T, s *Server, bursts <-chan func()) {
		began, idle := time.Now(), dialPeer(t, s)
		for i := range int32(3) {
			idle.send(sized(codeStream, i, 3*mib, 0))
			(<-bursts)()
		}
		other := dialPeer(t, s)
		other.send(sized(codeStream, 0, 100, 0))
		(<-bursts)()
		if wantOpaques(t, other, 0, 1); time.Since(began) != 0 {
			t.Errorf("the other peer waited for %v", time.Since(began))
		}
		wantOpaques(t, idle, 0, 3)
	})
}

func TestPeerThatHoldsStagingMemoryIsEvicted(t *testing.T) {
	eachDeferringServer(t, func(t *testing.T, s *Server, bursts <-chan func()) {
		idle, other := dialPeer(t, s), dialPeer(t, s)
		for i := range int32(3) {
			idle.send(sized(codeStream, i, 4*mib, 0))
			(<-bursts)()
		}
		began := time.Now()
		other.send(sized(codeStream, 0, 4*mib, 0))
		(<-bursts)()
		if wantOpaques(t, other, 0, 1); time.Since(began) > 2*membudget.StallTimeout {
			t.Errorf("the other peer waited for %v", time.Since(began))
		}
		if u := s.ep.budget.Usage()[membudget.Staging]; u.Evictions == 0 {
			t.Errorf("no eviction: %+v", u)
		}
	})
}

func TestPanicInRespondEndsOnlyItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book logBook
		streams := &StreamFactory{New: func(*Conn) Stream { return latePanicStream{} }}
		s := start(t, ServerOptions{Network: memnet.New(), Logger: book.logger()}, Table{codeStream: {Stream: streams}, codeEcho: {Handler: echo}})
		p, other := dialPeer(t, s), dialPeer(t, s)
		p.send(request(codeStream, 0, ""))
		p.wantClosed()
		other.send(request(codeEcho, 0, ""))
		if wantOpaques(t, other, 0, 1); !strings.Contains(book.text(), "in the responses") {
			t.Errorf("log: %s", book.text())
		}
	})
}

type latePanicStream struct{}

func (latePanicStream) Request(*protocol.Command, *Writer) {}

func (latePanicStream) Flush(w *Writer) {
	if d, ok := w.Defer(); ok {
		go d.Respond(new(Writer), func(*Writer) { panic("in the responses") })
	}
}
