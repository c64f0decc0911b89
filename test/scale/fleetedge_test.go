//go:build system

package scale

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

const (
	edgeQueues  = 2
	edgeTimeout = 10 * time.Second // a sidecar's default
	// Together these are about the 64 KiB window with which a sidecar begins.
	edgeBatchMessages = 50
	edgeBatches       = 4 // in flight

	readingTemplate = `{"site":"plant","line":"press","sensor":"temperature","unit":"celsius","quality":"good","firmware":"4.2.1","samples":"`
)

// A simulatedEdge is a sidecar's real sender and identity, with their tunnels, TLS, heartbeats, timeouts and
// compression. Its messages are computed instead of read from a spool.
type simulatedEdge struct {
	number  int
	token   *enroll.Token
	member  *enroll.Member
	sender  *rocketmq.Driver
	agent   simulatedAgent
	drained int // messages of each queue
	result  edgeResult

	reporting sync.Mutex
	figures   fleet.Figures
}

// An edgeResult is what an edge has seen in a step. Durations count from the step's beginning.
type edgeResult struct {
	FirstAck, LastAck      time.Duration
	Failures               int
	LastFailure            string
	TrialBegan, TrialEnded time.Time
}

func edgeID(number int) string { return fmt.Sprintf("plant-%05d", number) }

func newSimulatedEdge(number int, token *enroll.Token) (*simulatedEdge, error) {
	member, err := enroll.OpenMember(enroll.MemberOptions{Dir: "/identity", FS: memfs.New().Mount(func(memfs.Op) error { return nil }), Token: token, Edge: edgeID(number)})
	if err != nil {
		return nil, err
	}
	e := &simulatedEdge{number: number, token: token, member: member, figures: fleet.Figures{Version: "1.0.0", Forwarding: "online"}}
	network := link.New(link.Options{Network: e.site(), Tunnel: func(below sockets.Network) sockets.Network { return e.tunnels(below) }})
	e.sender, err = rocketmq.New(rocketmq.Options{NameServers: token.Addresses, Network: network, Timeout: edgeTimeout})
	if err != nil {
		return nil, err
	}
	e.sender.UseLedger(forward.NewLedger(forward.LedgerOptions{Edge: edgeID(number), Epoch: forward.NewEpoch(), Upstream: "core", Keeper: e}))
	e.sender.Features().UseAgent(&e.agent)
	return e, nil
}

func (e *simulatedEdge) tunnels(below sockets.Network) *gateway.Network {
	urls, _ := gateway.ParseURLs(gateway.EnrolledURLs(e.token.Addresses)) // the core has written them
	return gateway.NewEnrolledNetwork(below, urls, e.member, e.token)
}

// site returns a network that dials from the edge's own loopback address.
func (e *simulatedEdge) site() sockets.Network {
	return siteNetwork{from: net.Dialer{KeepAlive: -1, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(e.number>>8), byte(e.number))}}}
}

type siteNetwork struct {
	sockets.Network // nil, because an edge does not listen
	from            net.Dialer
}

func (n siteNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.from.DialContext(ctx, "tcp", address)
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

// Fingerprint, KeepNotes and KeepRanges implement forward.Keeper.
func (e *simulatedEdge) Fingerprint(s forward.Source, offset int64) (int64, error) {
	return cargo.Fingerprint(new(e.message(s.Queue, int(offset)))), nil
}
func (*simulatedEdge) KeepNotes([]forward.Note)   {}
func (*simulatedEdge) KeepRanges([]forward.Range) {}

// report sends a report unless the core has a current one, and returns whether it has sent one.
func (e *simulatedEdge) report(ctx context.Context) bool {
	e.reporting.Lock()
	defer e.reporting.Unlock()
	return e.sender.SendReport(ctx, e.figures, fleet.Link{}, []string{fleetTopic}) > 0
}

// drain forwards each queue up to an offset and then reports, with a sidecar's back-off after failures.
func (e *simulatedEdge) drain(ctx context.Context, end int, began time.Time) {
	failures := 0
	backOff := func() {
		time.Sleep(forward.Backoff{Min: time.Second, Max: 15 * time.Second}.Delay(failures))
		failures++
	}
	for queue := range edgeQueues {
		for next := e.drained; next < end; {
			accepted, err := e.forward(ctx, queue, next, end, began)
			if next += accepted; accepted > 0 {
				failures = 0
			}
			if err != nil && !errors.Is(err, forward.ErrRestart) {
				e.result.Failures, e.result.LastFailure = e.result.Failures+1, err.Error()
				backOff()
			}
		}
	}
	e.drained = end
	e.reporting.Lock()
	e.figures.Backlog++ // so that each call sends a report
	e.reporting.Unlock()
	for !e.report(ctx) {
		backOff()
	}
}

// forward pipelines the batches of a queue from an offset, up to the first failure.
func (e *simulatedEdge) forward(ctx context.Context, queue, from, end int, began time.Time) (accepted int, err error) {
	var inFlight []forward.Pending
	for len(inFlight) > 0 || err == nil && from < end {
		for ; err == nil && from < end && len(inFlight) < edgeBatches; from += edgeBatchMessages {
			b := forward.Batch{Source: forward.Source{Topic: fleetTopic, Queue: queue}, Compression: forward.Auto, Continues: len(inFlight) > 0}
			for offset := from; offset < min(from+edgeBatchMessages, end); offset++ {
				b.Messages = append(b.Messages, e.message(queue, offset))
			}
			inFlight = append(inFlight, e.sender.Start(ctx, b))
		}
		r := inFlight[0].Wait()
		if inFlight = inFlight[1:]; err == nil {
			accepted, err = accepted+r.Accepted, r.Err
		}
		if r.Accepted > 0 {
			e.result.LastAck = time.Since(began)
			e.result.FirstAck = cmp.Or(e.result.FirstAck, e.result.LastAck)
		}
	}
	return accepted, err
}
