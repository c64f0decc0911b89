package node

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/upstream/file"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	"github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/kafka"
	"github.com/sluicemq/sluice/upstream/mqtt"
	"github.com/sluicemq/sluice/upstream/postgres"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// senderConstructors has a row for each kind of upstream.
var senderConstructors = map[string]func(*Node, senderConfig) (forward.Sender, error){
	configs.KindRocketMQ: (*Node).newRocketMQ,
	configs.KindNATS:     (*Node).newNATS,
	configs.KindKafka:    (*Node).newKafka,
	configs.KindMQTT:     (*Node).newMQTT,
	configs.KindHTTP:     (*Node).newHTTP,
	configs.KindPostgres: (*Node).newPostgres,
	configs.KindFile:     (*Node).newFile,
}

// A senderConfig is what the sender of one upstream is built from.
type senderConfig struct {
	configs.Upstream
	name      string
	config    *configs.Config
	tlsConfig *tls.Config
	log       *slog.Logger
}

func (n *Node) newSender(c *configs.Config, name string) (forward.Sender, error) {
	u, err := withLogin(c.Forwarding().Upstreams[name])
	if err != nil {
		return nil, err
	}
	tlsConfig, err := n.certs.ClientConfig(u.TLS)
	if err != nil {
		return nil, err
	}
	return senderConstructors[u.Kind](n, senderConfig{u, name, c, tlsConfig, n.log.With("upstream", name)})
}

func (n *Node) newRocketMQ(u senderConfig) (forward.Sender, error) {
	signer := n.auth.upstreamSigner(u.config, u.Upstream)
	o := rocketmq.Options{
		NameServers: u.Namesrv, TLS: u.tlsConfig, Signer: signer, Group: u.Group, MaxBatchBytes: int(u.Batch.Bytes),
		Timeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: u.log,
	}
	if u.tlsConfig == nil && slices.ContainsFunc(u.Namesrv, n.isOwnNameServer) {
		o.Network = n.clusterNetwork(u.config, o.Network)
	}
	if u.URL != "" {
		if err := n.throughGateways(&o, u.Upstream); err != nil {
			return nil, err
		}
	}
	sender, err := rocketmq.New(o)
	if err == nil && agent.IsCore(u.Upstream) {
		sender.Features().UseAgent(n.agent)
	}
	return sender, err
}

func (n *Node) newNATS(u senderConfig) (forward.Sender, error) {
	o := jetstream.Options{
		URL: u.URL, TLS: u.tlsConfig, User: u.User, Password: u.Password, Token: u.Token, CredentialsFile: u.Credentials,
		Domain: u.Domain, InboxPrefix: u.InboxPrefix, TLSFirst: u.TLSFirst,
		Order: jetstream.OrderMode(u.OrderMode), SharedStream: sharesStream(u.config.Forwarding(), u.name),
		Stream: u.Stream, Subject: strings.ReplaceAll(u.Subject, "{stream}", u.Stream), MaxPending: int(u.MaxPending),
		ReadersDecompress: u.ContentEncoding, AckTimeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: u.log,
	}
	if u.CreateStream {
		o.Create = &jetstream.StreamOptions{Replicas: int(u.Replicas), Duplicates: time.Duration(u.DuplicateWindow)}
	}
	return jetstream.New(o)
}

// sharesStream reports whether another upstream may put a different copy of a message into the stream
// of a NATS upstream. Streams are compared by name, because different URLs can lead to one cluster.
// Identical copies, as after a failover, keep one id so that the stream stores them once.
func sharesStream(s configs.Forwarding, name string) bool {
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
		if other.Subject != u.Subject || slices.ContainsFunc(s.Routes, changesMessages) {
			return true
		}
	}
	return false
}

func (n *Node) newMQTT(u senderConfig) (forward.Sender, error) {
	return mqtt.New(mqtt.Options{
		URL: u.URL, User: u.User, Password: u.Password, TLS: u.tlsConfig, Topic: u.Topic, QoS: int(u.QoS), ClientID: u.ClientID, Name: u.name,
		AddPrefix: u.AddPrefix, RemovePrefix: u.RemovePrefix, StatusTopic: u.StatusTopic, OmitMetadata: !u.Metadata,
		Version: u.MQTTVersion, Timeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: u.log,
	})
}

func (n *Node) newHTTP(u senderConfig) (forward.Sender, error) {
	headers := http.Header{}
	for _, h := range u.Headers {
		headers.Add(h.Name, h.Value)
	}
	return httpdriver.New(httpdriver.Options{
		URL: u.URL, User: u.User, Password: u.Password, Token: u.Token, Headers: headers, Lines: u.Format == configs.FormatLines, Raw: u.Format == configs.FormatRaw,
		Gzip: u.ContentEncoding, TLS: u.tlsConfig, MaxBatchBytes: int(u.Batch.Bytes), Timeout: time.Duration(u.Timeout),
		Network: n.options.Network, Logger: u.log,
	})
}

func (n *Node) newKafka(u senderConfig) (forward.Sender, error) {
	return kafka.New(kafka.Options{
		URL: u.URL, TLS: u.tlsConfig, User: u.User, Password: u.Password, Token: u.Token, SASL: u.SASL, Topic: u.Topic, ClientID: u.ClientID,
		NoTransactions: !u.Transactions, Timeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: u.log,
	})
}

func (n *Node) newPostgres(u senderConfig) (forward.Sender, error) {
	return postgres.New(postgres.Options{
		URL: u.URL, TLS: u.tlsConfig, User: u.User, Password: u.Password, Table: u.Table, Statement: u.Statement,
		Timeout: time.Duration(u.Timeout), Network: n.options.Network, Logger: u.log,
	})
}

func (n *Node) newFile(u senderConfig) (forward.Sender, error) {
	dir, err := u.Directory()
	if err != nil {
		return nil, err
	}
	return file.New(file.Options{Dir: dir, FS: n.options.DirectoryFS, Timeout: time.Duration(u.Timeout), Logger: u.log}), nil
}
