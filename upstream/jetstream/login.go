package jetstream

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/text/redact"
)

// loginErrors end a handshake until someone changes credentials or settings.
var loginErrors = []error{
	nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired,
	nats.ErrNkeysNotSupported, nats.ErrSecureConnRequired, nats.ErrSecureConnWanted,
}

func isLoginError(err error) bool {
	return slices.ContainsFunc(loginErrors, func(known error) bool { return errors.Is(err, known) })
}

// quoteServer marks the text of a server's -ERR, which the library passes on after a prefix. The loginErrors have fixed texts.
func quoteServer(err error) error {
	if err == nil || isLoginError(err) {
		return err
	}
	_, words, _ := strings.Cut(err.Error(), "nats: ")
	return redact.QuoteIn(err, words)
}

// observeLogin tells the Link the result of a handshake with the server at address.
func (s *Driver) observeLogin(address string, err error) {
	switch {
	case err == nil:
		s.link.Accepted(address)
	case link.IsCertificateError(err), isLoginError(err):
		s.link.Rejected(address, err)
	}
}

// hostsOf returns the hosts in a list of URLs.
func hostsOf(urls string) (hosts []string) {
	for server := range strings.SplitSeq(withoutUsers(urls), ",") {
		if _, rest, ok := strings.Cut(server, "://"); ok {
			server = rest
		}
		if u, err := url.Parse("//" + strings.TrimSpace(server)); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}
