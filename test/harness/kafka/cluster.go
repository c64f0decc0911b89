package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

// A Cluster is brokers in the order of their ids, which begin at 1.
type Cluster []*Broker

// StartCluster starts a broker for each list of listeners. They live as long as t. settings are lines of each properties file.
func StartCluster(t testing.TB, script string, listeners [][]Listener, settings ...string) Cluster {
	t.Helper()
	var controllers, voters []string
	for i := range listeners {
		controllers = append(controllers, harness.FreeAddrTB(t))
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, controllers[i]))
	}
	var c Cluster
	for i := range listeners {
		quorum := []string{fmt.Sprintf("node.id=%d", i+1), "controller.quorum.voters=" + strings.Join(voters, ",")}
		c = append(c, newBroker(t, script, controllers[i], listeners[i], append(quorum, settings...)))
	}
	c.Start()
	return c
}

// Start starts all processes, and then waits for them, because none listens without a majority.
func (c Cluster) Start() {
	for _, b := range c {
		b.spawn()
	}
	for _, b := range c {
		b.awaitListener()
	}
}

// Addresses returns the bootstrap servers for StartClient.
func (c Cluster) Addresses() string {
	var addresses []string
	for _, b := range c {
		addresses = append(addresses, b.Address)
	}
	return strings.Join(addresses, ",")
}
