package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// neutralSettings override each setting that pgconn would take from a PG* variable or a file in the home directory,
// unless loginConfig replaces its field. Only PGSERVICE cannot be overridden: pgconn fails if it names no service.
const neutralSettings = "host=unused port=5432 user=unused password=unused connect_timeout=0 target_session_attrs=any " +
	"sslmode=disable sslrootcert='' sslcert='' sslkey='' sslcertmode=allow sslnegotiation=postgres " +
	"min_protocol_version=3.0 max_protocol_version=3.0 channel_binding=prefer require_auth=''"

// A server is what a login has found out.
type server struct {
	host     int // index in the URL
	encoding string
}

// loginConfig returns pgconn's settings, without the host, the password and the network.
func loginConfig(url *pgtarget.URL, encryption *tls.Config) (*pgconn.Config, error) {
	switch {
	case encryption != nil && url.Encryption == pgtarget.Disabled:
		return nil, errors.New("the URL has sslmode=disable, but TLS is configured")
	case encryption == nil && url.CA+url.Cert+url.Key != "":
		return nil, errors.New("the URL names files of certificates, but no TLS configuration has them")
	}
	config, err := pgconn.ParseConfig(neutralSettings)
	if err != nil {
		return nil, fmt.Errorf("unset the variable PGSERVICE, which Sluice does not use: %w", errors.Unwrap(err))
	}
	config.Database, config.User, config.ChannelBinding = url.Database, url.User, cmp.Or(url.ChannelBinding, config.ChannelBinding)
	config.RuntimeParams = map[string]string{"application_name": cmp.Or(url.Application, "sluice"), "client_encoding": "UTF8"}
	if url.Options != "" {
		config.RuntimeParams["options"] = url.Options
	}
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil } // the link resolves it
	// An error can quote a whole body.
	config.MaxProtocolMessageBodyLen = 4 * forward.MaxPlainBody
	config.TLSConfig = link.ClientTLS(encryption, link.Server{TLS: url.Encryption == pgtarget.Required})
	return config, nil
}

// configFor returns pgconn's settings for a login on an open socket. encryption is nil for a login without TLS.
func (p *pool) configFor(host pgtarget.Host, socket net.Conn, encryption *tls.Config) *pgconn.Config {
	config, unused := p.config.Copy(), make(chan net.Conn, 1)
	config.Host, config.Port, config.Password = host.Name, host.Port, *p.password.Load()
	config.TLSConfig = encryption.Clone()
	switch {
	case encryption != nil:
		config.TLSConfig.ServerName = cmp.Or(encryption.ServerName, host.Name)
	case !host.IsSocket() && p.url.Encryption != pgtarget.Disabled:
		config.RequireAuth = "!password" // that method sends it as it is
	}
	unused <- socket
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		select {
		case socket := <-unused:
			return socket, nil
		default: // pgconn wants to cancel a request, from a goroutine that would outlast the driver; the next login ends it
			return nil, net.ErrClosed
		}
	}
	return config
}

// logIn gives a place in the pool a new connection. It begins with the host of the last login, so that an old primary that
// returns as a writable server does not take some of the connections. It needs loggingIn.
func (p *pool) logIn(ctx context.Context, c *conn) (err error) {
	last := cmp.Or(p.server.Load(), new(server)).host
	for i := range p.url.Hosts {
		host := (last + i) % len(p.url.Hosts)
		failure := p.logInAt(ctx, c, p.url.Hosts[host])
		if failure == nil {
			if host != last {
				p.closeOthers(c)
			}
			p.server.Store(&server{host, c.session.ParameterStatus("server_encoding")})
			p.link.Accepted(c.address)
			return nil
		}
		p.disconnect(c)
		if err != nil {
			failure = fmt.Errorf("%w; %w", err, failure)
		}
		if err = failure; ctx.Err() != nil {
			break
		}
	}
	return err
}

// logInAt logs in at one host, with each of its transports until the server accepts one.
func (p *pool) logInAt(ctx context.Context, c *conn, host pgtarget.Host) error {
	limited, cancel := context.WithTimeout(ctx, cmp.Or(p.url.ConnectTimeout, p.timeout))
	defer cancel()
	if c.address = host.Address(); host.IsSocket() {
		c.address = sockets.UnixPrefix + c.address
	}
	var failures []error
	for _, encryption := range p.transports(host) {
		socket, err := p.link.Connect(limited, c.address, nil, c.meter)
		if link.IsPaused(err) { // it names the server already
			return err
		} else if err != nil {
			return fmt.Errorf("cannot connect to PostgreSQL at %s: %w", c.address, err)
		}
		if err := p.adopt(c, socket); err != nil {
			return err
		}
		c.session, err = pgconn.ConnectConfig(limited, p.configFor(host, socket, encryption))
		if err == nil {
			if err := p.claimPlace(ctx, c); err != nil {
				return fmt.Errorf("cannot use PostgreSQL at %s: %w", c.address, err)
			}
			return nil
		}
		p.disconnect(c)
		failures = append(failures, err)
		if !rejectsTransport(err) {
			break
		}
	}
	return p.loginFailed(c.address, failures)
}

// loginFailed returns the error of a login, and has the link slow down the attempts that the server rejects.
// failures has an error for each transport that was tried.
func (p *pool) loginFailed(address string, failures []error) error {
	var causes error
	rejected := false
	for _, failure := range failures {
		if lacksTLS(failure) && len(failures) > 1 { // that is no fault if TLS is optional
			continue
		}
		isRejection, cause := explainLogin(failure)
		rejected = rejected || isRejection
		if causes != nil && causes.Error() != cause.Error() {
			cause = fmt.Errorf("%w; %w", causes, cause)
		}
		causes = cause
	}
	err := fmt.Errorf("cannot log in to PostgreSQL at %s as %s: %w", address, redact.Quote(p.url.User), causes)
	if rejected {
		p.link.Rejected(address, err)
	}
	return err
}

// explainLogin reports whether pgconn's error is a rejection of the login or a certificate, and returns its cause.
func explainLogin(err error) (rejected bool, cause error) {
	const invalidAuthorization = "28"
	if response, ok := errors.AsType[*pgconn.PgError](err); ok {
		// PgBouncer has one code for all of its errors.
		rejected = strings.HasPrefix(response.Code, invalidAuthorization) || strings.Contains(response.Message, "authentication failed")
		return rejected, errors.New(describe(response))
	}
	if wantsClearPassword(err) {
		return true, errors.New("the server asks for the password in clear text; use TLS or SCRAM, or allow it with sslmode=disable")
	}
	if failed, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		err = failed.Unwrap()
	}
	return link.IsCertificateError(err), err
}
