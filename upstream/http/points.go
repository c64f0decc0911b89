package http

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file gives a time to the points for InfluxDB that have none. The server would use that of their arrival, and so keep
// only one point of each series from a backlog.

var errTimeAsked = fmt.Errorf("%w, now that the server has been asked for the time", forward.ErrRestart)

// A serverClock is the date of a server's last response. It is zero if the server has told none.
type serverClock struct{ date, received time.Time }

// isBefore reports whether a time lies in the server's future, and so comes from a wrong clock.
func (c *serverClock) isBefore(t time.Time) bool {
	return !c.date.IsZero() && t.Sub(c.date) > time.Since(c.received)+clock.Tolerance
}

// acceptedAt returns when the first sidecar accepted a message, in Unix milliseconds. If this is that sidecar, InfluxDB's clock
// overrules its own. Another sidecar's does not, since either may be wrong.
func (p *publisher) acceptedAt(m *message.Message) int64 {
	if told := property(m, httpprops.RelayTime); told != "" {
		millis, _ := strconv.ParseInt(told, 10, 64) // anything else is no date
		return millis
	}
	if p.t.Dates == nil || p.d.url.Input {
		return m.CorrectedBornTime()
	}
	return p.t.Dates.BornAtUpstream(m)
}

// keepAcceptedAt adds that time to the exported form of a relayed write, for another sidecar's input.
func (p *publisher) keepAcceptedAt(exported *message.Message) {
	r := httpapi.Relayed(exported.Properties)
	if r != nil && httpapi.Precision(r.URL) > 0 && property(exported, httpprops.RelayTime) == "" {
		exported.Properties = message.AppendProperty(exported.Properties, httpprops.RelayTime, strconv.FormatInt(p.acceptedAt(exported), 10))
	}
}

// datePoints returns the body of a message as it goes to a URL. It fails with forward.ErrRestart once, after it has asked
// the server for the time, because that may correct the times of the batch.
func (r *request) datePoints(m *message.Message, u *url.URL, encoding string, body []byte) ([]byte, error) {
	precision := httpapi.Precision(u)
	if precision == 0 {
		return body, nil
	}
	// The offset stands for the microseconds, which keeps the requests of one millisecond apart.
	at := time.UnixMilli(r.acceptedAt(m)).Add(time.Duration(m.QueueOffset%1000) * time.Microsecond)
	dated := httpapi.DatePoints(strings.ToLower(encoding), body, at, precision)
	switch server := r.d.client.clock.Load(); {
	case dated == nil:
		return body, nil
	case server == nil:
		return nil, r.askTime(u)
	case !clock.IsSet(at), server.isBefore(at):
		return body, nil
	}
	r.dated = true
	return dated, nil
}

// askTime returns errTimeAsked, unless the server cannot be reached.
func (r *request) askTime(u *url.URL) error {
	err := r.reachServer()
	if err != nil {
		return err
	}
	r.d.client.serverResponds(r.ctx, u.Host)
	r.d.client.clock.CompareAndSwap(nil, new(serverClock)) // it is not asked again
	return errTimeAsked
}
