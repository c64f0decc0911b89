package edge

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestLostAnswersAndCrashesMakeNoDoubles(t *testing.T) {
	fixture.Bubble(t, testLostAnswersAndCrashesMakeNoDoubles)
}

func testLostAnswersAndCrashesMakeNoDoubles(t *testing.T) {
	s, c := pair(t)
	s.put("a b c d e f")
	c.loseAnswer(protocol.LandMessages)
	_ = s.fail(0, 2)
	s.send(0, 4)
	s.restart()
	s.send(1, 2) // the lane's cursor was saved a while ago, and its batches are others now
	s.send(2, 6)
	c.has("a b c d e f")
	s.reports()
}

func TestTracksHaveCursorsOfTheirOwn(t *testing.T) {
	fixture.Bubble(t, testTracksHaveCursorsOfTheirOwn)
}

func testTracksHaveCursorsOfTheirOwn(t *testing.T) {
	s, c := pair(t)
	s.put("a b c d")
	live := s.batch(2, 4)
	live.Source.Track = 1
	s.sendBatch(live)
	s.restart()
	s.send(0, 2)
	s.sendBatch(live)
	c.has("c d a b")
}

func TestAStandInHasCursorsOfItsOwn(t *testing.T) { fixture.Bubble(t, testAStandInHasCursorsOfItsOwn) }

func testAStandInHasCursorsOfItsOwn(t *testing.T) {
	s, c := pair(t)
	s.put("a b c")
	s.send(0, 1)
	s.send(2, 3)
	other := s.batch(1, 2)
	other.Source.For = "other"
	s.sendBatch(other)
	s.restart()
	s.sendBatch(other)
	s.send(0, 1)
	c.has("a c b")
	s.reports()
	lane := Lane{Queue: s.spool.Queue(orders.Topic, 0), Settled: 2, Upstreams: []string{"other", "core"}, Topic: orders.Topic}
	if found := s.edge.Reconcile(t.Context(), lane, 1); found.Counts[Equal] != 1 {
		t.Errorf("found %+v", found)
	}
}

// padded makes each word large enough for a request of its own.
func padded(words string) string {
	return strings.ReplaceAll(words+" ", " ", strings.Repeat(".", 10<<10)+" ")
}

func TestPipelinedRequestsDoNotLandBehindOneThatFailed(t *testing.T) {
	fixture.Bubble(t, testPipelinedRequestsDoNotLandBehindOneThatFailed)
}

func testPipelinedRequestsDoNotLandBehindOneThatFailed(t *testing.T) {
	s, c := pair(t)
	s.put(padded("a b c d"))
	s.options.MaxBatchBytes = 16 << 10
	s.restart()
	var requests atomic.Int32
	var second *protocol.Command
	c.meddle(protocol.LandMessages, func(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		switch requests.Add(1) {
		case 2:
			second = req.Clone()
			return nil, nil
		case 4: // has come without an answer to the second
			_ = conn.Reply(second, protocol.NewResponse(protocol.ServiceNotAvailable, "", &protocol.LandMessagesResponse{RetryAfter: 7000}, nil))
		}
		return c.pass(req)
	})
	if n, err := forwardtest.Send(t.Context(), s.sender, s.batch(0, 4)); n != 1 || forward.RetryAfter(err) != 7*time.Second {
		t.Fatalf("accepted %d, hint %v: %v", n, forward.RetryAfter(err), err)
	}
	c.has("a")
	s.send(1, 4)
	c.has("a b c d")
}

func TestPoisonIsNamedAndTheRestGoesOn(t *testing.T) {
	fixture.Bubble(t, testPoisonIsNamedAndTheRestGoesOn)
}

func testPoisonIsNamedAndTheRestGoesOn(t *testing.T) {
	s, c := pair(t)
	s.put("a b " + strings.Repeat("x", 101<<10) + " c")
	n, err := forwardtest.Send(t.Context(), s.sender, s.batch(0, 4))
	if _, rejected := errors.AsType[*forward.RejectedError](err); n != 2 || !rejected {
		t.Fatalf("accepted %d: %v", n, err)
	}
	s.send(3, 4)
	c.has("a b c")
	s.reports()
}

