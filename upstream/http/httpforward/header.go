package httpforward

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
)

var headerName = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$") // a token of RFC 9110

// CheckHeaderName returns an error unless a header with this name may be added to every request.
func CheckHeaderName(name string) error {
	if !headerName.MatchString(name) { // not shown: it may be a whole header, with its secret
		return errors.New("want a header name such as X-Api-Key, without a colon or a value")
	}
	switch name = http.CanonicalHeaderKey(name); name {
	case "Connection", "Content-Encoding", "Content-Length", "Expect", "Idempotency-Key", "Trailer", "Transfer-Encoding", "Upgrade",
		HeaderEdge, HeaderSource, HeaderTicket:
		return fmt.Errorf("the header %s cannot be configured", name)
	}
	return nil
}

// CheckHeaderValue returns an error, which does not show the value, unless a header can hold it.
func CheckHeaderValue(value string) error {
	if strings.ContainsFunc(value, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
		return errors.New("a header cannot hold a line break or another control character")
	}
	return nil
}
