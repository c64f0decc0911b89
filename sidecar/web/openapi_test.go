package web

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

func TestOpenAPIFileHasTheRoutesOfBothPorts(t *testing.T) {
	probe, sessions := http.NotFoundHandler(), session.NewPool(session.Options{})
	for foreignTag, o := range map[string]Options{
		"core": {Sessions: sessions, Health: probe, Ready: probe, Status: probe, Metrics: probe},
		"edge": {Sessions: sessions, Health: probe, Ready: probe, Core: localTopics{}},
	} {
		d := newDoor(t, ingest.Options{}, o)
		for _, file := range []string{"/openapi.json", "/openapi.yaml"} {
			w := httptest.NewRecorder()
			d.serve(w, httptest.NewRequest(http.MethodGet, file, http.NoBody))
			document, err := openapi3.NewLoader().LoadFromData(w.Body.Bytes())
			fixture.Must(t, err)
			fixture.Must(t, document.Validate(t.Context()))
			var described []string
			for path, item := range document.Paths.Map() {
				for method, operation := range item.Operations() {
					if !slices.Contains(operation.Tags, foreignTag) {
						described = append(described, method+" "+strings.NewReplacer("{path}", "{path...}", "{name}", "{name...}").Replace(path))
					}
				}
			}
			slices.Sort(described)
			if served := slices.Sorted(slices.Values(d.routes)); !slices.Equal(described, served) {
				t.Errorf("without the tag %s, %s has\n%q, and the port\n%q", foreignTag, file, described, served)
			}
		}
	}
}
