// Package admin serves a controller's RocketMQ port, through which Apache's mqadmin shows groups and asks for
// elections. Replicas and other controllers do not use this port.
package admin

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/remoting"
)

// Options configure a Server. Status and Elect are required, and are not called before Run.
type Options struct {
	Listen string // host:port; port 0 takes a free one
	Status func() controller.Status
	// Elect is election.Elector.Elect.
	Elect func(ctx context.Context, group string, id int64) error
	// Timeout is controller.timeout. It is only shown.
	Timeout time.Duration
	// Access decides who may do what, and may be shared with other roles. Nil serves everybody.
	Access *access.Control
	Server remoting.ServerOptions // but Listen, Guard and Logger
	Logger *slog.Logger           // nil: no log
}

// A Server serves admin tools on one port.
type Server struct{ server *remoting.Server }

// New binds the port, so that Addr is known. It serves nobody before Run.
func New(o Options) (*Server, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	so, table := o.Server, (&handlers{o}).table()
	so.Listen, so.Logger = o.Listen, o.Logger
	if o.Access != nil {
		so.Guard = o.Access.Guard(nil)
		maps.Copy(table, o.Access.Routes())
	}
	server, err := remoting.NewServer(so, table)
	if err != nil {
		return nil, fmt.Errorf("controller's admin port on %s: %w", o.Listen, err)
	}
	return &Server{server}, nil
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() netip.AddrPort { return s.server.Addr() }

// Run serves until ctx ends or the listener breaks, and then releases the port. It may be called once.
func (s *Server) Run(ctx context.Context) error {
	if err := s.server.Run(ctx); err != nil {
		return fmt.Errorf("controller's admin port on %v: %w", s.Addr(), err)
	}
	return nil
}
