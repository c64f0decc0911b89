package rocketmq

import (
	"context"
	"encoding/json"
	"sync"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// An announcer is where the sidecar looks for its clones: at the Sluice broker or sidecar that gets its reports,
// and over their connection. That server passes the next announcement for the edge on over this connection, and
// responds to each with the one before.
type announcer struct {
	mu   sync.Mutex
	addr string

	// The last announcement that a server has stored. Only Announce uses these.
	stored   identity.Token
	storedAt string
}

// address returns the receiver of the reports, or "" before there is one.
func (a *announcer) address() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.addr
}

// greet has the sidecar announced to the receiver of its reports, if that is a new one.
func (s *Driver) greet(addr string) {
	s.announcer.mu.Lock()
	defer s.announcer.mu.Unlock()
	if s.announcer.addr != addr {
		s.announcer.addr = addr
		s.Clones().Greet()
	}
}

// greetAgain is greet for a new session with a Sluice server, unless the sidecar is announced to another one.
// It also covers an upstream that has only downlinks, and so gets no reports.
func (s *Driver) greetAgain(addr string) {
	s.announcer.mu.Lock()
	defer s.announcer.mu.Unlock()
	if s.announcer.addr == "" || s.announcer.addr == addr {
		s.announcer.addr = addr
		s.Clones().Greet()
	}
}

// Announce implements forward.Announcer.
func (s *Driver) Announce(ctx context.Context, token identity.Token) {
	a := &s.announcer
	addr := a.address()
	req := protocol.NewRequest(protocol.AnnounceEdge, nil, []byte(token))
	req.Coding = protocol.Binary
	req.AddField(fleet.FieldEdge, s.Ledger().Edge())
	lineage, _ := json.Marshal(s.Clones().Lineage()) // numbers cannot fail
	req.AddField(fleet.FieldLineage, string(lineage))
	resp, err := s.client.CallOK(ctx, addr, req)
	if err != nil {
		s.logger.Debug("cannot announce the edge; clones may stay unnoticed", "err", err)
		return
	}
	// The announcement before the first one can be that of a process that has ended.
	if previous := identity.Token(resp.Body); a.storedAt == addr && previous != a.stored {
		s.Clones().Noted(previous)
	}
	a.stored, a.storedAt = token, addr
}

// hearAnnouncement handles an announcement that a server passes on. An empty one asks whether this sidecar is live.
func (s *Driver) hearAnnouncement(ctx context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	if len(req.Body) == 0 {
		if err := s.Ledger().ConfirmMaster(ctx); err != nil {
			return nil, protocol.Errorf(protocol.SystemError, "%v", err)
		}
	}
	s.Clones().Heard(identity.Token(req.Body))
	return protocol.NewResponse(protocol.Success, "", nil, nil), nil
}
