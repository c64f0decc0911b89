package serving

import (
	"context"
	"net"
	"net/http"
	"net/netip"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
)

// Broker is the content of the broker role's slot. It is zero between two roles of a replica.
type Broker struct {
	Engine Engine
	Master *broker.Broker         // Engine, or nil if that is a standby
	Router *upstream.BrokerRouter // nil for a standby, and beside a sidecar
	Spool  *spool.Spool
}

// An Engine is a broker.Broker or a broker.Standby.
type Engine interface {
	health.Part
	Run(context.Context) error
	Statistics(brokerstats.Detail) *brokerstats.Reading
	Queries() *query.Store
	Pipe(ctx context.Context, client netip.AddrPort) (net.Conn, error)
	Adopt(ctx context.Context, conn net.Conn, loggedIn bool) error
	Advertised() string
}

// Sidecar is the content of the sidecar role's slot. A replica's standby is the slot's Fallback.
type Sidecar struct {
	Master    *sidecar.Sidecar // nil for a standby
	Monitor   *status.Monitor
	HTTPInput *ingest.Door // nil if that input is disabled
	Control   http.Handler
}
