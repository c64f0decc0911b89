package web

import (
	"net/http"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/protocol"
)

// This file has what differs at a core; see Options.Core.

var sidecarSubtree = regexp.MustCompile(`^/v1/topics/[^/]+/(relay|replies|files)(/|$)`)

func (d *Door) serveAtCore(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.TLS == nil && !httpguard.VisitorOf(r).Near && d.ingest.WantsCredentials(): // not 401, which asks for the password
		httpguard.Reject(w, http.StatusForbidden, protocol.Errorf(protocol.NoPermission, "a password from another host needs TLS; set http.tls at the core"))
	case fromSidecar(r):
		refuse(w, r, invalid("a sidecar cannot forward to a core over HTTP; run 'sluice join', or give it an upstream of the kind rocketmq"))
	case r.URL.Path == "/healthz": // behind a proxy on this host, every client would count as local and get the status
		d.mux.ServeHTTP(httpguard.Bodiless(w), r)
	default:
		d.mux.ServeHTTP(w, r)
	}
}

// rightFormAtCore is rightForm for a core.
func rightFormAtCore(r *http.Request) string {
	switch subtree := sidecarSubtree.FindStringSubmatch(r.URL.Path); {
	case subtree != nil:
		return "only a sidecar's HTTP input serves /" + subtree[1] + "/; at a core, " + basicForms
	case strings.HasPrefix(r.URL.Path, "/v1/edges/"):
		return "send a command with POST /v1/edges/ID/commands, and list an edge's commands with GET on that path"
	case topicSubtree.MatchString(r.URL.Path), topicWithSlash.MatchString(r.URL.Path):
		return rightForm(r)
	}
	return basicForms + "; GET /openapi.json lists all routes; a core has its status, metrics and console at admin.listen"
}
