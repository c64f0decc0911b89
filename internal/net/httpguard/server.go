// Package httpguard is what the sidecar's HTTP input and the admin listener share: an HTTP server with
// bounded connections and headers that prevents DNS rebinding, and the identity of a request's sender.
package httpguard

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/protocol"
)

// HeaderTimeout is the time for the first byte of a connection, and again for the headers of a request.
const HeaderTimeout = 10 * time.Second

// Options configure a Server. Only TLS, Hosts, Logins and the callbacks may be zero.
type Options struct {
	Handler http.Handler
	Conns   *Conns
	TLS     *tls.Config // of TCP listeners; nil: plain HTTP
	Hosts   Hosts
	Timeout time.Duration // for a client to send a request, or to read a response
	// Logins bounds connections until the handler calls Leave on Visitor.Login, as it must for one that it hijacks.
	Logins *prelogin.Table
	// OnDenied is called for each request that Hosts rejects.
	OnDenied func()
	// OnForeign is called for each connection whose first byte shows another protocol.
	OnForeign func(from net.Addr, first byte)
	Logger    *slog.Logger
}

// A Server serves HTTP on any number of listeners.
type Server struct {
	o        Options
	http     http.Server
	handling atomic.Int64 // calls of the handler
	closed   atomic.Bool
}

// NewServer returns a server whose requests have contexts that derive from requests.
func NewServer(requests context.Context, o Options) *Server {
	s := &Server{o: o}
	s.http = http.Server{
		Handler: http.HandlerFunc(s.serve), ReadHeaderTimeout: HeaderTimeout, IdleTimeout: 2 * time.Minute,
		ReadTimeout: o.Timeout, WriteTimeout: o.Timeout, MaxHeaderBytes: maxHeaderBytes,
		BaseContext: func(l net.Listener) context.Context {
			if o.Hosts.appliesTo(l.Addr()) {
				return context.WithValue(requests, hostCheckKey{}, true)
			}
			return requests
		},
		ConnContext: WithVisitor, ConnState: o.Conns.setState,
		ErrorLog: slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
	}
	return s
}

// Serve accepts connections until ctx ends, and then closes l. Accepted connections are served until Close.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	encrypted := s.o.TLS != nil && l.Addr().Network() == "tcp"
	if l = newQueueingListener(ctx, l, &s.o, encrypted); encrypted {
		l = tls.NewListener(l, s.o.TLS)
	}
	if err := s.http.Serve(l); ctx.Err() == nil {
		return fmt.Errorf("cannot serve HTTP: %w", err)
	}
	return nil
}

// Close closes all connections. Call it after every Serve has returned.
func (s *Server) Close() {
	s.closed.Store(true)
	s.o.Conns.closeAll()
	_ = s.http.Close() // its error is about listeners, which are closed
}

// Idle reports whether no call of the handler is in progress. After Close, none begins. A connection can last longer,
// because net/http lingers for half a second on one whose request it has not read whole.
func (s *Server) Idle() bool { return s.handling.Load() == 0 }

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	s.handling.Add(1)
	defer s.handling.Add(-1)
	if s.closed.Load() {
		panic(http.ErrAbortHandler)
	}
	c := VisitorOf(r).tracked
	if c != nil {
		c.handled.Store(true)
	}
	if s.o.Conns.crowded() {
		w.Header().Set("Connection", "close")
	}
	if len(r.Header) > MaxHeaderFields {
		w.Header().Set("Connection", "close")
		err := protocol.Errorf(protocol.InvalidParameter, "the request has more than %d header fields", MaxHeaderFields)
		s.o.Conns.exceeded("headers", err.Remark)
		Reject(w, http.StatusRequestHeaderFieldsTooLarge, err)
		return
	}
	if err := s.o.Hosts.check(r); err != nil {
		if s.o.OnDenied != nil {
			s.o.OnDenied()
		}
		Reject(w, http.StatusForbidden, err)
		return
	}
	if c != nil && r.Body != http.NoBody {
		r = r.WithContext(r.Context()) // a copy, because the server inspects the body of the original
		r.Body = c.trackBody(r.Body)
	} else if c != nil && !LacksLength(r) {
		c.endRequest()
	}
	s.o.Handler.ServeHTTP(w, r)
}

// Reject responds with an error as JSON. Status 401 asks for a user name and password.
func Reject(w http.ResponseWriter, status int, err *protocol.Error) {
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="sluice"`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(struct { // fails when the client has gone
		Code  int32  `json:"code"`
		Error string `json:"error"`
	}{int32(err.Code), err.Remark})
}
