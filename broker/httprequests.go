package broker

import (
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file keeps a core's producers from choosing what a route's HTTP upstream requests with its login.

// checkRelayed rejects a producer's message that names another request than a known API's write. Such a request must
// come from an edge that lists its path. No route forwards retries or dead letters.
func checkRelayed(topic string, properties []byte) error {
	r := httpapi.PathList(nil).Unlisted(properties)
	if r == nil || strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DeadLetterPrefix) {
		return nil
	}
	return protocol.Errorf(protocol.NoPermission, "cannot relay %s %.128q: it is no write of a known API; send it to an edge that has it in sidecar.inputs.http.relay_paths",
		r.Method, httpprops.WithoutSecrets(r.Path))
}

// withoutRelayRequest returns a copy of properties that describes no HTTP request.
func withoutRelayRequest(properties []byte) []byte {
	return message.AppendPropertiesIf(nil, properties, func(name []byte) bool { return string(name) != httpprops.RelayRequest })
}
