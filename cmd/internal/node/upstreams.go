package node

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/lanes"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
)

func (n *Node) newUpstreams(c *configs.Config) (map[string]sidecar.Upstream, error) {
	s := &c.Sidecar
	upstreams := map[string]sidecar.Upstream{}
	for _, name := range slices.Sorted(maps.Keys(s.Upstreams)) {
		sender, err := n.newSender(c, name)
		if err != nil {
			return nil, fmt.Errorf("upstream %s: %w", name, err)
		}
		upstreams[name] = forwardingOptions(name, s.Upstreams[name], sender)
	}
	return upstreams, nil
}

func (n *Node) newSender(c *configs.Config, name string) (upstream.Sender, error) {
	u, log := c.Sidecar.Upstreams[name], n.log.With("upstream", name)
	tlsConfig, err := n.certs.clientConfig(u.TLS)
	if err != nil {
		return nil, err
	}
	switch u.Kind {
	case configs.KindMQTT:
		return n.newMQTT(name, u, tlsConfig, log)
	case configs.KindRocketMQ:
		return n.newRocketMQ(c, u, tlsConfig, log)
	case configs.KindKafka:
		return upstream.NewKafka(upstream.KafkaOptions{
			URL: u.URL, TLS: tlsConfig, User: u.User, Password: u.Password, SASL: u.SASL, Topic: u.Topic,
			Timeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: log,
		})
	case configs.KindHTTP:
		return n.newHTTP(u, tlsConfig, log)
	default:
		return n.newNATS(c, name, tlsConfig, log)
	}
}

func (n *Node) newRocketMQ(c *configs.Config, u configs.Upstream, tlsConfig *tls.Config, log *slog.Logger) (upstream.Sender, error) {
	signer, err := n.auth.upstreamSigner(c, u)
	if err != nil {
		return nil, err
	}
	o := upstream.RocketMQOptions{
		NameServers: u.Namesrv, TLS: tlsConfig, Signer: signer, Group: u.Group, MaxBatchBytes: int(u.Batch.Bytes),
		Timeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: log,
	}
	if tlsConfig == nil && slices.ContainsFunc(u.Namesrv, n.isOwnNameServer) {
		o.Network = n.clusterNetwork(c, o.Network)
	}
	if u.URL != "" {
		if err := n.throughGateways(&o, u); err != nil {
			return nil, err
		}
	}
	return upstream.NewRocketMQ(o)
}

func (n *Node) newNATS(c *configs.Config, name string, tlsConfig *tls.Config, log *slog.Logger) (upstream.Sender, error) {
	u := c.Sidecar.Upstreams[name]
	o := upstream.NATSOptions{
		URL: u.URL, TLS: tlsConfig, User: u.User, Password: u.Password, Token: u.Token, CredentialsFile: u.Credentials,
		Domain: u.Domain, InboxPrefix: u.InboxPrefix, TLSFirst: u.TLSFirst,
		Order: upstream.OrderMode(u.OrderMode), SharedStream: sharesStream(&c.Sidecar, name),
		Stream: u.Stream, Subject: strings.ReplaceAll(u.Subject, "{stream}", u.Stream), MaxPending: int(u.MaxPending),
		ReadersDecompress: u.ContentEncoding, AckTimeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: log,
	}
	if u.CreateStream {
		o.Create = &upstream.StreamOptions{Replicas: int(u.Replicas), Duplicates: time.Duration(u.DuplicateWindow)}
	}
	return upstream.NewNATS(o)
}

// sharesStream reports whether another upstream may put a different copy of a message into the stream
// of a NATS upstream. Streams are compared by name, because different URLs can lead to one cluster.
// Identical copies, as after a failover, keep one id so that the stream stores them once.
func sharesStream(s *configs.Sidecar, name string) bool {
	u := s.Upstreams[name]
	for otherName, other := range s.Upstreams {
		if otherName == name || other.Kind != configs.KindNATS || other.Stream != u.Stream {
			continue
		}
		changesMessages := func(l configs.Lane) bool {
			targets := append([]string{l.Upstream}, l.Failover...)
			return (slices.Contains(targets, name) || slices.Contains(targets, otherName)) &&
				(l.Rename != "" || l.Body != "" || len(l.Set)+len(l.Remove) > 0)
		}
		if other.Subject != u.Subject || slices.ContainsFunc(s.Lanes, changesMessages) {
			return true
		}
	}
	return false
}

// LinkProfiles returns the rate limits and daily budgets of an upstream by profile name.
func LinkProfiles(u configs.Upstream) map[string]lanes.Profile {
	profiles := map[string]lanes.Profile{lanes.DefaultProfile: {Rate: int64(u.Rate), DailyBudget: int64(u.DailyBudget)}}
	for _, p := range u.Profiles {
		profiles[p.Name] = lanes.Profile{Rate: int64(p.Rate), DailyBudget: int64(p.DailyBudget)}
	}
	return profiles
}

func forwardingOptions(name string, u configs.Upstream, sender upstream.Sender) lanes.Upstream {
	return lanes.Upstream{
		Name: name, Sender: sender,
		Limit:    spool.Limit{Messages: int(u.Batch.Messages), Bytes: int(u.Batch.Bytes)},
		Backoff:  upstream.Backoff{Min: time.Duration(u.Backoff.Min), Max: time.Duration(max(u.Backoff.Max, u.Backoff.Min))},
		Profiles: LinkProfiles(u), Profile: u.Profile, FreshShare: float64(u.FreshShare) / 100,
		StallAfter:    time.Duration(max(u.StallAfter, u.Timeout)), // the default must not cut a long timeout short
		FailoverAfter: time.Duration(u.FailoverAfter),
	}
}
