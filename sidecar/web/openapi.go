package web

import (
	_ "embed"
	"encoding/json"
	"net/http"
	"sync"

	"go.yaml.in/yaml/v3"
)

// openAPI describes the routes of a sidecar's HTTP input and of a core's HTTP API.
//
//go:embed openapi.yaml
var openAPI []byte

var openAPIAsJSON = sync.OnceValues(func() ([]byte, error) {
	var document map[string]any
	if err := yaml.Unmarshal(openAPI, &document); err != nil {
		return nil, err
	}
	return json.Marshal(document)
})

// mountOpenAPI serves the description without a login. It is the same on every host.
func (d *Door) mountOpenAPI() {
	serve := func(mediaType string, document func() ([]byte, error)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			text, err := document()
			if err != nil {
				refuse(w, r, err)
				return
			}
			w.Header().Set("Content-Type", mediaType)
			_, _ = w.Write(text) // fails when the client has gone
		}
	}
	d.handle("GET /openapi.yaml", serve("application/yaml", func() ([]byte, error) { return openAPI, nil }))
	d.handle("GET /openapi.json", serve("application/json", openAPIAsJSON))
}
