package gateway

import (
	"net"
	"strings"
	"testing"
)

func TestParseURLs(t *testing.T) {
	for text, want := range map[string]string{
		"wss://Core.example.com": "core.example.com:443", "tls://core.example.com:443/a/b": "core.example.com:443", "ws://[::1]": "[::1]:80",
	} {
		if urls, err := ParseURLs(text); err != nil || urls[0].Address != want {
			t.Errorf("%s: got %v and %v, want %s", text, urls, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "is not a gateway's URL", "core:443": "is not a gateway's URL", "nats://core": "is not a gateway's URL", "wss://core:0": "no valid port",
		"wss://core,tls://core:443/b": "given twice", "wss://user:secret,x@core": "no user or password", "wss://core?token=secret": "no query",
	} {
		_, err := ParseURLs(text)
		if wantError(t, err, want); err != nil && strings.Contains(strings.ReplaceAll(err.Error(), "secret_key", ""), "secret") {
			t.Errorf("the error shows a secret: %v", err)
		}
	}
}

func FuzzParseURLs(f *testing.F) {
	f.Add("wss://core.example.com/sluice, ws://[::1]:8080")
	f.Fuzz(func(t *testing.T, list string) {
		urls, _ := ParseURLs(list)
		for _, u := range urls {
			if host, _, err := net.SplitHostPort(u.Address); err != nil || host == "" {
				t.Errorf("%q has the address %q", list, u.Address)
			}
		}
	})
}
