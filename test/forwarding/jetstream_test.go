package forwarding

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
)

const streamName = "EDGE"

// A jetStreamCluster is a real server with one stream.
type jetStreamCluster struct {
	t      *testing.T
	name   string
	server *natstest.Server
	config jetstream.StreamConfig
}

func startJetStream(atomic bool) startCluster {
	return func(t *testing.T, network *memnet.Network, name, _ string) cluster {
		c := &jetStreamCluster{t, name, natstest.Start(t, network, &server.Options{JetStream: true}), jetstream.StreamConfig{
			Name: streamName, Subjects: []string{streamName + ".>"}, MaxMsgSize: maxBody, Discard: jetstream.DiscardNew,
			Duplicates: 24 * time.Hour, AllowAtomicPublish: atomic,
		}}
		time.Sleep(time.Millisecond) // the sidecar tells streams apart by their creation time
		c.configure(c.config)
		return c
	}
}

// configure creates or updates the stream, and returns it. The result is valid until the server stops.
func (c *jetStreamCluster) configure(config jetstream.StreamConfig) jetstream.Stream {
	js, err := jetstream.New(c.server.Connect())
	must(c.t, err)
	stream, err := js.CreateOrUpdateStream(c.t.Context(), config)
	must(c.t, err)
	return stream
}

func (c *jetStreamCluster) settings(host string) object {
	return object{"kind": "nats", "url": strings.Replace(c.server.URL(), linkHost, host, 1), "stream": streamName}
}

func (c *jetStreamCluster) newSender(l *link) (forward.Sender, error) {
	return natsdriver.New(natsdriver.Options{URL: c.server.URL(), Stream: streamName, Subject: streamName + ".{topic}", Network: l})
}

func (c *jetStreamCluster) stored() (records []record) {
	stream := c.configure(c.config)
	for sequence := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(c.t.Context(), sequence+1)
		must(c.t, err)
		records = append(records, record{strings.TrimPrefix(m.Subject, streamName+"."), c.name, m.Time, m.Data})
	}
	return records
}

func (c *jetStreamCluster) crashDuring(_ *rand.Rand, work func(), downtime time.Duration) {
	work()
	c.server.Stop()
	time.Sleep(downtime)
	c.server.Restart()
}

func (c *jetStreamCluster) backUp(*rand.Rand) func() { return c.server.BackUp() }

// degrade leaves the stream space for a few more messages. Small ones may fit after large ones have not.
func (c *jetStreamCluster) degrade(rng *rand.Rand) func() {
	limited := c.config
	limited.MaxBytes = int64(c.configure(c.config).CachedInfo().State.Bytes) + maxBody + rng.Int64N(maxBody)
	c.configure(limited)
	return func() { c.configure(c.config) }
}
