package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/observe/health"
)

// LoadAuthority reads the file of gateway.authority.
func LoadAuthority(file string) (*enroll.Authority, error) {
	authority, _, err := readAuthority(file)
	return authority, err
}

// readAuthority is LoadAuthority, and also names the blocks that it cannot read.
func readAuthority(path string) (authority *enroll.Authority, leftOut string, err error) {
	file, err := readFile(path)
	if err != nil {
		return nil, "", fmt.Errorf("cannot load the authority: %w", err)
	}
	var text []byte
	for _, b := range file.blocks {
		text = append(text, pem.EncodeToMemory(&b.Block)...)
	}
	if authority, err = enroll.ParseAuthority(text); err != nil {
		return nil, "", fmt.Errorf("cannot load the authority %s: %w", path, err)
	}
	return authority, file.list(file.unreadable), nil
}

// An AuthorityFile tracks the file of gateway.authority. When the file changes, it updates the gateway's authority and
// issues a new certificate for the listeners that applications use.
type AuthorityFile struct {
	path        string
	hosts       []string // the names in certificate
	certificate atomic.Pointer[tls.Certificate]
	roots       atomic.Pointer[x509.CertPool] // of the certificates of the core's hosts
	server      *gateway.Server               // nil if the node has no gateway
	log         *slog.Logger
	loadError   atomic.Pointer[error]  // of the last reload; it points to nil after a success
	leftOut     atomic.Pointer[string] // names the blocks of the file that cannot be read
}

// OpenAuthorityFile loads an authority, and issues a certificate for hosts.
func OpenAuthorityFile(path string, hosts []string, log *slog.Logger) (*AuthorityFile, error) {
	f := &AuthorityFile{path: path, hosts: hosts, log: log}
	if _, err := f.load(); err != nil {
		return nil, err
	}
	return f, nil
}

// SetGateway makes each reload pass the authority to a gateway. Call it before Run and Reload.
func (f *AuthorityFile) SetGateway(server *gateway.Server) { f.server = server }

// GatewayAuthority returns the authority that the gateway uses, or nil if the node has no gateway.
func (f *AuthorityFile) GatewayAuthority() *enroll.Authority {
	if f.server == nil {
		return nil
	}
	return f.server.Authority()
}

// ServerConfig returns the TLS configuration of a listener that presents the issued certificate. own is that of the
// listener's own certificate, or nil. The core's other hosts get the issued one even then, because they may not have
// been given the files of own yet.
func (f *AuthorityFile) ServerConfig(own *tls.Config) *tls.Config {
	config := cmp.Or(own.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if own != nil && !slices.Contains(hello.SupportedProtos, coreProtocol) {
			return own.GetCertificate(hello)
		}
		return f.certificate.Load(), nil
	}
	return config
}

// Run reloads the file whenever it changes, until ctx ends.
func (f *AuthorityFile) Run(ctx context.Context) error {
	return configs.WatchFiles(ctx, func() []string { return []string{f.path} }, nil, f.Reload)
}

// load reads the file, and replaces the certificate.
func (f *AuthorityFile) load() (*enroll.Authority, error) {
	authority, leftOut, err := readAuthority(f.path)
	if err != nil {
		return nil, err
	}
	f.leftOut.Store(&leftOut)
	if leftOut != "" && f.certificate.Load() != nil { // only a start uses an incomplete file
		return nil, errors.New(leftOut)
	}
	certificate, errCertificate := authority.ListenerCertificate(f.hosts)
	roots, errRoots := authority.ListenerRoots()
	if err := errors.Join(errCertificate, errRoots); err != nil {
		return nil, err
	}
	f.certificate.Store(certificate)
	f.roots.Store(roots)
	return authority, nil
}

// Reload reads the file again. After a failure the previous authority stays in use.
func (f *AuthorityFile) Reload() {
	authority, err := f.load()
	var changed bool
	if err == nil && f.server != nil {
		changed, err = f.server.SetAuthority(authority)
	}
	f.loadError.Store(&err)
	if changed {
		f.log.Info("authority reloaded", "file", f.path, "fingerprint", authority.Fingerprint())
	}
}

// Problems returns a problem if the file is incomplete, or the last reload has failed.
func (f *AuthorityFile) Problems() []health.Problem {
	if leftOut := *f.leftOut.Load(); leftOut != "" {
		return health.List{certificateIncomplete.Problemf(f.path, "%s", leftOut)}
	}
	if err := f.loadError.Load(); err != nil && *err != nil {
		return health.List{health.ConfigNotInForce.Problemf(f.path, "the gateway keeps its authority until it restarts: %v", *err)}
	}
	return nil
}
