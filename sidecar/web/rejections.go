package web

import (
	"errors"
	"net/http"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

var quotation = regexp.MustCompile(`"(\\.|[^"\\])*"`)

// record passes the outcome of a producer's request to ingest. Browsers, probes and consumers are not producers.
func (d *Door) record(r *http.Request, err error) {
	reads := r.PathValue("group") != "" || r.Method == http.MethodHead || r.Method == http.MethodOptions && !fromSidecar(r) ||
		r.Method == http.MethodGet && !strings.HasSuffix(r.URL.Path, "/messages")
	if reads || fromSidecar(r) && r.Context().Err() != nil { // a sidecar repeats a request that its link has cut
		return
	}
	if ingest.Permanent(err) {
		err = errors.Join(withoutQuotations(r, err), err) // ingest shows the remark of the first
	}
	d.ingest.Record(err, func() ingest.Attempt {
		mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
		return ingest.Attempt{
			Client: clientOf(r), Name: r.UserAgent(), Target: targetOf(r),
			Form:      r.Pattern + r.UserAgent() + mediaType + r.Header.Get("Content-Encoding"),
			Oversized: errors.Is(err, errOversized),
		}
	})
}

// targetOf returns the topic of a request, or else its path without what may be a secret.
func targetOf(r *http.Request) string {
	if topic := r.PathValue("topic"); message.ValidateTopic(topic) == nil {
		return topic
	}
	return httpprops.WithoutSecrets(r.URL.Path)
}

// withoutQuotations removes from an error what it quotes of the body, the credentials and the values of the query.
func withoutQuotations(r *http.Request, err error) error {
	public := targetOf(r) + r.Header.Get("Content-Type") + r.Header.Get("Content-Encoding")
	return invalid("%s", quotation.ReplaceAllStringFunc(protocol.AsError(err).Remark, func(quoted string) string {
		if text := strings.Trim(quoted, `"`); strings.Contains(public, text) || r.URL.Query().Get(text) != "" {
			return quoted
		}
		return `"..."`
	}))
}
