package upstream

import "github.com/sluicemq/sluice/upstream/http"

// HTTPOptions configure NewHTTP.
type HTTPOptions = http.Options

// NewHTTP returns a sender that posts messages to an HTTP server. Another sidecar's HTTP input receives each
// message once, and any other server at least once. It opens no connection.
func NewHTTP(o HTTPOptions) (Pipeliner, error) { return wrap(http.New(o)) }
