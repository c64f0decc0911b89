package web

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A format is what the query and the headers of a submission say about its body.
type format struct {
	batch      bool     // each line describes a message
	split      splitter // if not nil, each record is a body
	splitName  string
	key        string             // of idempotency; "" if there is none
	charset    string             // in lower case; "" if not declared
	attributes ingest.Message     // of the single message, or of every record
	relayed    *httpprops.Request // nil unless the whole request is stored
}

// batchSubtypes are the media subtypes of newline-delimited JSON, without "x-". None is registered, so there are many.
var batchSubtypes = []string{"ndjson", "jsonl", "jsonlines", "json-lines", "ldjson", "ndjson+json", "jsonl+json", "jsonlines+json"}

// attributeHeaders maps the query parameters of a submission to the headers that can replace them.
var attributeHeaders = map[string]string{
	"id": "X-Sluice-Id", "key": "X-Sluice-Key", "tag": "X-Sluice-Tag", "ordering_key": "X-Sluice-Ordering-Key",
	"delay": "X-Sluice-Delay", "split": "X-Sluice-Split",
}

// propertyPrefix precedes the name of a property in the query. A header would lose the name's case.
const propertyPrefix = "property."

const knownParameters = "known are id, key, tag, ordering_key, delay, split, and in the query property.NAME"

func formatOf(r *http.Request) (f format, err error) {
	values, err := parametersOf(r)
	if err != nil {
		return f, malformed("%v", err)
	}
	if f.key, err = idempotencyKeyOf(r.Header); err != nil {
		return f, err
	}
	contentType := strings.ToLower(r.Header.Get("Content-Type"))
	mediaType, _, _ := strings.Cut(contentType, ";")
	_, subtype, _ := strings.Cut(strings.TrimSpace(mediaType), "/")
	subtype = strings.TrimPrefix(subtype, "x-")
	if strings.Contains(contentType, "charset") {
		_, params, _ := mime.ParseMediaType(contentType) // malformed parameters declare no charset
		f.charset = params["charset"]
	}
	f.splitName = values.Get("split")
	switch f.split = splitters[f.splitName]; {
	case f.split == nil && values.Has("split"):
		return f, malformed("split: want lines or json, have %.64q", f.splitName)
	case f.split != nil && values.Get("id") != "":
		return f, malformed("id: cannot be combined with split, because every message needs its own; use the header %s", keyHeader)
	case f.split != nil && (strings.HasSuffix(subtype, "msgpack") || strings.HasSuffix(subtype, "protobuf")):
		return f, unsupported(fmt.Sprintf("cannot split %.64q; configure the sender for JSON (Fluent Bit: format json)", mediaType))
	case f.split != nil && strings.HasPrefix(mediaType, "multipart/"):
		return f, unsupported(fmt.Sprintf("cannot split %.64q; send the file as the body (curl: --data-binary @FILE)", mediaType))
	case f.split == nil && slices.Contains(batchSubtypes, subtype):
		if f.batch = true; len(values) > 0 {
			return f, malformed("%.64q: attributes of a batch are in its lines; with ?split=lines they apply to every line",
				slices.Min(slices.Collect(maps.Keys(values))))
		}
	}
	if f.attributes, err = attributesOf(values); err != nil {
		return f, malformed("%v", err)
	}
	return f, nil
}

// parametersOf returns the query, in which headers have replaced the parameters of the same meaning.
// It rejects misspelt names and conflicting values: a misspelt ordering key would silently change the order.
func parametersOf(r *http.Request) (url.Values, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	if err := adoptParameters(values); err != nil {
		return nil, err
	}
	var unknown []string
	for header, given := range r.Header {
		if !strings.HasPrefix(header, "X-Sluice-") {
			continue
		}
		if name := parameterOf(header); name == "" {
			unknown = append(unknown, fmt.Sprintf("header %.64s", header))
		} else if len(given) > 1 || given[0] != "" {
			values[name] = given
		}
	}
	if len(unknown) > 0 {
		return nil, errors.New(slices.Min(unknown) + ": " + knownParameters)
	}
	for name, given := range values {
		if name != "key" && slices.Min(given) != slices.Max(given) {
			return nil, fmt.Errorf("%.64q is given with different values; only key can be repeated", name)
		}
	}
	return values, nil
}

// parameterOf returns the query parameter that a header stands for, or "".
func parameterOf(header string) string {
	for name, h := range attributeHeaders {
		if h == header {
			return name
		}
	}
	return ""
}

func attributesOf(values url.Values) (m ingest.Message, err error) {
	m = ingest.Message{ID: values.Get("id"), Key: joinKeys(values["key"]), Tag: values.Get("tag"), OrderingKey: values.Get("ordering_key")}
	for parameter := range values {
		if name, ok := strings.CutPrefix(parameter, propertyPrefix); ok {
			m.Properties = append(m.Properties, ingest.Property{Name: name, Value: values.Get(parameter)})
		}
	}
	m.Delay, m.Due, err = parseDelay(values.Get("delay"))
	return m, cmp.Or(err, sortProperties(m.Properties), m.Check())
}

// joinKeys returns RocketMQ's form of several keys. It modifies its argument.
func joinKeys(keys []string) string {
	return strings.Join(slices.DeleteFunc(keys, func(key string) bool { return key == "" }), " ")
}

// sortProperties sorts by name, and returns an error if a name occurs twice.
func sortProperties(properties []ingest.Property) error {
	slices.SortFunc(properties, func(a, b ingest.Property) int { return cmp.Compare(a.Name, b.Name) })
	for i := 1; i < len(properties); i++ {
		if name := properties[i].Name; name == properties[i-1].Name {
			return fmt.Errorf("property %.64q is given twice", name)
		}
	}
	return nil
}

// parseDelay reads a delay: none, a duration such as "90s" or "2d", or the time of delivery.
func parseDelay(text string) (time.Duration, time.Time, error) {
	if text == "" {
		return 0, time.Time{}, nil
	}
	if d, err := timespan.Parse(text); err == nil && d >= 0 {
		return d, time.Time{}, nil
	}
	// A query turns the unescaped plus sign of a time zone into a space.
	if due, err := time.Parse(time.RFC3339, strings.Replace(text, " ", "+", 1)); err == nil {
		return 0, due, nil
	}
	return 0, time.Time{}, fmt.Errorf("delay %.64q is neither a duration such as 90s or 1d12h nor a time such as 2026-01-31T08:00:00Z", text)
}