func TestCompressedRequestsLandPlain(t *testing.T) {
	fixture.Bubble(t, testCompressedRequestsLandPlain)
}

func testCompressedRequestsLandPlain(t *testing.T) {
	s, c := pair(t)
	s.put(padded("a b"))
	for i, kind := range []forward.Compression{forward.LZ4, forward.Zstd} {
		b := s.batch(i, i+1)
		b.Compression = kind
		s.sendBatch(b)
	}
	c.has("a b")
	if n := s.sender.Stats().WireBytes; n < 200 || n > 2000 {
		t.Errorf("%d bytes on the wire", n)
	}
}

func TestNewMessagesAtOldOffsetsAreNeverTakenForDoubles(t *testing.T) {
	fixture.Slow(t)
	for name, again := range map[string]func(s *site) *site{
		"spool made anew": func(s *site) *site { return newSite(s.t, s.route.Load(), s.t.TempDir()) },
		"topic made anew": func(s *site) *site { must(s.t, s.spool.DeleteTopic(orders.Topic)); return s },
		"log lost, ledger kept": func(s *site) *site {
			s.crash()
			dir := s.t.TempDir()
			for _, name := range []string{"/edge.json", "/edge.json.journal"} {
				must(s.t, os.Rename(s.dir+name, dir+name))
			}
			return newSite(s.t, s.route.Load(), dir)
		},
	} {
		for _, words := range []string{"a", "a b c"} { // short of the cursor, and beyond it
			t.Run(name+"/"+words, func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) {
					s, c := pair(t)
					s.put("a b")
					s.send(0, 2)
					s = again(s)
					s.put(words)
					for i := range strings.Fields(words) {
						s.send(i, i+1)
					}
					s.restart()
					s.send(0, 1)
					c.has("a b " + words)
				})
			})
		}
	}
}

func TestACopiedSpoolGetsANewEpoch(t *testing.T) { fixture.Bubble(t, testACopiedSpoolGetsANewEpoch) }

func testACopiedSpoolGetsANewEpoch(t *testing.T) {
	s, c := pair(t)
	s.put("a")
	s.send(0, 1)
	s.crash()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(s.dir)))
	s.start()
	twin := newSite(t, c, dir)
	s.put("b c")
	twin.put("x y")
	for i := 1; i < 3; i++ {
		s.send(i, i+1)
		twin.send(i, i+1)
	}
	c.has("a b x c y")
	s.reports()
	twin.reports("new-epoch 1-2")
}

func TestWhatWasNeverSentIsNotPassedOver(t *testing.T) {
	fixture.Bubble(t, testWhatWasNeverSentIsNotPassedOver)
}

func testWhatWasNeverSentIsNotPassedOver(t *testing.T) {
	s, c := pair(t)
	s.put("a b c")
	s.send(2, 3)
	s.send(0, 2) // the backlog of another upstream
	c.has("c a b")
}

func TestAPassingReadErrorIsNoReasonForANewEpoch(t *testing.T) {
	fixture.Bubble(t, testAPassingReadErrorIsNoReasonForANewEpoch)
}

func testAPassingReadErrorIsNoReasonForANewEpoch(t *testing.T) {
	s, c := pair(t)
	s.put("a b c")
	s.send(0, 3)
	s.restart()
	b := s.batch(0, 1)
	s.disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Read || op.Kind == faultfs.Map {
			return &faultfs.Fault{Err: syscall.ENOMEM}
		}
		return nil
	})
	if n, err := forwardtest.Send(t.Context(), s.sender, b); n != 0 || !errors.Is(err, syscall.ENOMEM) {
		t.Errorf("accepted %d: %v", n, err)
	}
	s.disk.SetHook(nil)
	s.sendBatch(b)
	c.has("a b c")
	s.reports()
}

func TestAFullDiskDoesNotStopForwarding(t *testing.T) {
	fixture.Bubble(t, testAFullDiskDoesNotStopForwarding)
}

