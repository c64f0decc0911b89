package http

import (
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

func TestBodyBytesFollowTheEncoding(t *testing.T) {
	m := &message.Message{Body: make([]byte, 300_000)}
	for name, c := range map[string]struct {
		options     Options
		least, most int
	}{
		"as it is": {Options{}, 300_000, 300_000},
		"base64":   {Options{Lines: true}, 400_000, 400_100},
		"gzip":     {Options{Lines: true, Gzip: true}, 1, 3000},
	} {
		c.options.URL = "http://127.0.0.1/in"
		d, err := New(c.options)
		fixture.Must(t, err)
		if n := d.Features().BodyBytes(m, forward.Auto); n < c.least || n > c.most {
			t.Errorf("%s: %d bytes", name, n)
		}
	}
}
