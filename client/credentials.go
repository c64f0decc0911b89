package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/sluicemq/sluice/internal/text/pemfile"
)

// ErrNoCredentials is the error of LoadCredentials for another kind of file.
var ErrNoCredentials = errors.New("not a credentials file of 'sluice user create --out'")

// LoadCredentials returns Options with the NameServers, AccessKey, SecretKey and TLS in a file from
// 'sluice user create --out'. If the file has no certificate, the system's roots verify the servers.
func LoadCredentials(file string) (Options, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return Options{}, err
	}
	o, err := parseCredentials(string(text))
	if err != nil {
		return Options{}, fmt.Errorf("%s: %w", file, err)
	}
	return o, nil
}

func parseCredentials(text string) (Options, error) {
	values := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), "=")
		values[key] = value
	}
	o := Options{
		NameServers: splitAddresses(values["name_servers"]), AccessKey: values["access_key"], SecretKey: values["secret_key"],
		TLS: &tls.Config{MinVersion: tls.VersionTLS12},
	}
	switch {
	case o.NameServers == nil && o.AccessKey == "":
		return o, ErrNoCredentials
	case o.NameServers == nil || o.AccessKey == "" || o.SecretKey == "":
		return o, errors.New("the file needs name_servers, access_key and secret_key; copy it again")
	case strings.Contains(text, "-----BEGIN"):
		o.TLS.RootCAs = pemfile.Pool(pemfile.Parse([]byte(text)), pemfile.Servers)
		if o.TLS.RootCAs.Equal(x509.NewCertPool()) {
			return o, errors.New("the file's certificate is damaged; copy it again")
		}
	}
	return o, nil
}
