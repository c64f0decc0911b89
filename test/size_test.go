package test

import (
	"os/exec"
	"strings"
	"testing"
)

// TestBinaryLinksNoProtobuf keeps out the largest library that the tests use. Prometheus's client library imports it.
// `make cross` checks the size itself.
func TestBinaryLinksNoProtobuf(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", module+"/cmd/sluice").CombinedOutput()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	if strings.Contains(string(out), "google.golang.org/protobuf") {
		t.Error("the binary links google.golang.org/protobuf, which adds 1.7 MB; write metrics with internal/metrics")
	}
}
