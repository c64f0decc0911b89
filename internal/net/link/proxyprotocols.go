package link

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	xproxy "golang.org/x/net/proxy"
)

// maxResponseBytes bounds the header of a proxy's response.
const maxResponseBytes = 32 << 10

// openHTTP sends a CONNECT request. It returns the bytes that it has read beyond the response.
func openHTTP(c io.ReadWriter, address string, user *url.Userinfo) (early []byte, err error) {
	if strings.ContainsFunc(address, func(r rune) bool { return r <= ' ' || r == 0x7f }) { // servers advertise addresses
		return nil, errors.New("the address has a space or a control character")
	}
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Host: address}, Header: http.Header{"User-Agent": {"sluice"}}}
	if user != nil {
		password, _ := user.Password()
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := request.Write(c); err != nil {
		return nil, err
	}
	in := bufio.NewReader(io.LimitReader(c, maxResponseBytes))
	response, err := http.ReadResponse(in, request) //nolint:bodyclose // the body is the tunnel, which Close would read to its end
	if err != nil {
		return nil, fmt.Errorf("cannot read its response: %w", err)
	}
	if err := statusError(response.StatusCode, user != nil); err != nil {
		return nil, err
	}
	return in.Peek(in.Buffered())
}

func statusError(code int, authenticated bool) error {
	err := fmt.Errorf("it responds with %d %s", code, http.StatusText(code))
	switch {
	case code/100 == 2:
		return nil
	case (code == http.StatusProxyAuthRequired || code == http.StatusUnauthorized) && authenticated: // tinyproxy uses 401
		return refusal{fmt.Errorf("%w; check the user and password in its URL", err)}
	case code == http.StatusProxyAuthRequired, code == http.StatusUnauthorized:
		return refusal{fmt.Errorf("%w; add user:password@ to its URL", err)}
	case code == http.StatusForbidden:
		return refusal{fmt.Errorf("%w; allow CONNECT to this host and port there, or add the host to NO_PROXY", err)}
	}
	return err
}

// openSOCKS makes a SOCKS 5 request on c. It reads no byte beyond the response.
func openSOCKS(c net.Conn, address string, user *url.Userinfo) error {
	var auth *xproxy.Auth
	if user != nil {
		password, _ := user.Password()
		auth = &xproxy.Auth{User: user.Username(), Password: password}
	}
	dialer, err := xproxy.SOCKS5("tcp", c.RemoteAddr().String(), auth, connected{c})
	if err != nil {
		return err
	}
	_, err = dialer.Dial("tcp", address)
	if failure, ok := errors.AsType[*net.OpError](err); ok {
		err = errors.New(strings.TrimPrefix(failure.Err.Error(), "unknown error "))
	}
	// The library's errors have no types.
	if err != nil && (strings.Contains(err.Error(), "authentication") || strings.Contains(err.Error(), "not allowed")) {
		return refusal{err}
	}
	return err
}

// connected is a dialer that has its connection already.
type connected struct{ conn net.Conn }

func (c connected) Dial(_, _ string) (net.Conn, error) { return c.conn, nil }
