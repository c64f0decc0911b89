package web

import (
	"cmp"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

func (d *Door) postMessages(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
	if err := d.ingest.MaySend(c, topic); err != nil { // before a stranger's body takes room
		return err
	}
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	batch := kind == "application/x-ndjson" || kind == "application/ndjson"
	b := newBody(d.o.Budget)
	defer b.release()
	text, err := b.read(w, r, d.o.MaxBody)
	if err == nil {
		err = b.stage(r.Context(), batch)
	}
	if err != nil {
		w.Header().Set("Connection", "close") // the rest of the body is not waited for
		return unread(err)
	}
	messages, err := parse(r, text, batch)
	if err != nil {
		return protocol.Errorf(protocol.MessageIllegal, "%v", err)
	}
	for i := range messages {
		if size := len(messages[i].Body); size > d.o.MaxMessage {
			return tooLarge(fmt.Sprintf("the message body of %d bytes is over the limit of %d", size, d.o.MaxMessage))
		}
	}
	stored, err := d.ingest.Put(r.Context(), c, topic, messages)
	d.partAtStop(w) // it may have begun meanwhile
	if err == nil {
		b.release() // the client may be slow to take the response
		acknowledge(w, stored, batch)
	}
	return err
}

// unread is the answer to a request whose body could not be read whole.
func unread(err error) error {
	if over, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return tooLarge(fmt.Sprintf("the request body is over the limit of %d bytes", over.Limit))
	}
	if errors.Is(err, errNoMemory) || errors.Is(err, errTooSlow) {
		return err
	}
	return protocol.Errorf(protocol.MessageIllegal, "the request body ended early: %v", err)
}

// The attributes of a single message by their names in the query, and as headers.
var (
	attributeNames   = []string{"id", "key", "tag", "ordering_key", "delay"}
	attributeHeaders = []string{"X-Sluice-Id", "X-Sluice-Key", "X-Sluice-Tag", "X-Sluice-Ordering-Key", "X-Sluice-Delay"}
)

// propertyPrefix stands before the name of a property in the query. Headers would lose its case.
const propertyPrefix = "property."

// parse reads a batch, or takes the body as it is and attributes from headers or from the query.
// The header wins.
func parse(r *http.Request, body []byte, batch bool) ([]ingest.Message, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	if err := checkAttributes(r, query, batch); err != nil {
		return nil, err
	}
	if batch {
		return parseLines(body)
	}
	get := func(name string) string {
		return cmp.Or(r.Header.Get(attributeHeaders[slices.Index(attributeNames, name)]), query.Get(name))
	}
	m := ingest.Message{Body: body, ID: get("id"), Key: get("key"), Tag: get("tag"), OrderingKey: get("ordering_key")}
	for key := range query {
		if name, ok := strings.CutPrefix(key, propertyPrefix); ok {
			m.Properties = append(m.Properties, ingest.Property{Name: name, Value: query.Get(key)})
		}
	}
	slices.SortFunc(m.Properties, func(a, b ingest.Property) int { return cmp.Compare(a.Name, b.Name) })
	m.Delay, m.Due, err = parseDelay(get("delay"))
	return []ingest.Message{m}, err
}

// checkAttributes refuses what is spelt like an attribute and is none: a message
// without the ordering key that its producer gave it would lose its order in silence.
func checkAttributes(r *http.Request, query url.Values, batch bool) error {
	where := "known are id, key, tag, ordering_key, delay, and in the query property.NAME"
	if batch {
		where = "attributes of a batch are in its lines"
	}
	var unknown []string
	for name := range query {
		if batch || !slices.Contains(attributeNames, name) && !strings.HasPrefix(name, propertyPrefix) {
			unknown = append(unknown, fmt.Sprintf("query parameter %q", name))
		}
	}
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Sluice-") && (batch || !slices.Contains(attributeHeaders, name)) {
			unknown = append(unknown, "header "+name)
		}
	}
	if len(unknown) > 0 {
		return fmt.Errorf("%s: %s", slices.Min(unknown), where)
	}
	return nil
}

// parseDelay reads a delay: none, a duration such as "90s", or the time of delivery.
func parseDelay(text string) (time.Duration, time.Time, error) {
	if text == "" {
		return 0, time.Time{}, nil
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return d, time.Time{}, nil
	}
	if due, err := time.Parse(time.RFC3339, text); err == nil {
		return 0, due, nil
	}
	return 0, time.Time{}, fmt.Errorf("delay %.64q is neither a duration such as 90s nor an RFC 3339 time", text)
}
