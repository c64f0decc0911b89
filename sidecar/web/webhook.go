package web

import (
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/text/hint"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// This file makes properties of the query parameters that a webhook adds to its URL.

// escapePrefix precedes the name of a webhook's parameter that would mean something to RocketMQ or Sluice.
const escapePrefix = "HTTP_QUERY_"

// ownWords are the parameters of a submission, and the words by which people try to set its attributes.
var ownWords = append(slices.Sorted(maps.Keys(attributeHeaders)), "order_key", "sharding_key", "idempotency_key", "ttl", "sluice_ttl")

// steeringName matches the properties that inputs and brokers interpret, although they are not ingest.Reserved.
var steeringName = regexp.MustCompile(`^(_|(HTTP|MQTT|SYSLOG|TAIL|INNER|TRANSACTION|CHECK_IMMUNITY|PROPERTY)_|(REDIRECT|ARRIVE_TIME|TRACE_CONTEXT|ORIGIN_GROUP)$)`)

// adoptParameters replaces each parameter that is not Sluice's by property.NAME, unless that is given. It drops credentials.
func adoptParameters(values url.Values) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if attributeHeaders[name] != "" || strings.HasPrefix(name, propertyPrefix) {
			continue
		}
		if isNearMiss(name) {
			return fmt.Errorf("query parameter %.64q: %s", name, knownParameters)
		}
		property := propertyPrefix + name
		if ingest.Reserved(name) || steeringName.MatchString(name) {
			property = propertyPrefix + escapePrefix + name
		}
		if !httpprops.IsCredential(name) && !values.Has(property) {
			values.Set(property, strings.Join(values[name], ","))
		}
		values.Del(name)
	}
	return nil
}

// isNearMiss reports whether a parameter was probably meant for Sluice.
func isNearMiss(name string) bool {
	start, _, dotted := strings.Cut(name, ".")
	return hint.Nearest(name, ownWords) != "" || dotted && hint.Nearest(start, []string{"property", "properties", "prop"}) != ""
}
