package httpforward

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/template"
)

// A URL is the address template of an HTTP upstream. Its path and query may hold secrets, so no error shows them.
type URL struct {
	Server link.Server
	// Example is the URL with an x for each value.
	Example *url.URL
	// Input means that the path is that of a sidecar's HTTP input.
	Input bool
	// PerMessage means that the messages of one queue may have different URLs.
	PerMessage bool
	// PerTopic means that each topic has a URL of its own.
	PerTopic bool

	path, query template.Template
	fixed       *url.URL // the URL of every message; nil if the templates have placeholders
}

var (
	urlParts  = regexp.MustCompile(`^(?i:(https?))://([^/?#]*)([^?#]*)(?:\?([^#]*))?$`)
	inputPath = regexp.MustCompile(`/v1/topics/[^/]+/messages$`)
	// What RFC 3986 allows. A query may also have the brackets that many servers expect.
	pathText  = regexp.MustCompile(`^([\w.~!$&'()*+,;=:@/-]|%[[:xdigit:]]{2})*$`)
	queryText = regexp.MustCompile(`^([\w.~!$&'()*+,;=:@/?\[\]-]|%[[:xdigit:]]{2})*$`)
	secondURL = regexp.MustCompile(`,\s*(?i:https?)://`)
)

// ParseURL reads the url of an upstream.
func ParseURL(text string) (u *URL, err error) {
	parts := urlParts.FindStringSubmatch(text)
	if parts == nil {
		return nil, errors.New("want a URL such as https://example.com/events, without a # fragment")
	}
	scheme, host, path, query := strings.ToLower(parts[1]), parts[2], cmp.Or(parts[3], "/"), parts[4]
	u = new(URL)
	if secondURL.MatchString(host + path) {
		return nil, errors.New("kind http takes one URL; add a failover upstream for a second server")
	}
	if u.Server, err = parseServer(scheme, host); err != nil {
		return nil, err
	}
	if u.path, err = template.ParseAddress(path); err != nil {
		return nil, err
	}
	if u.query, err = template.ParseAddress(query); err != nil {
		return nil, err
	}
	// An x is no hex digit, so a value cannot complete an escape.
	if !pathText.MatchString(u.path.Example()) || !queryText.MatchString(u.query.Example()) {
		return nil, errors.New("the path or query has a character that must be percent-encoded, such as a space, a brace or a lone %")
	}
	if u.Example, err = url.Parse(scheme + "://" + host + u.path.Example()); err != nil {
		return nil, errors.New("the path is malformed")
	}
	u.Example.RawQuery, u.Input = u.query.Example(), inputPath.MatchString(u.Example.Path)
	u.PerMessage = u.path.VariesInQueue() || u.query.VariesInQueue()
	fields := append(u.path.Fields(), u.query.Fields()...)
	u.PerTopic = slices.Contains(fields, "topic")
	if len(fields) == 0 {
		u.fixed, err = u.For(new(message.Message))
	}
	return u, err
}

func parseServer(scheme, host string) (link.Server, error) {
	switch {
	case strings.Contains(host, "@"):
		return link.Server{}, errors.New("a URL must not contain credentials; set user and password")
	case strings.ContainsAny(host, "{}"):
		return link.Server{}, errors.New("placeholders may be in the path and the query only")
	}
	u, err := url.Parse("//" + host)
	if err != nil || u.Hostname() == "" || strings.ContainsFunc(u.Host, notText) || strings.Contains(u.Hostname(), ":") && host[0] != '[' {
		return link.Server{}, errors.New("want an ASCII host name or an IP address, and an optional port")
	}
	s, port := link.Server{TLS: scheme == "https"}, "80"
	if s.TLS {
		port = "443"
	}
	n, err := strconv.ParseUint(cmp.Or(u.Port(), port), 10, 16)
	if err != nil || n == 0 {
		return link.Server{}, errors.New("a port is from 1 to 65535")
	}
	s.Address = net.JoinHostPort(strings.ToLower(u.Hostname()), strconv.FormatUint(n, 10))
	return s, nil
}

// Has reports whether another URL has the same scheme, host and port.
func (u *URL) Has(other *url.URL) bool {
	s, err := parseServer(other.Scheme, strings.ReplaceAll(other.Host, "%", "%25")) // before the zone of an IPv6 address
	return err == nil && other.Scheme == u.Example.Scheme && s == u.Server
}

// For returns the URL of a message. It fails if a value would lead to another path than the template means.
func (u *URL) For(m *message.Message) (*url.URL, error) {
	if u.fixed != nil {
		return new(*u.fixed), nil
	}
	path, errPath := u.path.AppendAddress(nil, m, appendEscaped)
	query, errQuery := u.query.AppendAddress(nil, m, appendEscaped)
	if err := cmp.Or(errPath, errQuery); err != nil {
		return nil, err
	}
	filled := *u.Example
	filled.RawPath, filled.RawQuery = string(path), string(query)
	meant := strings.Split(u.Example.EscapedPath(), "/")
	for i, segment := range strings.Split(filled.RawPath, "/") {
		if segment != meant[i] && (segment == "" || segment == "." || segment == "..") {
			return nil, fmt.Errorf("segment %d of the path in url would be %q with this message's value", i, segment)
		}
	}
	var err error
	filled.Path, err = url.PathUnescape(filled.RawPath)
	return &filled, err
}

// appendEscaped escapes a value so that it means the same in a path and in a query.
func appendEscaped(dst []byte, value string) []byte {
	return append(dst, strings.ReplaceAll(url.QueryEscape(value), "+", "%20")...)
}
