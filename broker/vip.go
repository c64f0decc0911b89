package broker

import (
	"net"
	"strconv"

	"github.com/sluicemq/sluice/sockets"
)

// vipChannel listens two below the broker's port, where clients with vipChannelEnabled go: Java
// clients before 4.5, and the dashboard. Others do not need it, so a port that is taken is only
// worth a warning.
func vipChannel(o *Options) []net.Listener {
	host, text, _ := net.SplitHostPort(o.Listen) // the server says what is wrong with it
	port, _ := strconv.Atoi(text)
	if !o.VIPChannel || port <= 2 {
		return nil
	}
	l, err := sockets.OrSystem(o.Network).Listen(net.JoinHostPort(host, strconv.Itoa(port-2)))
	if err != nil {
		o.Logger.Warn("no VIP channel: the dashboard and old Java clients will not reach this broker", "err", err)
		return nil
	}
	return []net.Listener{l}
}
