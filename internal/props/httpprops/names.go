package httpprops

import (
	"regexp"
	"strings"
)

// The patterns match folded names.
var (
	// connectionHeader also has Accept-Encoding, because the sidecar is the one that reads the response.
	connectionHeader = regexp.MustCompile(`^(connection|keep-alive|te|trailer|transfer-encoding|upgrade|http2-settings|expect|via|proxy.*|accept-encoding)$`)
	// routingHeader is what servers and proxies take in place of the host, the path, the method or the client's address.
	routingHeader = regexp.MustCompile(`^(x-)?(host|forwarded.*|original-.*|rewrite-url|envoy-.*|http-method|.*-override|real-ip|(true-)?client-ip)$`)
	// ownHeader is what the upstream's driver writes.
	ownHeader = regexp.MustCompile(`^(content-(length|type|encoding)|idempotency-key|(x-)?sluice-.*)$`)

	credential = regexp.MustCompile(`authoriz|authentic|secret|passw|credential|signature|cookie|impersonat|(token|key|auth)$|` +
		`(^|-)(auth|token|jwt|dsn|pwd)(-|$)|(^|-)user(name)?$|^(u|p|pass|sig|x-honeycomb-team)$`)
	dataKey = regexp.MustCompile(`(partition|routing|ordering|primary|sort|message|time)-?key$`)
)

// SameName reports whether a server may take two names of headers or parameters for the same, as CGI does.
func SameName(a, b string) bool { return fold(a) == fold(b) }

var separators = strings.NewReplacer("_", "-", ".", "-")

func fold(name string) string { return separators.Replace(strings.ToLower(name)) }

func isEndToEnd(header string) bool {
	name := fold(header)
	return !connectionHeader.MatchString(name) && !routingHeader.MatchString(name) && !ownHeader.MatchString(name)
}

// IsCredential judges a header or a parameter by its name, since each service has its own.
func IsCredential(name string) bool {
	name = fold(name)
	return credential.MatchString(name) && !dataKey.MatchString(name)
}
