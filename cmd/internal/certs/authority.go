package certs

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/textfile"
)

// LoadAuthority reads the file of gateway.authority.
func LoadAuthority(file string) (*enroll.Authority, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("cannot load the authority: %w", err)
	}
	authority, err := enroll.ParseAuthority(text)
	if err != nil {
		return nil, fmt.Errorf("cannot load the authority %s: %w", file, err)
	}
	return authority, nil
}

// An AuthorityFile keeps a gateway's authority and the certificate for applications the same as its file, and reports when it cannot.
type AuthorityFile struct {
	path        string
	hosts       []string // of certificate
	certificate atomic.Pointer[tls.Certificate]
	server      *gateway.Server // nil if the node has no gateway
	log         *slog.Logger
	failure     atomic.Pointer[error]
}

// OpenAuthorityFile loads an authority, and issues a certificate for hosts.
func OpenAuthorityFile(path string, hosts []string, log *slog.Logger) (*AuthorityFile, error) {
	f := &AuthorityFile{path: path, hosts: hosts, log: log}
	if _, err := f.load(); err != nil {
		return nil, err
	}
	return f, nil
}

// SetGateway makes each reload pass the authority to a gateway. Call it before Watch and Reload.
func (f *AuthorityFile) SetGateway(server *gateway.Server) { f.server = server }

// GatewayAuthority returns the authority that the gateway uses.
func (f *AuthorityFile) GatewayAuthority() *enroll.Authority { return f.server.Authority() }

// ServerConfig returns the TLS configuration of a listener that presents the issued certificate.
func (f *AuthorityFile) ServerConfig() *tls.Config {
	return &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return f.certificate.Load(), nil },
		MinVersion:     tls.VersionTLS12,
	}
}

func (f *AuthorityFile) Watch(ctx context.Context) error {
	return configs.WatchFiles(ctx, func() []string { return []string{f.path} }, nil, f.Reload)
}

// load reads the file, and replaces the certificate.
func (f *AuthorityFile) load() (*enroll.Authority, error) {
	authority, err := LoadAuthority(f.path)
	if err != nil {
		return nil, err
	}
	certificate, err := authority.ListenerCertificate(f.hosts)
	if err == nil {
		f.certificate.Store(certificate)
	}
	return authority, err
}

func (f *AuthorityFile) Reload() {
	authority, err := f.load()
	var changed bool
	if err == nil && f.server != nil {
		changed, err = f.server.SetAuthority(authority)
	}
	if f.failure.Store(&err); changed {
		f.log.Info("authority reloaded", "file", f.path, "fingerprint", authority.Fingerprint())
	}
}

func (f *AuthorityFile) Problems() []health.Problem {
	if err := f.failure.Load(); err != nil && *err != nil {
		return health.List{health.ConfigNotInForce.Problemf(f.path, "the gateway keeps its authority until it restarts: %v", *err)}
	}
	return nil
}
