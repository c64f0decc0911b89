package node

import (
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/cmd/internal/resources"
	"github.com/sluicemq/sluice/configs"
)

// workload returns what decides how much memory the node needs.
func workload(c *configs.Config) resources.Workload {
	return resources.Workload{
		Name:       strings.Join(c.Roles, " with "),
		NameServer: c.Has(configs.RoleNamesrv), Controller: c.Has(configs.RoleController),
		Broker: c.Has(configs.RoleBroker), BrokerMaxMessage: int64(c.Broker.MaxMessage),
		Sidecar: c.Has(configs.RoleSidecar), SidecarMaxMessage: int64(c.Sidecar.MaxMessage),
		Gateway:            c.Gateway.Listen != "" && (c.Has(configs.RoleNamesrv) || c.Has(configs.RoleBroker)),
		ManyDownlinkQueues: fetchesByPattern(c),
	}
}

// fetchesByPattern reports whether a downlink may read thousands of queues.
func fetchesByPattern(c *configs.Config) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.Sidecar.Downlinks)), func(d configs.Downlink) bool {
		return d.To == "" && strings.Contains(d.From, "*")
	})
}
