package rocketmq

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	// responseBytes is the frame of a response without fields.
	responseBytes = 34
	// maxReportPause bounds the back-off after rejections.
	maxReportPause = 32 * time.Minute
	// noReceiverPause is the time until a cluster that takes no reports is asked again, if its session lasts.
	noReceiverPause = 6 * time.Hour
)

// errNoReceiver means that the cluster has responded, and none of its brokers knows edge reports.
var errNoReceiver = errors.New("no broker accepts edge reports")

// A reportRejection is the response of a broker that knows edge reports, and does not accept this one.
type reportRejection struct{ error }

func (r reportRejection) Unwrap() error { return r.error }

// reportState is where a sender's edge reports go. The one caller of SendReport and Verify owns it.
//
// Reports use the client's connection, where they replace keep-alives. On the one for messages they would wait
// behind a full window, and count as progress for its meter.
type reportState struct {
	addr, topic string // addr is empty until a lookup succeeds, and after a failure
	preferred   string // the first of the topics at the last call
	rejections  int    // consecutive
	retryAt     time.Time
	rejection   error // of the last report, by a broker that knows the request

	verified bool     // Verify has succeeded, and no report has failed since
	witness  *session // with which it has; nil if the name server lists no broker

	delivered   fleet.Figures // of the last report, as they were passed to SendReport
	deliveredIn *session      // nil unless that report was accepted
}

var _ fleet.Sender = (*Driver)(nil)

// SendReport tells a Sluice broker how this edge is doing, and returns the bytes that took. A sidecar calls it
// about once a minute, never concurrently; see fleet.Sender. The bytes are not part of Stats.
func (s *Driver) SendReport(ctx context.Context, figures fleet.Figures, link fleet.Link, topics []string) (bytes int) {
	if s.agent != nil {
		figures.Remote, figures.Config = s.agent.State()
	}
	r := &s.reports
	if r.expire(); r.preferred != topics[0] {
		r.preferred, r.rejections, r.retryAt = topics[0], 0, time.Time{}
	}
	if time.Now().Before(r.retryAt) || r.isCurrent(figures, link.Interval(fleet.UsualBytes)) {
		return 0
	}
	r.delivered, r.deliveredIn = figures, nil
	err := s.Ledger().AfterClaim() // a deposed master must not overwrite its successor's report
	if err == nil && r.addr == "" {
		r.topic = topics[0]
		r.addr, err = s.findReceiver(ctx, r.topic)
		if err == nil {
			s.greet(r.addr)
		}
	}
	if err == nil {
		bytes, err = s.reportAsAny(ctx, fleet.Report{Edge: s.Ledger().Edge(), Figures: figures}, link, topics)
	}
	r.record(err)
	if err != nil {
		s.logger.Debug("cannot send the edge report", "err", err)
	}
	return bytes
}

// expire forgets what was learned before the end of a session, because the broker may have been replaced.
func (r *reportState) expire() {
	if r.witness != nil && r.witness.conn.Closed() {
		r.witness, r.verified, r.addr, r.retryAt = nil, false, "", time.Time{}
	}
	if r.deliveredIn != nil && r.deliveredIn.conn.Closed() {
		r.deliveredIn, r.addr = nil, ""
	}
}

// isCurrent reports whether the broker has these figures, and needs no report before the next call.
func (r *reportState) isCurrent(figures fleet.Figures, nextCall time.Duration) bool {
	s := r.deliveredIn
	return s != nil && figures == r.delivered && figures.Backlog == 0 &&
		time.Since(*s.reportedAt.Load())+nextCall <= fleet.IdleInterval
}

// ReportRejection returns why the upstream rejected the last report that it responded to, or nil.
func (s *Driver) ReportRejection() error { return s.reports.rejection }

// record notes the outcome of a report.
func (r *reportState) record(err error) {
	if err == nil {
		r.rejections, r.rejection = 0, nil
		return
	}
	switch _, rejected := errors.AsType[reportRejection](err); {
	case rejected:
		r.rejection = err
	case errors.Is(err, errHidden):
		r.rejection = nil
	case errors.Is(err, errNoReceiver):
		r.addr, r.rejection, r.retryAt = "", nil, time.Now().Add(noReceiverPause)
		return
	default:
		r.addr, r.verified = "", false
		return
	}
	r.retryAt = time.Now().Add(wake.Backoff{Min: fleet.MinInterval, Max: maxReportPause}.Base(r.rejections))
	r.rejections++
}

