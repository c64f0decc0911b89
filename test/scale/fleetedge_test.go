//go:build system

package scale

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream"
)

const (
	edgeQueues  = 2
	edgeTimeout = 10 * time.Second // a sidecar's default
	// Together these are about the 64 KiB window with which a sidecar begins.
	edgeBatchMessages = 50
	edgeBatches       = 4 // in flight

	readingTemplate = `{"site":"plant","line":"press","sensor":"temperature","unit":"celsius","quality":"good","firmware":"4.2.1","samples":"`
)

// A simulatedEdge is a sidecar's real sender, with its connections, heartbeats, timeouts and compression. Its
// messages are computed instead of read from a spool.
type simulatedEdge struct {
	number, backlog int // messages in each queue
	sender          *upstream.RocketMQ

	firstAck, lastAck, longestGap time.Duration
	failures                      int
	lastFailure                   error
}

func edgeID(number int) string { return fmt.Sprintf("plant-%05d", number) }

// newSimulatedEdge returns an edge that dials on a network. nil is the operating system's.
func newSimulatedEdge(t *testing.T, number int, network sockets.Network, namesrv string, backlog int) *simulatedEdge {
	sender, err := upstream.NewRocketMQ(upstream.RocketMQOptions{NameServers: []string{namesrv}, Network: network, Timeout: edgeTimeout})
	if err != nil {
		t.Fatal(err)
	}
	e := &simulatedEdge{number: number, backlog: backlog, sender: sender}
	sender.UseLedger(upstream.NewLedger(upstream.LedgerOptions{Edge: edgeID(number), Epoch: upstream.NewEpoch(), Upstream: "core", Keeper: e}))
	return e
}

// message returns a message of 200 bytes, a third of them random. Its body begins with its source and offset.
func (e *simulatedEdge) message(queue, offset int) message.Message {
	source := e.number*edgeQueues + queue
	body := binary.BigEndian.AppendUint64(make([]byte, 0, 200), uint64(source)<<32|uint64(offset))
	key := hex.EncodeToString(body) + "0000000000000000"
	var random rand.PCG
	random.Seed(uint64(source), uint64(offset))
	for body = append(body, readingTemplate...); len(body) < cap(body); {
		body = append(body, '0'+byte(random.Uint64()%10))
	}
	return message.Message{
		Topic: fleetTopic, QueueID: int32(queue), QueueOffset: int64(offset), BornTimestamp: 1e12, Body: body, BodyCRC: crc32.ChecksumIEEE(body),
		Properties: message.AppendProperty(nil, message.PropertyUniqueKey, key),
	}
}

func sourceOf(body []byte) (source, offset int) {
	return int(binary.BigEndian.Uint32(body)), int(binary.BigEndian.Uint32(body[4:]))
}

// Fingerprint, KeepNote and KeepRanges implement upstream.Keeper.
func (e *simulatedEdge) Fingerprint(s upstream.Source, offset int64) (int64, error) {
	return cargo.Fingerprint(new(e.message(s.Queue, int(offset)))), nil
}
func (*simulatedEdge) KeepNote(upstream.Note)      {}
func (*simulatedEdge) KeepRanges([]upstream.Range) {}

// report sends one edge report, which opens the sender's second connection to the broker.
func (e *simulatedEdge) report(ctx context.Context) {
	figures := fleet.Figures{Version: "1.0.0", Forwarding: "online", Backlog: int64(e.backlog * edgeQueues)}
	for e.sender.SendReport(ctx, figures, fleet.Link{}, []string{fleetTopic}) == 0 && ctx.Err() == nil {
		time.Sleep(time.Second)
	}
}

// drain forwards the backlog, with a sidecar's back-off after failures.
func (e *simulatedEdge) drain(ctx context.Context, began time.Time) {
	for queue := range edgeQueues {
		for next, failures := 0, 0; next < e.backlog && ctx.Err() == nil; {
			accepted, err := e.forward(ctx, queue, next, began)
			if next += accepted; accepted > 0 {
				failures = 0
			}
			if err != nil && !errors.Is(err, upstream.ErrRestart) {
				time.Sleep(upstream.Backoff{Min: time.Second, Max: 15 * time.Second}.Delay(failures))
				failures, e.failures, e.lastFailure = failures+1, e.failures+1, err
			}
		}
	}
}

// forward pipelines the batches of a queue from an offset, up to the first failure.
func (e *simulatedEdge) forward(ctx context.Context, queue, from int, began time.Time) (accepted int, err error) {
	var inFlight []upstream.Pending
	for len(inFlight) > 0 || err == nil && from < e.backlog {
		for ; err == nil && from < e.backlog && len(inFlight) < edgeBatches; from += edgeBatchMessages {
			b := upstream.Batch{Source: upstream.Source{Topic: fleetTopic, Queue: queue}, Compression: upstream.Auto, Continues: len(inFlight) > 0}
			for offset := from; offset < min(from+edgeBatchMessages, e.backlog); offset++ {
				b.Messages = append(b.Messages, e.message(queue, offset))
			}
			inFlight = append(inFlight, e.sender.Start(ctx, b))
		}
		r := inFlight[0].Wait()
		if inFlight = inFlight[1:]; err == nil {
			accepted, err = accepted+r.Accepted, r.Err
		}
		if r.Accepted > 0 {
			e.acknowledged(time.Since(began))
		}
	}
	return accepted, err
}

func (e *simulatedEdge) acknowledged(now time.Duration) {
	if e.firstAck == 0 {
		e.firstAck, e.lastAck = now, now
	}
	e.longestGap, e.lastAck = max(e.longestGap, now-e.lastAck), now
}
