package httpguard

import "net/http"

// A Gate guards the routes that tell about a node: its status, metrics and probes.
type Gate struct {
	// Check returns why the sender of a request may not read them, or nil.
	Check func(*http.Request) error
	// WantsCredentials reports whether Check refuses every anonymous visitor from another host.
	WantsCredentials func() bool
	// Refuse responds with an error of Check.
	Refuse func(http.ResponseWriter, *http.Request, error)
}

// Private serves only the visitors that pass Check.
func (g Gate) Private(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := g.Check(r); err != nil {
			g.Refuse(w, r, err)
			return
		}
		h.ServeHTTP(w, r)
	}
}

// Probe gives the other visitors the status code without the body, which is all that a load balancer needs.
// An anonymous probe does not reach Check, so it is not counted or logged as denied.
func (g Gate) Probe(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if v := VisitorOf(r); !v.Near && v.User == "" && g.WantsCredentials() || g.Check(r) != nil {
			w = Bodiless(w)
		}
		h.ServeHTTP(w, r)
	}
}

// Bodiless returns a writer that sends the status code and headers, and discards the body.
func Bodiless(w http.ResponseWriter) http.ResponseWriter { return bodiless{w} }

type bodiless struct{ http.ResponseWriter }

func (bodiless) Write(p []byte) (int, error) { return len(p), nil }
