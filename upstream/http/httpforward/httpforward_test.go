package httpforward

import (
	"net/url"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func keyed(key string) *message.Message {
	return &message.Message{Topic: "%RETRY%g", Properties: message.AppendProperty(nil, message.PropertyKeys, key)}
}

func TestURLsAreFilledIn(t *testing.T) {
	for _, c := range []struct {
		text, key, address, want string
		input, perMessage        bool
	}{
		{"HTTPS://Example.com", "", "example.com:443", "https://Example.com/", false, false},
		{"http://[::1]:9801/a/v1/topics/{topic}/messages", "", "[::1]:9801", "http://[::1]:9801/a/v1/topics/%25RETRY%25g/messages", true, false},
		{"http://h/a%2Fb//{key}?k={key}&a[]=1", "../x y?&=#+", "h:80", "http://h/a%2Fb//..%2Fx%20y%3F%26%3D%23%2B?k=..%2Fx%20y%3F%26%3D%23%2B&a[]=1", false, true},
		{"http://h/k{key}?k={key}", "", "h:80", "http://h/k?k=", false, true},
		{"http://h/{key}/x", "", "h:80", "", false, true},
		{"http://h/a/{key}", "..", "h:80", "", false, true},
	} {
		u, err := ParseURL(c.text)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		got := ""
		if filled, err := u.For(keyed(c.key)); err == nil {
			got = filled.String()
		}
		if got != c.want || u.Server.Address != c.address || u.Input != c.input || u.PerMessage != c.perMessage {
			t.Errorf("%s with %q: got %q from %+v", c.text, c.key, got, u)
		}
	}
}

func TestBadURLsNameTheCauseAndNoSecret(t *testing.T) {
	for text, cause := range map[string]string{
		"h:80/secret": "want a URL", "ftp://h/secret": "want a URL", "http://h/#secret": "fragment", "http://u:secret@h": "credentials",
		"http://{topic}.h/secret": "path and the query only", "http:///secret": "host name", "http://::1/secret": "host name",
		"http://h:0/secret": "port", "http://h:65536": "port", "http://h/%{key}?secret": "percent-encoded", "http://h/?a=secret b": "percent-encoded",
		"http://h/{body}?secret": "{body}", "http://h/?secret={nope}": "no {nope}", "http://a,https://b/secret": "one URL",
	} {
		if _, err := ParseURL(text); err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, want %q", text, err, cause)
		}
	}
}

// No value can lead a request to another server, or add a segment or a parameter.
func FuzzURL(f *testing.F) {
	f.Add("http://h:1/a/{key}?b={key}&c", "/../@x&y")
	f.Add("https://[fe80::1%25eth0]/{key|json}{key}", "\xff\n")
	f.Fuzz(func(t *testing.T, text, key string) {
		u, err := ParseURL(text)
		if err != nil {
			return
		}
		filled, err := u.For(keyed(key))
		if err != nil {
			return
		}
		sent, err := url.Parse(filled.String())
		if err != nil || !u.Has(sent) {
			t.Fatalf("%s: %v", filled, err)
		}
		for _, separator := range []string{"/", "&", "="} {
			if strings.Count(sent.RequestURI(), separator) != strings.Count(u.Example.RequestURI(), separator) {
				t.Errorf("%s does not have the shape of %s", sent, u.Example)
			}
		}
	})
}

func FuzzCursorAndSequence(f *testing.F) {
	f.Add(FormatCursor(protocol.OpenLandingResponse{Store: "s", Cursor: "c", Ticket: 1, Next: 2, Fingerprint: -3, Boot: 4}) + " later")
	f.Add("s c 0 2 3 4")
	f.Add("1/2/-3")
	f.Add("1/9223372036854775807/0")
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := ParseCursor(text); err == nil {
			if again, _ := ParseCursor(FormatCursor(c)); again != c || c.Ticket <= 0 || c.Next < 0 {
				t.Errorf("%+v, then %+v", c, again)
			}
		}
		if s, err := ParseSequence(text); err == nil {
			if again, _ := ParseSequence(s.String()); again != s || s.Offset+1 <= 0 {
				t.Errorf("%+v, then %+v", s, again)
			}
		}
	})
}
