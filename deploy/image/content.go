package main

import (
	_ "embed"
	"encoding/pem"
	"fmt"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// userID is the image's user and group. It is numeric in the configuration, because Kubernetes cannot verify
// runAsNonRoot for a name.
const userID = 65532

//go:embed sluice.yaml
var defaultConfig []byte

// A release identifies the binaries of an image.
type release struct {
	version, revision string
	created           time.Time
}

// rootFiles returns the file system of the image.
func rootFiles(binary []byte) []file {
	passwd := fmt.Appendf(nil, "root:x:0:0::/:/sbin/nologin\nsluice:x:%d:%[1]d::/var/lib/sluice:/sbin/nologin\n", userID)
	return []file{
		{name: "etc/", mode: 0o755},
		{name: "etc/group", mode: 0o644, content: fmt.Appendf(nil, "root:x:0:\nsluice:x:%d:\n", userID)},
		{name: "etc/passwd", mode: 0o644, content: passwd},
		{name: "etc/sluice/", mode: 0o755},
		{name: "etc/sluice/sluice.yaml", mode: 0o644, content: defaultConfig},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: rootCertificates()},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/", mode: 0o755},
		{name: "usr/bin/", mode: 0o755},
		{name: "usr/bin/sluice", mode: 0o755, content: binary},
		{name: "var/", mode: 0o755},
		{name: "var/lib/", mode: 0o755},
		{name: "var/lib/sluice/", mode: 0o750, owner: userID},
	}
}

// rootCertificates returns Mozilla's roots as pinned in go.mod, without those whose distrust date PEM cannot express.
func rootCertificates() (text []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}

// runtimeConfig says how the image runs. The Dockerfile repeats it, and test/container compares the two.
func runtimeConfig(r release) v1.ImageConfig {
	return v1.ImageConfig{
		User:         fmt.Sprintf("%d:%[1]d", userID),
		Env:          []string{"PATH=/usr/bin", "SLUICE_CONFIG=/etc/sluice/sluice.yaml"},
		Entrypoint:   []string{"/usr/bin/sluice"},
		Cmd:          []string{"run"},
		WorkingDir:   "/var/lib/sluice",
		Volumes:      map[string]struct{}{"/var/lib/sluice": {}},
		ExposedPorts: map[string]struct{}{"9800/tcp": {}, "9801/tcp": {}, "9880/tcp": {}},
		Labels: map[string]string{
			v1.AnnotationTitle:       "Sluice",
			v1.AnnotationDescription: "Edge gateway with a local spool, and a RocketMQ-compatible name server and broker",
			v1.AnnotationSource:      "https://github.com/sluicemq/sluice",
			v1.AnnotationVersion:     r.version,
			v1.AnnotationRevision:    r.revision,
		},
	}
}
