package http

import (
	"compress/gzip"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

const (
	serverAddress = "127.0.0.1:8080"
	inputPath     = "/v1/topics/{topic}/messages"
)

// A received is a request that a server has read.
type received struct {
	*http.Request
	body string // decompressed
}

// A server records requests, and lets a function respond.
type server struct {
	t       *testing.T
	network *memnet.Network

	mu       sync.Mutex
	requests []received
}

// newServer returns a running server. respond may be nil.
func newServer(t *testing.T, respond func(http.ResponseWriter, received)) *server {
	s := &server{t: t, network: memnet.New()}
	s.serve(s.listen(serverAddress), respond)
	return s
}

func (s *server) listen(address string) net.Listener {
	l, err := s.network.Listen(address)
	must(s.t, err)
	s.t.Cleanup(func() { _ = l.Close() })
	return l
}

func (s *server) serve(l net.Listener, respond func(http.ResponseWriter, received)) {
	h := &http.Server{ErrorLog: log.New(io.Discard, "", 0), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in := io.Reader(r.Body)
		if r.Header.Get("Content-Encoding") == "gzip" {
			in, _ = gzip.NewReader(in)
		}
		body, _ := io.ReadAll(in)
		s.mu.Lock()
		s.requests = append(s.requests, received{r, string(body)})
		s.mu.Unlock()
		if respond != nil {
			respond(w, received{r, string(body)})
		}
	})}
	go func() { _ = h.Serve(l) }()
	s.t.Cleanup(func() { _ = h.Close() })
}

// newRawServer returns a server that gives each connection to a function.
func newRawServer(t *testing.T, handle func(net.Conn)) *server {
	s := &server{t: t, network: memnet.New()}
	l := s.listen(serverAddress)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer func() { _ = c.Close() }()
				handle(c)
			}()
		}
	}()
	return s
}

func newTLSServer(t *testing.T, config *tls.Config) *server {
	s := &server{t: t, network: memnet.New()}
	s.serve(tls.NewListener(s.listen(serverAddress), config), nil)
	return s
}

func (s *server) received() []received {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// driver returns a running driver. o.URL may be only a path.
func (s *server) driver(o Options) *Driver {
	if o.Network = s.network; !strings.Contains(o.URL, "://") {
		o.URL = "http://" + serverAddress + o.URL
	}
	d, err := New(o)
	must(s.t, err)
	d.UseLedger(new(forwardtest.NoteStore).Open("edge"))
	forwardtest.Run(s.t, d)
	return d
}

func respondWith(status int, header ...string) func(http.ResponseWriter, received) {
	return func(w http.ResponseWriter, _ received) {
		for pair := range slices.Chunk(header, 2) {
			w.Header().Set(pair[0], pair[1])
		}
		w.WriteHeader(status)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
