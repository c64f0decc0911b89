package node

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
)

// controlSockets names the control socket after the first of these roles that a node has, because nodes
// with different roles may share a data directory.
var controlSockets = []struct{ role, file string }{
	{configs.RoleSidecar, "control.sock"},
	{configs.RoleBroker, "control-broker.sock"},
	{configs.RoleNamesrv, "control-namesrv.sock"},
	{configs.RoleController, "control-controller.sock"},
}

// ControlSockets returns the possible control sockets of a data directory, in the order to try them.
func ControlSockets(dataDir string) (paths []string) {
	for _, s := range controlSockets {
		paths = append(paths, filepath.Join(dataDir, s.file))
	}
	return paths
}

// ListenersRoute is the control route that returns the address of each listener by its name.
const ListenersRoute = "/v1/listeners"

func (n *Node) listenerAddresses() map[ListenerName]string {
	addresses := map[ListenerName]string{}
	for _, l := range n.listeners {
		addresses[l.Name] = n.Addr(l.Name)
	}
	return addresses
}

// ControlHandler returns the API that the control socket serves. It does not authenticate callers.
func (n *Node) ControlHandler() http.Handler { return &n.routes }

// controlSidecar passes a control call to the sidecar, or else to its standby. A role change interrupts the call.
func (n *Node) controlSidecar(w http.ResponseWriter, r *http.Request) {
	served := n.sidecar.Use(r.Context(), func(ctx context.Context, s serving.Sidecar) {
		defer interruptClient(ctx, w)()
		s.Control.ServeHTTP(w, r.WithContext(ctx))
	})
	if !served {
		n.sidecar.Fallback.Control.ServeHTTP(w, r)
	}
}

// lastResponse is how long the client of an interrupted control call has to read the response.
const lastResponse = time.Second

// interruptClient keeps a stalled client from blocking its handler after ctx has ended. It uses w until release returns.
func interruptClient(ctx context.Context, w http.ResponseWriter) (release func()) {
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		conn, deadline := http.NewResponseController(w), time.Now().Add(lastResponse)
		_, _ = conn.SetReadDeadline(deadline), conn.SetWriteDeadline(deadline) // writers without deadlines do not stall
	})
	return func() {
		if !stop() {
			<-interrupted
		}
	}
}

// openControlSocket binds the control socket. Messages flow without it, so a failure is only logged.
func (n *Node) openControlSocket(c *configs.Config) {
	socket, err := listenForControl(c)
	if err != nil {
		n.log.Warn("no control socket: commands such as 'sluice status' will not reach this process", "err", err)
		return
	}
	n.routes.Handle("GET "+ListenersRoute, control.Handle(func(*http.Request) (any, error) { return n.listenerAddresses(), nil }))
	routes := http.NewServeMux()
	routes.Handle("/", n.ControlHandler())
	routes.Handle("GET "+ContactRoute, control.Handle(n.contact))
	if c.Has(configs.RoleSidecar) {
		routes.Handle("POST "+SimulationRoute, control.Handle(n.simulationBasis))
	}
	routes.Handle("POST "+RetryRoute, control.Handle(func(*http.Request) (any, error) {
		n.retryUpstreams()
		return struct{}{}, nil
	}))
	n.supervisor.add("control socket", func(ctx context.Context) error { return socket.Run(ctx, routes) })
}

func listenForControl(c *configs.Config) (*control.Socket, error) {
	if err := os.MkdirAll(c.Data, 0o750); err != nil {
		return nil, err
	}
	for _, s := range controlSockets {
		if c.Has(s.role) {
			return control.Listen(filepath.Join(c.Data, s.file))
		}
	}
	return nil, errors.New("no role is configured")
}
