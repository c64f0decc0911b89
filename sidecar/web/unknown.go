package web

import (
	"net/http"
	"regexp"
	"strings"
)

const basicForms = "send with POST /v1/topics/TOPIC/messages, and consume with GET /v1/topics/TOPIC/events"

var (
	topicWithSlash = regexp.MustCompile(`^/v1/topics/[^/]+/.+/(messages|events)/?$`)
	topicSubtree   = regexp.MustCompile(`^/v1/topics/[^/]+/(relay|groups|files)(/|$)`)
)

// rightForm returns the form that the sender of a request with an unknown path or method probably needs.
func rightForm(r *http.Request) string {
	switch subtree := topicSubtree.FindStringSubmatch(r.URL.Path); {
	case subtree != nil && subtree[1] == "relay":
		return "the relay stores requests for later, so it cannot respond to a query"
	case subtree != nil && subtree[1] == "files":
		return "upload a file with PUT /v1/topics/TOPIC/files/NAME, as curl -T does"
	case subtree != nil:
		return "below /v1/topics/TOPIC/groups/GROUP, POST to /receive, /ack, /ack/HANDLE, /extend/HANDLE or /return/HANDLE; " +
			"or consume with GET /v1/topics/TOPIC/events?group=GROUP, and commit with POST /v1/topics/TOPIC/groups/GROUP/position"
	case strings.HasPrefix(r.URL.Path, "/v1/edges/"):
		return "only a core serves /v1/edges/ID/commands; here, consume the topic commands"
	case topicWithSlash.MatchString(r.URL.Path):
		return "a topic's name has no slash, so use - or _ instead; " + basicForms
	case strings.HasPrefix(r.URL.Path, "/v1/topics/"):
		return basicForms
	case r.Method == http.MethodPost || r.Method == http.MethodPut:
		return "send with POST /v1/topics/TOPIC/messages; to relay a shipper's request to its server, put /v1/topics/TOPIC/relay before its path, or set relay_topic"
	}
	return basicForms + "; for monitoring, GET /healthz, /readyz, /v1/status, /metrics or /console/; GET /openapi.json lists all routes"
}
