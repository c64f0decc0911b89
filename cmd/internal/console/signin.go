package console

import (
	"net/http"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const howToGetIn = "Open it on the node's own host through localhost or an SSH tunnel (ssh -L PORT:localhost:PORT HOST), " +
	"or set access.authentication and sign in as a user."

// proxyHeaders are set by reverse proxies, whose connections come from loopback whoever their client is.
var proxyHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via"}

// signIn returns why a visitor may not use the console at all, or nil.
func (c *Console) signIn(l Listener, r *http.Request, v httpguard.Visitor) error {
	authenticates := c.o.Access.Authenticates()
	if !authenticates {
		if err := checkLoopback(l, r, v); err != nil {
			return err
		}
	}
	if err := c.checkCredentials(v, l.IsInput || !authenticates); err != nil {
		return err
	}
	if authenticates && !c.o.Access.Authenticates() { // a reload has come between, so the password may be unchecked
		return checkLoopback(l, r, v)
	}
	return nil
}

// checkLoopback returns an error unless a request comes directly from loopback or a unix socket.
func checkLoopback(l Listener, r *http.Request, v httpguard.Visitor) error {
	if !v.Addr.Addr().IsLoopback() { // a unix socket counts as 127.0.0.1
		return errorf(http.StatusForbidden, "Without authentication the console is served to loopback only. %s", howToGetIn)
	}
	for _, name := range proxyHeaders {
		if len(r.Header[name]) > 0 {
			return errorf(http.StatusForbidden, "Without authentication the console is not served through a proxy, and this request has the header %s. %s",
				name, howToGetIn)
		}
	}
	// The server does not check the host on a wildcard address, which DNS rebinding also reaches from loopback.
	// A request without a host is not from a browser.
	if err := l.Hosts.Check(r); err != nil && v.Peer == nil && r.Host != "" {
		return errorf(http.StatusForbidden, "%s", err.Remark)
	}
	return nil
}

// checkCredentials checks the user table and, with useInput, the password list and the peers of the HTTP input.
func (c *Console) checkCredentials(v httpguard.Visitor, useInput bool) error {
	var input *ingest.Door
	if useInput {
		input = c.o.Sidecar.Load().HTTPInput
	}
	// A browser's first request has no credentials. That is not logged or counted as a denial.
	if v.User == "" && (c.o.Access.Authenticates() || input != nil && input.WantsCredentials()) {
		return errorf(http.StatusUnauthorized, "The console needs the name and the password of a user.")
	}
	if input == nil {
		switch err := c.o.Access.SignInThrottled(v.Tries, access.Login{Name: v.User, Password: v.Password}, v.Addr.Addr()); {
		case err == nil:
			return nil
		case err.Code == protocol.SystemBusy:
			return err
		default:
			return errorf(http.StatusUnauthorized, "%s", err.Remark)
		}
	}
	err := input.Authenticate(ingest.Client{Addr: v.Addr, Peer: v.Peer, User: v.User, Password: v.Password, Tries: v.Tries})
	if ingest.Unauthenticated(err) {
		return errorf(http.StatusUnauthorized, "%s", protocol.AsError(err).Remark)
	}
	return err
}

// userName returns the name that signIn has checked, or "" if none is needed.
func (c *Console) userName(v httpguard.Visitor) string {
	if input := c.o.Sidecar.Load().HTTPInput; c.o.Access.Authenticates() || input != nil && input.WantsCredentials() {
		return v.User
	}
	return ""
}
