package node

import (
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/upstream"
)

func (n *Node) newMQTT(name string, u configs.Upstream, tlsConfig *tls.Config, log *slog.Logger) (upstream.Sender, error) {
	return upstream.NewMQTT(upstream.MQTTOptions{
		URL: u.URL, User: u.User, Password: u.Password, TLS: tlsConfig, Topic: u.Topic, QoS: int(u.QoS), ClientID: u.ClientID, Name: name,
		Version: u.MQTTVersion, Timeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: log,
	})
}