func testAFullDiskDoesNotStopForwarding(t *testing.T) {
	s, c := pair(t)
	s.put("a b")
	s.disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if strings.Contains(op.Name, "edge.json") {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	s.send(0, 1)
	s.disk.SetHook(nil)
	s.edge.Close()
	s.restart()
	s.send(0, 2)
	c.has("a b")
}

func TestAnUpstreamWithAnEmptyDiskIsReportedAndServed(t *testing.T) {
	fixture.Bubble(t, testAnUpstreamWithAnEmptyDiskIsReportedAndServed)
}

func testAnUpstreamWithAnEmptyDiskIsReportedAndServed(t *testing.T) {
	s, c := pair(t)
	s.put("a b c")
	s.send(0, 2)
	c.stop()
	c.start(spool.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20})
	s.send(2, 3)
	c.has("c")
	s.restart()
	s.reports("upstream-lost 0-2")
}

func TestANewRouteAsksTheOldBrokerFirst(t *testing.T) {
	fixture.Bubble(t, testANewRouteAsksTheOldBrokerFirst)
}

func testANewRouteAsksTheOldBrokerFirst(t *testing.T) {
	s, a := pair(t)
	b := newCore(t, a.network, "b")
	s.put("a b c d e")
	a.loseAnswer(protocol.LandMessages)
	_ = s.fail(0, 2)
	s.route.Store(b)
	s.restart()
	s.send(0, 3)
	s.route.Store(a)
	s.restart()
	s.send(0, 5)
	a.has("a b d e")
	b.has("c")
	s.reports()
}

func TestAnOldBrokerThatStaysAwayLeavesAnUncertainRange(t *testing.T) {
	fixture.Bubble(t, testAnOldBrokerThatStaysAwayLeavesAnUncertainRange)
}

func testAnOldBrokerThatStaysAwayLeavesAnUncertainRange(t *testing.T) {
	s, a := pair(t)
	b := newCore(t, a.network, "b")
	s.put("a b c")
	s.send(0, 1)
	s.route.Store(b) // which the failure makes known
	a.loseAnswer(protocol.LandMessages)
	a.refuse(protocol.OpenLanding, protocol.ServiceNotAvailable)
	_ = s.fail(1, 2)
	_ = s.fail(1, 3)
	b.has("")
	s.edge.Close()
	s.options.RerouteAfter = -1
	s.restart()
	s.send(1, 3)
	b.has("b c")
	s.reports("rerouted 1-2")
}

func TestOnlyNotSupportedLeadsToPlainSends(t *testing.T) {
	fixture.Bubble(t, testOnlyNotSupportedLeadsToPlainSends)
}

func testOnlyNotSupportedLeadsToPlainSends(t *testing.T) {
	s, c := pair(t)
	s.put("a")
	for _, code := range []protocol.ResponseCode{protocol.SystemError, protocol.SystemBusy, protocol.NoPermission, protocol.GoAway} {
		c.refuse(protocol.OpenLanding, code)
		if err := s.fail(0, 1); forward.RetryAfter(err) > 0 != (code == protocol.SystemBusy) {
			t.Errorf("hint %v with %v", forward.RetryAfter(err), err)
		}
	}
	c.has("")
	c.refuse(protocol.OpenLanding, protocol.RequestCodeNotSupported)
	s.send(0, 1)
	c.has("a")
}

func TestPlainSendsReportWhatIsUncertainAlsoAfterACrash(t *testing.T) {
	fixture.Bubble(t, testPlainSendsReportWhatIsUncertainAlsoAfterACrash)
}

func testPlainSendsReportWhatIsUncertainAlsoAfterACrash(t *testing.T) {
	s, c := pair(t)
	c.refuse(protocol.OpenLanding, protocol.RequestCodeNotSupported)
	s.put("a b c d e")
	c.loseAnswer(protocol.SendBatchMessage)
	_ = s.fail(0, 2)
	s.send(0, 3)
	s.edge.Close()
	s.restart() // a clean stop leaves no doubt
	s.send(3, 5)
	s.restart()
	s.put("f")
	s.send(4, 6)
	c.has("a b a b c d e e f")
	s.reports("unanswered 0-2", "restart 4-5")
}

