package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// A URL locates a gateway.
type URL struct {
	Address   string // host:port
	Encrypted bool
	Enrolled  bool // the edge has a certificate of the core's authority

	authority string // for the Host header: without a port that the user has left out
	path      string // matters only to a reverse proxy
}

// ParseURLs parses gateway URLs that are separated by commas. wss and tls mean the same.
func ParseURLs(list string) ([]URL, error) {
	if strings.Contains(list, "@") { // not quoted, because it may be a password
		return nil, errors.New("a gateway's URL has no user or password; use the keys user and password")
	}
	var urls []URL
	for text := range strings.SplitSeq(list, ",") {
		u, err := parseURL(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(urls, func(other URL) bool { return other.Address == u.Address }) {
			return nil, fmt.Errorf("%s is given twice", u.Address)
		}
		if len(urls) > 0 && u.Enrolled != urls[0].Enrolled {
			return nil, errors.New("either all URLs begin with " + enrolledScheme + "://, or none")
		}
		urls = append(urls, u)
	}
	return urls, nil
}

const enrolledScheme = "sluice"

// IsEnrolled reports whether a list of URLs is an enrolled edge's.
func IsEnrolled(list string) bool {
	urls, err := ParseURLs(list)
	return err == nil && urls[0].Enrolled
}

// EnrolledURLs returns the list of URLs with which an enrolled edge reaches the gateways at some addresses.
func EnrolledURLs(addresses []string) string {
	return enrolledScheme + "://" + strings.Join(addresses, ","+enrolledScheme+"://")
}

var defaultPorts = map[string]string{enrolledScheme: "443", "wss": "443", "tls": "443", "ws": "80"}

func parseURL(text string) (URL, error) {
	if strings.ContainsAny(text, "?#") { // not quoted, because it may be a token
		return URL{}, errors.New("a gateway's URL has no query or fragment")
	}
	u, err := url.Parse(text)
	if err != nil || defaultPorts[u.Scheme] == "" || u.Hostname() == "" {
		return URL{}, fmt.Errorf("%q is not a gateway's URL such as wss://core.example.com or tls://core.example.com:443", text)
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), defaultPorts[u.Scheme]), 10, 16)
	if err != nil || port == 0 {
		return URL{}, fmt.Errorf("%q has no valid port", text)
	}
	address := net.JoinHostPort(strings.ToLower(u.Hostname()), strconv.FormatUint(port, 10))
	if _, _, err := net.SplitHostPort(address); err != nil {
		return URL{}, fmt.Errorf("%q has no valid host", text)
	}
	return URL{Address: address, Encrypted: u.Scheme != "ws", Enrolled: u.Scheme == enrolledScheme, authority: u.Host, path: u.Path}, nil
}

// String returns the URL with the scheme ws or wss.
func (u URL) String() string { return u.withQuery(nil) }

func (u URL) withQuery(query url.Values) string {
	full := url.URL{Scheme: "ws", Host: u.authority, Path: u.path, RawQuery: query.Encode()}
	if u.Encrypted {
		full.Scheme = "wss"
	}
	return full.String()
}
