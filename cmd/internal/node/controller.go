package node

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/controller/admin"
)

// openController opens the controller. It is a dependency, because the node's own replica needs it to hand over.
func (n *Node) openController(c *configs.Config) error {
	secrets, err := readPeerSecrets(c)
	if err != nil {
		return err
	}
	adminAddress, err := n.openControllerAdmin(c)
	if err != nil {
		return err
	}
	section, self := &c.Controller, c.Controller.Self()
	_, replication, _ := c.Replicated()
	o := controller.Options{
		ID: self.ID, Dir: filepath.Join(c.Data, configs.RoleController), Listen: section.PeerListen, Advertise: self.Address, AdminAddress: adminAddress,
		Bootstrap: c.Cluster.Declared(), Secrets: secrets, Timeout: time.Duration(section.Timeout),
		ManualMaster:   replication.Role == configs.ReplicationMaster,
		PromotedByHand: func() bool { return n.Replica() != nil && n.Replica().PromotedByHand() }, // the replica is opened later
		Network:        n.options.Network, Logger: n.log.With("role", configs.RoleController),
	}
	for _, peer := range section.Voters() {
		o.Peers = append(o.Peers, controller.Peer(peer))
	}
	if n.controller, err = controller.Open(o); err != nil {
		return err
	}
	n.closers = append(n.closers, n.controller.Close)
	n.supervisor.addDependency(configs.RoleController, func(ctx context.Context) error {
		err := n.controller.Run(ctx)
		return errors.Join(err, n.controller.Close())
	})
	n.addListener(ControllerPeer, n.controller.Addr())
	n.controller.Mount(&n.routes)
	n.monitor.Sources.Controller = n.controller.Status
	return nil
}

// openControllerAdmin binds the port for admin tools, and returns the address that they are given.
func (n *Node) openControllerAdmin(c *configs.Config) (address string, err error) {
	section := &c.Controller
	if section.Listen == "" {
		return "", nil
	}
	tlsConfig, err := n.coreTLS(section.TLS)
	if err != nil {
		return "", err
	}
	server, err := admin.New(admin.Options{
		Listen: section.Listen, Timeout: time.Duration(section.Timeout), Access: n.auth.control,
		// The controller is opened next, with this port's address.
		Status: func() controller.Status { return n.controller.Status() },
		Elect: func(ctx context.Context, group string, id int64) error {
			return n.controller.Elector().Elect(ctx, group, id)
		},
		Server: n.coreServer(configs.RoleController, section.TLS, tlsConfig),
		Logger: n.log.With("role", configs.RoleController),
	})
	if err != nil {
		return "", err
	}
	n.supervisor.add("controller's admin port", server.Run)
	n.addListener(Controller, server.Addr().String())
	return section.AdminAddress(server.Addr().String()), nil
}

// controllersOf returns the addresses that the node's replica dials. For a controller of its own that has no
// peers, that is the bound address.
func (n *Node) controllersOf(c *configs.Config, section configs.Replication) []string {
	if n.controller != nil && slices.Equal(section.Controllers, []string{c.Controller.PeerListen}) {
		return []string{n.controller.Addr()}
	}
	return section.Controllers
}

// Controller returns the controller, or nil if the node does not have that role.
func (n *Node) Controller() *controller.Controller { return n.controller }
