package postgres

import (
	"crypto/tls"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// This file chooses between a connection with TLS and one without, as libpq does for sslmode=prefer and allow.

// transports returns the TLS configurations to try at a host, in order. nil stands for a connection without TLS.
func (p *pool) transports(host pgtarget.Host) []*tls.Config {
	// Whoever could forge the certificate could also claim that the server has no TLS.
	unverified := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}
	switch {
	case host.IsSocket(), p.url.Encryption == pgtarget.Disabled: // the server has no TLS on a unix socket
		return []*tls.Config{nil}
	case p.config.TLSConfig != nil:
		return []*tls.Config{p.config.TLSConfig}
	case p.url.Encryption == pgtarget.Allowed:
		return []*tls.Config{nil, unverified}
	}
	return []*tls.Config{unverified, nil}
}

// rejectsTransport reports whether a failed login could succeed with the other transport. A broken connection and a wrong
// password are no such failures, so neither turns TLS off.
func rejectsTransport(err error) bool {
	const (
		noMatchingRule    = "28000" // in pg_hba.conf
		protocolViolation = "08P01" // PgBouncer's code for all of its errors
	)
	if response, ok := errors.AsType[*pgconn.PgError](err); ok {
		return response.Code == noMatchingRule || response.Code == protocolViolation && !strings.Contains(response.Message, "authentication failed")
	}
	return lacksTLS(err) || failsHandshake(err) || wantsClearPassword(err)
}

// Neither pgconn nor crypto/tls has types for the following errors.

func lacksTLS(err error) bool { return strings.Contains(err.Error(), "server refused TLS connection") }

func failsHandshake(err error) bool { return strings.Contains(err.Error(), "tls: ") }

func wantsClearPassword(err error) bool { return strings.Contains(err.Error(), "require_auth") }
