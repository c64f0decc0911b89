//go:build interop

package bench

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// offlineInterval is the time between the readings of a backlog.
const offlineInterval = 100 * time.Millisecond

// linesOf returns the next fillBatch readings as one body.
func linesOf(next func() string) string {
	lines := make([]string, fillBatch)
	for i := range lines {
		lines[i] = next()
	}
	return strings.Join(lines, "\n")
}

// fillStore sends to a sidecar whose core is down, until it has taken nothing for ten seconds.
func (s *site) fillStore() map[costRow]float64 {
	const limit = 24 << 20
	g := s.sidecarWith(fmt.Sprintf("store: {max_bytes: %d, segment: 1MiB}, max_message: 64KiB, upstreams: {core: {kind: rocketmq, namesrv: [%q]}}", limit, s.uplink))
	next, stored := sensor(offlineInterval), 0
	for body, last := linesOf(next), time.Now(); time.Since(last) < 10*time.Second; {
		err := g.send(topic, body)
		if errors.Is(err, errNotStored) && stored > 0 {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		must(s.b, err)
		body, last, stored = linesOf(next), time.Now(), stored+fillBatch
	}
	return map[costRow]float64{{cost: spaceCost}: limit / float64(stored)}
}

// drainOverWebSocket fills a sidecar, and then starts its NATS server.
func (s *site) drainOverWebSocket() map[costRow]float64 {
	const batches = 60
	g, next := s.sidecarWith(s.natsUpstream("wss", time.Second)), sensor(offlineInterval)
	for n := range batches {
		must(s.b, g.send(lineTopic(n), linesOf(next)))
	}
	before := s.linkBytes()
	s.startWebSocketNATS()
	await(s.b, "the backlog", func() bool { return g.arrived() >= batches*fillBatch })
	return map[costRow]float64{{cost: drainCost}: (s.linkBytes() - before) / (batches * fillBatch)}
}

// compressedLeafBacklog fills some blocks of a stream with s2, and drains it. NATS compresses a block when it begins the next.
func (s *site) compressedLeafBacklog() map[costRow]float64 {
	const blocks, blockBytes = 2, 8 << 20
	l, next := s.startLeaf("2m", jetstream.S2Compression), sensor(offlineInterval)
	sizeOf := func(block int) int64 {
		info, err := os.Stat(fmt.Sprintf("%s/jetstream/$G/streams/L/msgs/%d.blk", s.disk, block))
		if err != nil {
			return 0
		}
		return info.Size()
	}
	sent := 0
	await(s.b, "the blocks to fill", func() bool {
		for range fillBatch {
			must(s.b, l.edge.Conn().Publish(lineTopic(sent/fillBatch), []byte(next())))
			sent++
		}
		await(s.b, "the leaf node to store a batch", func() bool { return l.stored() == sent })
		return sizeOf(blocks+1) > 0
	})
	var space int64
	for block := 1; block <= blocks; block++ {
		await(s.b, "a block to be compressed", func() bool { return sizeOf(block) < blockBytes/2 })
		space += sizeOf(block)
	}
	before := s.linkBytes()
	arrived := s.forwardLeaf(l)
	await(s.b, "the backlog", func() bool { return arrived() >= sent })
	return map[costRow]float64{{cost: spaceCost}: float64(space) / float64(sent), {cost: drainCost}: (s.linkBytes() - before) / float64(sent)}
}
