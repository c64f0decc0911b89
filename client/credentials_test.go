package client

import (
	"errors"
	"strings"
	"testing"
)

const someCredentials = "# text\nname_servers=a:1;b:2\naccess_key=shop\nsecret_key= p=#w \n"

func TestParseCredentials(t *testing.T) {
	o, err := parseCredentials("\ufeff" + strings.ReplaceAll(someCredentials, "\n", "\r\n"))
	if err != nil || len(o.NameServers) != 2 || o.AccessKey != "shop" || o.SecretKey != " p=#w " {
		t.Errorf("%+v, %v", o, err)
	}
	for text, otherKind := range map[string]bool{
		"": true, "roles: [broker]\n": true, "namesrvAddr=a:1\n": true,
		someCredentials[:40]: false, someCredentials + "-----BEGIN CERTIFICATE-----\nMII": false,
	} {
		if _, err := parseCredentials(text); err == nil || errors.Is(err, ErrNoCredentials) != otherKind {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzCredentials(f *testing.F) {
	f.Add(someCredentials)
	f.Fuzz(func(t *testing.T, text string) {
		if o, err := parseCredentials(text); err == nil && (o.TLS == nil || o.SecretKey == "" || len(o.NameServers) == 0) {
			t.Errorf("accepted %+v", o)
		}
	})
}
