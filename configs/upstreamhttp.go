package configs

import (
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// The values of Upstream.Format that send batches.
const (
	FormatLines = "lines"
	FormatRaw   = "raw"
)

// A Header is a header of the requests to an HTTP upstream.
type Header struct {
	// Header name. Required.
	Name string `koanf:"name"`
	// Header value. Required.
	Value string `koanf:"value" secret:"true"`
}

func (k *checker) httpUpstream(key string, u Upstream) {
	switch parsed, err := httpforward.ParseURL(u.URL); {
	case u.URL == "":
		k.failf(key+".url", "must be given for kind http, such as https://example.com/events")
	case err != nil:
		k.failf(key+".url", "%s", err)
	case u.TLS.Enabled && !parsed.Server.TLS:
		k.failf(key+".url", "must begin with https://, because tls is enabled")
	case parsed.Input && parsed.Example.Query().Has("split"):
		k.failf(key+".url", "a sidecar's HTTP input cannot split forwarded messages; remove split")
	case parsed.Input && parsed.Example.RawQuery != "" && u.Format == FormatLines:
		k.failf(key+".url", "a sidecar's HTTP input takes no query with format lines")
	}
	switch {
	case u.User == "" && u.hasPassword():
		k.failf(key+".password", "has no effect without user")
	case strings.Contains(u.User, ":"):
		k.failf(key+".user", "basic authentication allows no colon in a user name")
	case u.User != "" && u.Token != "":
		k.failf(key+".token", "want either user and password, or a token")
	}
	if err := httpforward.CheckHeaderValue(u.Token); err != nil {
		k.failf(key+".token", "%s", err)
	}
	given := map[string]bool{"authorization": u.User != "" || u.Token != ""}
	for i, h := range u.Headers {
		at := fmt.Sprintf("%s.headers[%d]", key, i)
		if err := httpforward.CheckHeaderName(h.Name); err != nil {
			k.failf(at+".name", "%s", err)
		} else if given[strings.ToLower(h.Name)] {
			k.failf(at+".name", "%s is set already, by an earlier header or by user or token", h.Name)
		}
		given[strings.ToLower(h.Name)] = true
		if err := httpforward.CheckHeaderValue(h.Value); err != nil {
			k.failf(at+".value", "%s", err)
		} else if h.Value == "" {
			k.failf(at+".value", "must be given")
		}
	}
}
