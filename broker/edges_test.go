package broker

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
)

func (p *peer) edges() []fleet.Edge {
	p.t.Helper()
	var page fleet.Page
	if err := json.Unmarshal(p.must(protocol.ListEdges, nil, nil).Body, &page); err != nil {
		p.t.Fatal(err)
	}
	return page.Edges
}

func requestWith(code protocol.RequestCode, field, value string, body []byte) *protocol.Command {
	req := protocol.NewRequest(code, nil, body)
	req.AddField(field, value)
	return req
}

func TestForgettingAnEdgeKeepsItsCursor(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		h := e.openLanding("t")
		e.must(protocol.LandMessages, h, landEntry(0, "", "a"))
		time.Sleep(time.Minute)
		h.After = 1
		e.must(protocol.LandMessages, h, landEntry(1, "", "b"))
		if got := e.edges(); len(got) != 1 || got[0].ID != "site-7" || got[0].State != fleet.Unreported || got[0].Figures != nil || got[0].Silent > time.Second {
			t.Fatalf("an edge without reports is listed as %+v", got)
		}
		e.want(e.ask(requestWith(protocol.ForgetEdge, fleet.FieldEdge, "site-7", nil)), protocol.Success)
		e = start(t, e.crashCopy(t), nil)
		if got := e.edges(); len(got) != 0 {
			t.Errorf("still listed: %+v", got)
		}
		if next := e.openLanding("t").After; next != 2 || len(e.edges()) != 1 {
			t.Errorf("cursor at %d; listed: %+v", next, e.edges())
		}
	})
}

func TestAReportCannotReplaceAnotherUsers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		reportAs := func(user string) *protocol.Command {
			req := requestWith(protocol.ReportEdge, fleet.FieldTopic, "t", (&fleet.Report{Edge: "site-7"}).Append(nil))
			req.AddField(signature.AccessKey, user)
			return e.ask(req)
		}
		e.want(reportAs("seven"), protocol.Success)
		e.want(reportAs("eight"), protocol.SystemError)
		e.want(e.ask(requestWith(protocol.ForgetEdge, fleet.FieldEdge, "site-7", nil)), protocol.Success)
		e.want(reportAs("eight"), protocol.Success)
	})
}

// report sends a report of the edge site-7.
func (p *peer) report(version string) *protocol.Command {
	report := fleet.Report{Edge: "site-7", Figures: fleet.Figures{Version: version}}
	return p.ask(requestWith(protocol.ReportEdge, fleet.FieldTopic, "t", report.Append(nil)))
}

func TestAnEdgeThatIsTooOldIsRefusedUntilItsUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		h := e.openLanding("t")
		rejection := e.report("0.0.2056")
		e.want(rejection, protocol.SystemError)
		if rejection.Remark != fleet.ErrTooOld.Error() {
			t.Errorf("the report gets %q, want %q", rejection.Remark, fleet.ErrTooOld)
		}
		e.want(e.ask(protocol.NewRequest(protocol.LandMessages, h, landEntry(0, "", "a"))), protocol.VersionNotSupported)
		e.want(e.ask(protocol.NewRequest(protocol.OpenLanding, &h.OpenLandingRequest, nil)), protocol.VersionNotSupported)
		if problems := fleet.Triage(e.edges())[0].Problems; len(problems) != 1 || problems[0].Code != "edge-too-old" {
			t.Errorf("the edge is listed with %+v, want edge-too-old", problems)
		}

		e.want(e.report("0.0.2211"), protocol.Success)
		if next := e.openLanding("t").After; next != 0 {
			t.Errorf("the cursor is at %d, want 0", next)
		}
		if problems := fleet.Triage(e.edges())[0].Problems; len(problems) > 0 {
			t.Errorf("the upgraded edge is listed with %+v, want no problem", problems)
		}
	})
}

func TestInvalidEdgeReportsAreRejected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		valid := (&fleet.Report{Edge: "site-7"}).Append(nil)
		for _, req := range []*protocol.Command{
			requestWith(protocol.ReportEdge, fleet.FieldTopic, "../t", valid),
			requestWith(protocol.ReportEdge, fleet.FieldTopic, "t", valid[:10]),
			requestWith(protocol.ReportEdge, fleet.FieldTopic, "t", (&fleet.Report{Edge: "\x1b[2J"}).Append(nil)),
			requestWith(protocol.AnnounceEdge, fleet.FieldEdge, "\x1b[2J", []byte("GAAAAAAAAAAA")),
			requestWith(protocol.AnnounceEdge, fleet.FieldEdge, "site-7", valid[:3]),
		} {
			e.want(e.ask(req), protocol.InvalidParameter)
		}
		if got := e.edges(); len(got) != 0 {
			t.Errorf("listed: %+v", got)
		}
	})
}

func TestAKeepAliveKeepsAListedEdgeInContactAndAddsNone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.openLanding("t")
		conn, err := e.client.Conn(t.Context(), e.addr)
		if err != nil {
			t.Fatal(err)
		}
		conn.AllowIdle(protocol.KeepAliveTimeout)
		for _, edge := range []string{"site-7", "stranger", "site-7"} {
			resp := e.ask(requestWith(protocol.Heartbeat, protocol.FieldKeepAlive, edge, nil))
			if _, ok := resp.Fields.Get(protocol.FieldKeepAlive); !ok {
				t.Fatalf("response %+v", resp)
			}
			time.Sleep(4 * time.Minute) // twice the usual idle timeout
		}
		if got := e.edges(); len(got) != 1 || got[0].State != fleet.Unreported {
			t.Errorf("listed: %+v", got)
		}
		e.broker.Edges().Touch("site-8", fleet.Peer{})
		if got, err := fleet.Caller(conn.Call).ListSome(t.Context(), []string{"absent", "site-8"}); len(got) != 1 || got[0].ID != "site-8" {
			t.Errorf("selected: %+v, %v", got, err)
		}
	})
}

func TestTheListShowsARefusedCloneAndARevocation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.openLanding("t")
		ask := func(code protocol.RequestCode, body any) *protocol.Command {
			text, err := json.Marshal(body)
			if err != nil {
				t.Fatal(err)
			}
			return e.ask(protocol.NewRequest(code, nil, text))
		}
		id := enroll.Identity{Edge: "site-7", Token: "token", Enrollment: "first", Generation: 1, Key: "original"}
		e.want(ask(protocol.EnrollEdge, enroll.Request{Identity: id, Uses: 1}), protocol.Success)
		if got := e.edges()[0]; got.Revoked || got.CloneAge != 0 {
			t.Errorf("listed as %+v", got)
		}
		clone := &enroll.Applicant{Key: "copy", Identity: id, Refusal: enroll.Refusal{Reason: enroll.Cloned}}
		e.want(ask(protocol.AdmitEdge, enroll.AdmissionRequest{Applicant: clone}), protocol.Success)
		e.want(ask(protocol.RevokeEdge, enroll.Revocation{Edge: id.Edge}), protocol.Success)
		if got := e.edges()[0]; !got.Revoked || got.CloneAge == 0 {
			t.Errorf("listed as %+v", got)
		}
	})
}
