// Package apitest holds the responses of the HTTP API against its OpenAPI file.
package apitest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// loadDocument returns the OpenAPI file of the module.
var loadDocument = sync.OnceValues(func() (*openapi3.T, error) {
	dir, err := filepath.Abs(".")
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if text, err := os.ReadFile(filepath.Join(dir, "sidecar", "web", "openapi.yaml")); err == nil {
			return openapi3.NewLoader().LoadFromData(text)
		}
	}
	return nil, errors.Join(err, errors.New("the working directory is not in the module"))
})

// Check returns a transport that fails t if a response is not as the file describes it, has a field that the file lacks, or
// accepts a parameter that the file lacks. It ignores paths that the file does not have.
func Check(t testing.TB, next http.RoundTripper) http.RoundTripper {
	t.Helper()
	document, err := loadDocument()
	if err != nil {
		t.Fatal(err)
	}
	c := &checker{t: t, next: next, document: document}
	for path := range document.Paths.Map() {
		c.paths.Handle(path, http.NotFoundHandler())
	}
	return c
}

type checker struct {
	t        testing.TB
	next     http.RoundTripper
	document *openapi3.T
	paths    http.ServeMux
}

func (c *checker) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.next.RoundTrip(r)
	_, path := c.paths.Handler(r)
	if err != nil || path == "" || resp.Proto == "HTTP/1.0" { // the latter rejects plain text at a port with TLS
		return resp, err
	}
	if operation := c.document.Paths.Value(path).GetOperation(r.Method); operation != nil {
		if err := errors.Join(checkQuery(operation, r, resp), checkResponse(operation, resp)); err != nil {
			c.t.Errorf("%s %s with status %d differs from openapi.yaml: %v", r.Method, path, resp.StatusCode, err)
		}
	}
	return resp, nil
}

func checkQuery(operation *openapi3.Operation, r *http.Request, resp *http.Response) error {
	for name := range r.URL.Query() {
		if resp.StatusCode < http.StatusMultipleChoices && operation.Parameters.GetByInAndName("query", name) == nil && !strings.HasPrefix(name, "property.") {
			return fmt.Errorf("it accepts the parameter %s", name)
		}
	}
	return nil
}

func checkResponse(operation *openapi3.Operation, resp *http.Response) error {
	described := operation.Responses.Status(resp.StatusCode)
	if described == nil && (resp.StatusCode >= http.StatusBadRequest || operation.Responses.Len() == 1) {
		described = operation.Responses.Default()
	}
	if described == nil {
		return errors.New("the status is not described")
	}
	content := described.Value.Content.Get(resp.Header.Get("Content-Type"))
	switch {
	case content == nil && len(described.Value.Content) > 0:
		return fmt.Errorf("the type is %s", resp.Header.Get("Content-Type"))
	case content == nil || content.Schema == nil:
		return nil
	}
	text, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return err
	}
	resp.Body = io.NopCloser(bytes.NewReader(text))
	return checkJSON(content.Schema.Value, text)
}

// CheckEvent fails t unless the data of an event is a message as the file describes it.
func CheckEvent(t testing.TB, data []byte) {
	t.Helper()
	document, err := loadDocument()
	if err == nil {
		err = checkJSON(document.Components.Schemas["Message"].Value, data)
	}
	if err != nil {
		t.Errorf("an event differs from openapi.yaml: %v", err)
	}
}

func checkJSON(schema *openapi3.Schema, text []byte) error {
	var value any
	if err := json.Unmarshal(text, &value); err != nil {
		return err
	}
	return errors.Join(schema.VisitJSON(value), checkFields(schema, value))
}

// checkFields returns an error for a field that a schema does not name. The file itself allows these, for later releases.
func checkFields(schema *openapi3.Schema, value any) (err error) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			err = errors.Join(err, checkFields(schema.Items.Value, item))
		}
	case map[string]any:
		fields := fieldsOf(schema)
		for name, inner := range value {
			if field := fields[name]; field != nil {
				err = errors.Join(err, checkFields(field.Value, inner))
			} else if len(fields) > 0 {
				err = errors.Join(err, fmt.Errorf("it has the field %s", name))
			}
		}
	}
	return err
}

func fieldsOf(schema *openapi3.Schema) openapi3.Schemas {
	fields := openapi3.Schemas{}
	maps.Copy(fields, schema.Properties)
	for _, part := range slices.Concat(schema.AllOf, schema.OneOf) {
		maps.Copy(fields, fieldsOf(part.Value))
	}
	return fields
}