// findReceiver returns the first Sluice master, preferably in the route of a topic.
func (s *Driver) findReceiver(ctx context.Context, topic string) (addr string, err error) {
	masters, err := s.findMasters(ctx, topic)
	if err != nil {
		return "", err
	}
	if err = errNoReceiver; len(masters) == 0 {
		err = errHidden
	}
	for i, addr := range masters {
		if s.conn(addr).apache.Load() {
			continue
		}
		// Every broker knows this request, and even a rejection names its language.
		resp, failure := s.client.Call(ctx, addr, protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic}, nil))
		if failure != nil {
			err = failure
		} else if resp.Language != protocol.LanguageJava {
			s.claimID(ctx, masters[i+1:], topic)
			return addr, nil
		}
	}
	return "", err
}

// claimID has the masters that get no reports give the edge's id to its user too, before another user takes it there.
func (s *Driver) claimID(ctx context.Context, masters []string, topic string) {
	for _, addr := range masters {
		req := protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic}, nil)
		req.AddField(fleet.FieldEdge, s.Ledger().Edge())
		signed := *req
		s.o.Signer.Sign(&signed)
		if _, hasUser := signed.Fields.Get(signature.AccessKey); hasUser {
			_, _ = s.client.Call(ctx, addr, req) // the first batch for that master claims the id too
		}
	}
}

// reportAsAny sends a report with the topic of the last one, and with each other topic while it lacks permission.
func (s *Driver) reportAsAny(ctx context.Context, report fleet.Report, link fleet.Link, topics []string) (bytes int, err error) {
	last := s.reports.topic
	bytes, err = s.report(ctx, report, link)
	for _, topic := range topics {
		if topic != last && forward.Forbidden(err) {
			var more int
			s.reports.topic = topic
			more, err = s.report(ctx, report, link)
			bytes += more
		}
	}
	return bytes, err
}

// report sends one report, and returns the bytes of its frames.
func (s *Driver) report(ctx context.Context, report fleet.Report, link fleet.Link) (bytes int, err error) {
	report.Interval = 24 * time.Hour // no interval has a longer encoding
	_, longest := s.reportRequest(&report)
	report.Interval = link.Interval(longest + responseBytes)
	if report.Backlog == 0 { // else the next call sends a report too
		report.Interval = max(report.Interval, fleet.IdleInterval)
	}
	broker := s.conn(s.reports.addr)
	if err := broker.keep(ctx); err != nil {
		return 0, err
	}
	session := broker.kept.Load()
	req, bytes := s.reportRequest(&report)
	began := time.Now()
	resp, err := s.client.Call(ctx, s.reports.addr, req)
	switch {
	case errors.Is(err, remoting.ErrNotSent):
		return 0, err
	case err != nil:
		return bytes, err
	}
	err = resp.Err()
	// Wrong credentials and a busy broker are failures of the upstream. A slave is busy after a fail-over.
	switch code := resp.ResponseCode(); {
	case code == protocol.Success:
		session.reportedAt.Store(new(time.Now()))
		session.roundTrip.Store(int64(time.Since(began)))
		s.reports.deliveredIn = session
		s.noteRate(resp)
		s.link.NoteTime(fleet.ToldTime(resp.Body), time.Since(began))
	case code == protocol.RequestCodeNotSupported:
		err = errNoReceiver
	case forward.Forbidden(err), code == protocol.SystemError, code == protocol.InvalidParameter:
		err = reportRejection{err}
	}
	return bytes + len(resp.AppendTo(nil)), err
}

// reportRequest returns the request for a report, and the bytes of its signed frame.
func (s *Driver) reportRequest(report *fleet.Report) (req *protocol.Command, bytes int) {
	req = protocol.NewRequest(protocol.ReportEdge, nil, report.Append(nil))
	req.Coding = protocol.Binary
	req.AddField(fleet.FieldTopic, s.reports.topic)
	signed := *req
	s.o.Signer.Sign(&signed)
	return req, len(signed.AppendTo(nil))
}
