package configs

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
)

// warnOfLoopback adds a note if the broker would register a loopback address with a remote name
// server. It is not an error, because the name server's address may belong to this host.
func (c *Config) warnOfLoopback(brokerConf bool) {
	b := &c.Broker
	advertised := cmp.Or(b.Advertise, b.Listen)
	remote := slices.IndexFunc(b.Namesrv, isRemote)
	if !c.Has(RoleBroker) || remote < 0 || !isLoopback(advertised) {
		return
	}
	keys := "broker.listen and broker.advertise"
	if brokerConf {
		keys = "brokerIP1"
	}
	c.notes = append(c.notes, fmt.Sprintf("%s: the broker advertises the loopback address %s to the name server %s, "+
		"so clients on other hosts cannot reach it; set %s to this host's address", c.Origin("broker.namesrv"), advertised, b.Namesrv[remote], keys))
}

func isRemote(address string) bool { return !isLoopback(address) }

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return net.ParseIP(host).IsLoopback() || strings.EqualFold(host, "localhost")
}
