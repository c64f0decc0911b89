package upstream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// emptyResponseBytes is the frame of a response without fields.
	emptyResponseBytes = 29
	// maxReportDoublings bounds the back-off after rejections to 32 minutes.
	maxReportDoublings = 5
)

// errNoReceiver means that the cluster has responded, and does not accept the report.
var errNoReceiver = errors.New("no broker accepts edge reports")

// reportState is where a sender's edge reports go. The one caller of SendReport owns it.
//
// Reports use the client's connection, as heartbeats do. On the one for messages they would wait behind a
// full window, count as progress for its meter, and hide a broker's restart from the auditor by reconnecting.
type reportState struct {
	addr, topic string // addr is empty until a lookup succeeds, and after a failure
	preferred   string // the first of the topics at the last call
	rejections  int    // consecutive; each one moves on to the next topic
	retryAt     time.Time
}

var _ fleet.Sender = (*RocketMQ)(nil)

// SendReport tells a Sluice broker how this edge is doing, and returns the bytes that took. A sidecar calls it
// about once a minute, never concurrently. The bytes are not part of Stats.
func (s *RocketMQ) SendReport(ctx context.Context, figures fleet.Figures, link fleet.Link, topics []string) (bytes int) {
	r := &s.reports
	if r.preferred != topics[0] {
		r.preferred, r.rejections, r.retryAt = topics[0], 0, time.Time{}
	}
	if time.Now().Before(r.retryAt) {
		return 0
	}
	var err error
	if fence := s.ledger.o.Fence; fence != nil {
		err = fence.AfterClaim() // a deposed master must not overwrite its successor's report
	}
	if err == nil && r.addr == "" {
		r.topic = topics[r.rejections%len(topics)]
		r.addr, err = s.findReceiver(ctx, r.topic)
	}
	if err == nil {
		bytes, err = s.report(ctx, fleet.Report{Edge: s.ledger.o.Edge, Figures: figures}, link)
	}
	if errors.Is(err, errNoReceiver) {
		r.retryAt = time.Now().Add(fleet.MinInterval << min(r.rejections, maxReportDoublings))
		r.rejections++
	}
	if err != nil {
		r.addr = ""
		s.logger.Debug("cannot send the edge report", "err", err)
	}
	return bytes
}

// findReceiver returns the first Sluice master in the route of a topic. It keeps no route, because a kept one
// would cause refreshes and heartbeats.
func (s *RocketMQ) findReceiver(ctx context.Context, topic string) (addr string, err error) {
	route, err := s.client.QueryRoute(ctx, topic)
	if errors.Is(err, client.ErrTopicNotFound) {
		route, err = s.client.QueryRoute(ctx, client.DefaultTopic)
	}
	if err != nil && !errors.Is(err, client.ErrUnavailable) {
		err = fmt.Errorf("%w: %w", errNoReceiver, err)
	}
	if err != nil {
		return "", err
	}
	masters := map[string]string{}
	for _, b := range route.BrokerDatas {
		if addr, ok := b.BrokerAddrs[0]; ok && !s.conn(addr).apache.Load() {
			masters[b.BrokerName] = addr
		}
	}
	err = errNoReceiver
	for _, name := range slices.Sorted(maps.Keys(masters)) {
		// Every broker knows this request, and even a rejection names its language.
		resp, failure := s.client.Call(ctx, masters[name], protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic}, nil))
		if failure != nil {
			err = failure
		} else if resp.Language != protocol.LanguageJava {
			return masters[name], nil
		}
	}
	return "", err
}

// report sends one report, and returns the bytes of its frames.
func (s *RocketMQ) report(ctx context.Context, report fleet.Report, link fleet.Link) (bytes int, err error) {
	report.Interval = 24 * time.Hour // no interval has a longer encoding
	_, longest := s.reportRequest(&report)
	report.Interval = link.Interval(longest + emptyResponseBytes)
	req, bytes := s.reportRequest(&report)
	resp, err := s.client.Call(ctx, s.reports.addr, req)
	switch {
	case errors.Is(err, remoting.ErrNotSent):
		return 0, err
	case err != nil:
		return bytes, err
	}
	if err = resp.Err(); err != nil && resp.ResponseCode() != protocol.ServiceNotAvailable { // a slave sends that after a fail-over
		err = fmt.Errorf("%w: %w", errNoReceiver, err)
	}
	return bytes + len(resp.AppendTo(nil)), err
}

// reportRequest returns the request for a report, and the bytes of its signed frame.
func (s *RocketMQ) reportRequest(report *fleet.Report) (req *protocol.Command, bytes int) {
	req = protocol.NewRequest(protocol.ReportEdge, nil, report.Append(nil))
	req.Coding = protocol.Binary
	req.AddField(fleet.FieldTopic, s.reports.topic)
	signed := *req
	s.o.Signer.Sign(&signed)
	return req, len(signed.AppendTo(nil))
}
