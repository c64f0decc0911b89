package node

import (
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/namesrv"
)

// nameServers returns those with which the node's broker registers. Its own may have selected its port.
func (n *Node) nameServers(c *configs.Config) []string {
	if c.UsesOwnNamesrv() && portOf(c.Namesrv.Listen) == "0" {
		return []string{loopbackIfWildcard(n.Addr(Namesrv))}
	}
	return c.Broker.Namesrv
}

func (n *Node) openNamesrv(c *configs.Config) error {
	tlsConfig, err := n.coreTLS(c.Namesrv.TLS)
	if err != nil {
		return err
	}
	dir := filepath.Join(c.Data, "namesrv")
	fsys, err := n.stateFS(dir)
	if err != nil {
		return err
	}
	server, err := namesrv.New(namesrv.Options{
		Listen:        c.Namesrv.Listen,
		FS:            fsys,
		KVPath:        filepath.Join(dir, "kvConfig.json"),
		SettingsPath:  filepath.Join(dir, "settings.json"),
		BrokerTimeout: time.Duration(c.Namesrv.BrokerTimeout),
		Access:        n.auth.control,
		Server:        n.coreServer(configs.RoleNamesrv, c.Namesrv.TLS, tlsConfig),
		Logger:        n.log.With("role", configs.RoleNamesrv),
	})
	if err != nil {
		return err
	}
	n.namesrv = server
	n.supervisor.addDependency(configs.RoleNamesrv, server.Run)
	n.monitor.Health.Add(health.Process, server)
	n.monitor.Sources.Namesrv = func() (s monitor.Namesrv) {
		s.Brokers, s.Topics, s.Connections = server.Size()
		s.SystemTopics = min(server.SystemTopicCount(), s.Topics)
		return s
	}
	n.addListener(Namesrv, server.Addr().String())
	return nil
}
