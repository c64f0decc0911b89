package httpguard

import (
	"net/http"

	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/protocol"
)

// ApplyRule returns a handler that passes to refuse the requests that a rule does not serve. Metrics are exempt.
// So are probes, but without their body, which is the status.
func ApplyRule(rule *otherhosts.Rule, next http.Handler, refuse func(http.ResponseWriter, *http.Request, *protocol.Error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := rule.Check(r.TLS != nil)
		reads := r.Method == http.MethodGet || r.Method == http.MethodHead
		switch {
		case err == nil || VisitorOf(r).Near, reads && r.URL.Path == "/metrics":
			next.ServeHTTP(w, r)
		case reads && (r.URL.Path == "/healthz" || r.URL.Path == "/readyz"):
			next.ServeHTTP(Bodiless(w), r)
		default:
			refuse(w, r, err)
		}
	}
}
