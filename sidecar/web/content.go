package web

import (
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// typeForm is also what curl, wget and Python's urllib declare for any body.
const typeForm = "application/x-www-form-urlencoded"

var formBody = regexp.MustCompile(`^[\w.%+*~\[\]-]+=[^\s"]*$`)

// describe adds the headers that travel with the body of a single message. encodings are those of the stored body.
// A property that the query sets overrides its header. typeForm is kept only if isForm.
func (p *submission) describe(m *ingest.Message, encodings []string, isForm bool) {
	add := func(name, value string) {
		if value != "" && !slices.ContainsFunc(m.Properties, func(given ingest.Property) bool { return given.Name == name }) {
			m.Properties = append(m.Properties, ingest.Property{Name: name, Value: value})
		}
	}
	relayed, contentType := p.format.relayed, p.r.Header.Get("Content-Type")
	if !strings.HasPrefix(contentType, typeForm) || isForm {
		add(httpprops.ContentType, contentType)
	}
	add(httpprops.ContentEncoding, strings.Join(encodings, ", "))
	if relayed != nil {
		_, headers := relayed.Encode()
		add(httpprops.RelayHeaders, headers)
	}
}