func TestASilentConnectionIsDropped(t *testing.T) { fixture.Bubble(t, testASilentConnectionIsDropped) }

func testASilentConnectionIsDropped(t *testing.T) {
	s, c := pair(t)
	s.put("a")
	s.options.Timeout = 200 * time.Millisecond
	s.restart()
	silent := make(chan *remoting.Conn, 2)
	c.meddle(protocol.LandMessages, func(_ context.Context, conn *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
		silent <- conn
		return nil, nil
	})
	for range 2 {
		began := time.Now()
		if err := s.fail(0, 1); !errors.Is(err, forward.ErrUnanswered) || time.Since(began) != s.options.Timeout {
			t.Fatalf("after %s: %v; want a timeout after %s", time.Since(began), err, s.options.Timeout)
		}
	}
	if first, second := <-silent, <-silent; first == second {
		t.Error("the connection was used again")
	}
}

func TestAnOldApacheBrokerThatIgnoresUnknownCodesGetsPlainSends(t *testing.T) {
	fixture.Bubble(t, testAnOldApacheBrokerThatIgnoresUnknownCodesGetsPlainSends)
}

func testAnOldApacheBrokerThatIgnoresUnknownCodesGetsPlainSends(t *testing.T) {
	s, c := pair(t)
	s.put("a")
	s.options.Timeout = 300 * time.Millisecond
	s.restart()
	c.meddle(protocol.OpenLanding, func(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) { return nil, nil })
	_ = s.fail(0, 1)
	_ = s.fail(0, 1) // silence alone proves nothing
	c.meddle(protocol.GetMaxOffset, func(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		return nil, conn.Write((&protocol.Command{Opaque: req.Opaque, Flag: protocol.FlagResponse, Language: protocol.LanguageJava}).AppendTo)
	})
	s.send(0, 1)
	c.has("a")
}

func TestAnApacheBrokerThatForbidsUnknownCodesGetsPlainSends(t *testing.T) {
	fixture.Bubble(t, testAnApacheBrokerThatForbidsUnknownCodesGetsPlainSends)
}

func testAnApacheBrokerThatForbidsUnknownCodesGetsPlainSends(t *testing.T) {
	s, c := pair(t)
	s.put("a")
	c.meddle(protocol.OpenLanding, func(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		refusal := protocol.Command{Code: int32(protocol.NoPermission), Opaque: req.Opaque, Flag: protocol.FlagResponse, Language: protocol.LanguageJava}
		return nil, conn.Write(refusal.AppendTo)
	})
	s.send(0, 1)
	c.has("a")
}

func TestResolveForgetsTheRoute(t *testing.T) { fixture.Bubble(t, testResolveForgetsTheRoute) }

func testResolveForgetsTheRoute(t *testing.T) {
	s, a := pair(t)
	b := newCore(t, a.network, "b")
	s.put("a b")
	s.send(0, 1)
	s.route.Store(b)
	s.sender.Reset(forward.Resolve)
	s.send(1, 2)
	b.has("b")
}

func TestFingerprintsAreSentAgainToABrokerThatWasDowngraded(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, c := pair(t)
		s.put("a b c")
		var old atomic.Bool
		var derived atomic.Int32
		c.meddle(protocol.OpenLanding, func(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			resp, err := c.pass(req)
			if err == nil && old.Load() {
				resp.Fields = slices.DeleteFunc(resp.Fields, func(f protocol.Field) bool { return string(f.Key) == protocol.FieldDerives })
			}
			return resp, err
		})
		c.meddle(protocol.LandMessages, func(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			const sysFlagAt = 28
			if req.Body[sysFlagAt] != 0 {
				derived.Add(1)
				if old.Load() {
					return protocol.NewResponse(protocol.InvalidParameter, "malformed", &protocol.LandMessagesResponse{}, nil), nil
				}
			}
			return c.pass(req)
		})
		s.send(0, 1)
		old.Store(true)
		s.send(1, 2)
		s.send(2, 3)
		c.has("a b c")
		s.reports()
		if derived.Load() != 2 {
			t.Errorf("%d requests had no fingerprint, want the first two", derived.Load())
		}
	})
}
