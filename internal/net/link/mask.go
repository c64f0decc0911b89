package link

import (
	"regexp"
	"strings"
)

// Masked stands for a secret wherever values are shown.
const Masked = "********"

// SecretLength is the length from which a segment of a path may be the secret of a webhook.
const SecretLength = 16

var (
	onlyPlaceholder = regexp.MustCompile(`^\{[^{}]+\}$`)
	// pathParts matches the placeholders of a path, and the texts between them and its slashes.
	pathParts = regexp.MustCompile(`\{[^{}/]*\}|[^{}/]+`)
)

// MaskResource masks what may be a key or a signature after the host of a URL or its template: long texts in the
// path, as webhooks have them, and the values in the query. Other text stays as it is.
func MaskResource(text string) string {
	_, rest, isURL := strings.Cut(text, "://")
	at := strings.IndexAny(rest, "/?")
	if !isURL || at < 0 {
		return text
	}
	path, query, hasQuery := strings.Cut(rest[at:], "?")
	shown := strings.TrimSuffix(text, rest[at:]) + pathParts.ReplaceAllStringFunc(path, func(part string) string {
		if len(part) < SecretLength || part[0] == '{' {
			return part
		}
		return Masked
	})
	if !hasQuery {
		return shown
	}
	pairs := strings.Split(query, "&")
	for i, pair := range pairs {
		if at := strings.IndexByte(pair, '=') + 1; !onlyPlaceholder.MatchString(pair[at:]) {
			pairs[i] = pair[:at] + Masked
		}
	}
	return shown + "?" + strings.Join(pairs, "&")
}
