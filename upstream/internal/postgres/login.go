package postgres

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/pgtarget"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/text/redact"
)

// neutralSettings override each setting that pgconn would take from a PG* variable or a file in the home directory,
// unless loginConfig replaces its field. Only PGSERVICE cannot be overridden: pgconn fails if it names no service.
const neutralSettings = "host=unused port=5432 user=unused password=unused connect_timeout=0 target_session_attrs=any " +
	"sslmode=disable sslrootcert='' sslcert='' sslkey='' sslcertmode=allow sslnegotiation=postgres " +
	"min_protocol_version=3.0 max_protocol_version=3.0 channel_binding=prefer require_auth=''"

// loginConfig returns pgconn's settings, without the password and the network.
func loginConfig(url pgtarget.URL, encryption *tls.Config) (*pgconn.Config, error) {
	if encryption != nil && url.Encryption == pgtarget.Disabled {
		return nil, errors.New("the URL has sslmode=disable, but TLS is configured")
	}
	config, err := pgconn.ParseConfig(neutralSettings)
	if err != nil {
		return nil, fmt.Errorf("unset the variable PGSERVICE, which Sluice does not use: %w", errors.Unwrap(err))
	}
	config.Host, config.Port, config.Database, config.User = url.Host, url.Port, url.Database, url.User
	config.RuntimeParams = map[string]string{"application_name": "sluice", "client_encoding": "UTF8"}
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil } // the link resolves it
	// An error can quote a whole body.
	config.MaxProtocolMessageBodyLen = 4 * forward.MaxPlainBody
	config.TLSConfig = link.ClientTLS(encryption, link.Server{TLS: url.Encryption == pgtarget.Required})
	if config.TLSConfig != nil && config.TLSConfig.ServerName == "" {
		config.TLSConfig = config.TLSConfig.Clone()
		config.TLSConfig.ServerName = url.Host
	} else if config.TLSConfig == nil && url.Encryption == pgtarget.Unstated {
		config.RequireAuth = "!password" // that method sends it as it is
	}
	return config, nil
}

// logIn gives a place in the pool a new connection.
func (p *pool) logIn(ctx context.Context, c *conn) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	address := p.url.Address()
	socket, err := p.link.Connect(ctx, address, nil, c.meter)
	if err != nil {
		return fmt.Errorf("cannot connect to PostgreSQL at %s: %w", address, err)
	}
	if err := p.adopt(c, socket); err != nil {
		return err
	}
	config, unused := p.config.Copy(), make(chan net.Conn, 1)
	unused <- socket
	config.Password = *p.password.Load()
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		select {
		case socket := <-unused:
			return socket, nil
		default: // pgconn wants to cancel a request, from a goroutine that would outlast the driver
			return nil, net.ErrClosed
		}
	}
	if c.session, err = pgconn.ConnectConfig(ctx, config); err == nil {
		p.link.Accepted(address)
		return nil
	}
	p.disconnect(c)
	return p.loginFailed(err)
}

// loginFailed returns the error of a login, and has the link slow down the attempts that the server rejects.
func (p *pool) loginFailed(err error) error {
	const invalidAuthorization = "28"
	rejected := link.IsCertificateError(err)
	if response, ok := errors.AsType[*pgconn.PgError](err); ok {
		// PgBouncer has one code for all of its errors.
		rejected = strings.HasPrefix(response.Code, invalidAuthorization) || strings.Contains(response.Message, "authentication failed")
		err = errors.New(describe(response))
	} else if strings.Contains(err.Error(), "require_auth") { // pgconn has no type for this error
		rejected, err = true, errors.New("the server asks for the password in clear text; use TLS or SCRAM, or allow it with sslmode=disable")
	} else if failed, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		err = failed.Unwrap()
	}
	err = fmt.Errorf("cannot log in to PostgreSQL at %s as %s: %w", p.url.Address(), redact.Quote(p.url.User), err)
	if rejected {
		p.link.Rejected(p.url.Address(), err)
	}
	return err
}
