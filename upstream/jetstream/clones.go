package jetstream

import (
	"context"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/fleet/identity"
)

// announcementPrefix returns the subject of the edge's announcements, up to the token.
func (s *Driver) announcementPrefix() string {
	return s.o.InboxPrefix + "." + strconv.FormatUint(xxhash.Sum64String(s.Ledger().Edge()), 36) + "."
}

// greet subscribes to the announcements of the edge's clones, and has this process announced.
func (s *Driver) greet(c *natsConn) {
	if !s.Ledger().OfSidecar() {
		return
	}
	prefix := s.announcementPrefix()
	// A subscription fails only with the connection.
	_, _ = c.nc.Subscribe(prefix+"*", func(m *nats.Msg) { s.Clones().Heard(identity.Token(strings.TrimPrefix(m.Subject, prefix))) })
	s.Clones().Greet()
}

// Announce implements forward.Announcer. Few users may publish to an inbox, so where it can, it has the server do
// that: as the response to a request for the stream's description.
func (s *Driver) Announce(_ context.Context, token identity.Token) {
	c, err := s.connected()
	if err != nil {
		return
	}
	if subject := s.announcementPrefix() + string(token); c.described.Load() {
		err = c.nc.PublishRequest(c.apiSubject("STREAM.INFO."+s.o.Stream), subject, nil)
	} else {
		err = c.nc.Publish(subject, nil)
	}
	if err != nil {
		s.logger.Debug("cannot announce the edge; clones may stay unnoticed", "err", err)
	}
}
