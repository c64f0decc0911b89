package httpguard

import (
	"bytes"
	"net/http"

	"github.com/sluicemq/sluice/internal/text/redact"
)

// A Gate guards the routes that tell about a node: its status, metrics and probes.
type Gate struct {
	// Check returns why the sender of a request may not read them, or nil.
	Check func(*http.Request) error
	// WantsCredentials reports whether Check refuses every anonymous visitor from another host.
	WantsCredentials func() bool
	// Refuse responds with an error of Check.
	Refuse func(http.ResponseWriter, *http.Request, error)
	// MayReadAll reports whether the sender of a request may read all messages.
	MayReadAll func(*http.Request) bool
	// Values are withheld from other senders, as are servers' words. They may be nil.
	Values *redact.Values
}

// Private serves only the visitors that pass Check.
func (g Gate) Private(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := g.Check(r); err != nil {
			g.Refuse(w, r, err)
			return
		}
		g.serve(h, w, r)
	}
}

// Probe gives the other visitors the status code without the body, which is all that a load balancer needs.
// An anonymous probe does not reach Check, so it is not counted or logged as denied.
func (g Gate) Probe(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if v := VisitorOf(r); !v.Near && v.User == "" && g.WantsCredentials() || g.Check(r) != nil {
			h.ServeHTTP(Bodiless(w), r)
			return
		}
		g.serve(h, w, r)
	}
}

// serve withholds what the visitor may not see of a JSON response.
func (g Gate) serve(h http.Handler, w http.ResponseWriter, r *http.Request) {
	if g.MayReadAll(r) {
		h.ServeHTTP(w, r)
		return
	}
	buffer := &jsonBuffer{ResponseWriter: w}
	h.ServeHTTP(buffer, r)
	_, _ = w.Write(redact.JSON(buffer.body.Bytes(), g.Values.Withhold)) // fails when the client has gone
}

// A jsonBuffer keeps a body that is JSON, and passes any other on.
type jsonBuffer struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (b *jsonBuffer) Write(p []byte) (int, error) {
	if b.Header().Get("Content-Type") == "application/json" {
		return b.body.Write(p)
	}
	return b.ResponseWriter.Write(p)
}

// Bodiless returns a writer that sends the status code and headers, and discards the body.
func Bodiless(w http.ResponseWriter) http.ResponseWriter { return bodiless{w} }

type bodiless struct{ http.ResponseWriter }

func (bodiless) Write(p []byte) (int, error) { return len(p), nil }
