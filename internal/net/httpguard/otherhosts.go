package httpguard

import (
	"net/http"
	"strings"

	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/protocol"
)

// ApplyRule returns a handler that passes to refuse the requests that a rule does not serve. Metrics are exempt, and
// so are probes, but without their body, which is the status. The console refuses other hosts itself, with better advice.
func ApplyRule(rule *otherhosts.Rule, next http.Handler, refuse func(http.ResponseWriter, *http.Request, *protocol.Error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := rule.Check(r.TLS != nil)
		if err == nil || VisitorOf(r).Near {
			next.ServeHTTP(w, r)
			return
		}
		reads := r.Method == http.MethodGet || r.Method == http.MethodHead
		switch path := r.URL.EscapedPath(); {
		case reads && (path == "/metrics" || strings.HasPrefix(path, "/console/")):
			next.ServeHTTP(w, r)
		case reads && (path == "/healthz" || path == "/readyz"):
			next.ServeHTTP(Bodiless(w), r)
		default:
			refuse(w, r, err)
		}
	}
}
