package grpcapi

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// goneAfter is how long after its last renewal the lease of a client ends that has left this endpoint. If it
	// has moved to another, it is heard there by then: push consumers send a heartbeat every 10 s.
	goneAfter = 15 * time.Second
	// wholeTerm is longer than the term of a lease, and so does not shorten it.
	wholeTerm = time.Hour
)

// breaks knows when a client's connection has last broken, and may have lost a response. It has if the client's telemetry
// stream has failed, which shows through a proxy too, or if a connection has closed that carried leased messages.
type breaks struct {
	mu      sync.Mutex
	last    time.Time
	watched map[*clientConn]bool
}

func (b *breaks) note() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = time.Now()
}

// watch adds a connection that carries leased messages.
func (b *breaks) watch(c *clientConn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.watched == nil {
		b.watched = map[*clientConn]bool{}
	}
	b.watched[c] = true
}

// latest returns the time of the last break, or the zero time.
func (b *breaks) latest() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.watched, func(c *clientConn, _ bool) bool {
		end := c.end.Load()
		if end != nil && end.isBreak && end.at.After(b.last) {
			b.last = end.at
		}
		return end != nil
	})
	return b.last
}

// leaseFields returns the fields that name the client's lease at a broker.
func (s *session) leaseFields() []protocol.Field {
	fields := []protocol.Field{extField(popext.Client, s.clientID)}
	if broke := s.breaks.latest(); !broke.IsZero() {
		fields = append(fields, millisField(popext.Broken, time.Since(broke)))
	}
	return fields
}

// endLeases tells the brokers that the session ends in order, and when they may return its client's messages. At a stop
// of the endpoint the client keeps them. The session must have no calls or tasks.
func (s *session) endLeases(stopping context.Context) {
	after := goneAfter
	switch {
	case s.subscribed.closing:
		after = 0
	case stopping.Err() != nil:
		after = wholeTerm
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(stopping), lookupTimeout)
	defer cancel()
	fields, brokers := []protocol.Field{millisField(popext.EndLease, after)}, s.conns.addresses()
	for _, sub := range s.subscribed.known {
		s.tell(ctx, brokers, sub, fields)
	}
}
