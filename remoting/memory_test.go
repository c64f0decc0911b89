package remoting

import (
	"bytes"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

const mib = 1 << 20

// A storeStream stages as many bytes as the number at the start of a request's body, and responds
// in Flush once stored is closed. Requests of codeOther get a response of that many bytes at once.
type storeStream struct {
	stored chan struct{}
	owed   []protocol.Command
}

func declared(req *protocol.Command) int {
	number, _, _ := bytes.Cut(req.Body, []byte(" "))
	size, _ := strconv.Atoi(string(number))
	return size
}

func (s *storeStream) StagingSize(req *protocol.Command, _ int) int {
	if req.RequestCode() == codeOther {
		return 0
	}
	return declared(req)
}

var zeros [4 * mib]byte

func (s *storeStream) Request(req *protocol.Command, w *Writer) {
	if req.RequestCode() == codeOther {
		w.Reserve(declared(req) + 200)
		w.Buf = AppendResponse(w.Buf, req, &protocol.Command{Body: zeros[:declared(req)]})
		return
	}
	s.owed = append(s.owed, protocol.Command{Opaque: req.Opaque})
}

func (s *storeStream) Flush(w *Writer) {
	for i := range s.owed {
		<-s.stored
		w.Buf = AppendResponse(w.Buf, &s.owed[i], &protocol.Command{})
	}
	s.owed = nil
}

// budgetServer starts a server whose store is stalled until unstall is called. The test fails if
// the server leaves memory leased.
func budgetServer(t *testing.T, o ServerOptions) (s *Server, unstall func()) {
	stored := make(chan struct{})
	streams := &StreamFactory{New: func(*Conn) Stream { return &storeStream{stored: stored} }}
	t.Cleanup(func() {
		if s.ep.budget.Used() != 0 {
			t.Errorf("after the stop: %+v", s.ep.budget.Usage())
		}
	})
	o.Network = memnet.New()
	s = start(t, o, Table{codeStream: {Stream: streams}, codeOther: {Stream: streams}, codeEcho: {Handler: echo}})
	return s, func() { close(stored) }
}

func sized(code protocol.RequestCode, opaque int32, declared, body int) []byte {
	return request(code, opaque, strconv.Itoa(declared)+" "+strings.Repeat("x", body))
}

// sendFromMany writes frames on each of n new connections, as far as the server reads them.
func sendFromMany(t *testing.T, s *Server, n int, frames ...[]byte) (peers []*peer) {
	all := bytes.Join(frames, nil)
	for range n {
		p := dialPeer(t, s)
		go func() { _, _ = p.Write(all) }()
		peers = append(peers, p)
		synctest.Wait()
	}
	return peers
}

func wantWaiting(t *testing.T, s *Server, share membudget.Share) {
	t.Helper()
	if u := s.ep.budget.Usage()[share]; u.Waiting == 0 || u.Used > u.Limit {
		t.Errorf("want requests to wait within the limit: %+v", u)
	}
}

// wantServedAtOnce checks requests like a heartbeat and a pull.
func wantServedAtOnce(t *testing.T, s *Server) {
	t.Helper()
	began, p := time.Now(), dialPeer(t, s)
	for _, frame := range [][]byte{sized(codeEcho, 1, 0, 10), sized(codeEcho, 2, 0, 50_000), sized(codeOther, 3, 256<<10, 0)} {
		if p.send(frame); p.next().Code != 0 || time.Since(began) != 0 {
			t.Errorf("a small request failed, or took %v", time.Since(began))
		}
	}
}

func TestLargeFramesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := budgetServer(t, ServerOptions{MaxBulk: 2 * mib})
		big := request(codeEcho, 1, strings.Repeat("x", mib))
		holder := sendFromMany(t, s, 1, big[:len(big)-1])[0]
		second := sendFromMany(t, s, 1, big)[0]
		wantWaiting(t, s, membudget.Input)
		wantServedAtOnce(t, s)
		holder.send(big[len(big)-1:])
		for _, p := range []*peer{holder, second} {
			if got := p.next(); len(got.Body) != mib {
				t.Fatalf("a large frame is answered with %d bytes", len(got.Body))
			}
		}
	})
}

func TestStalledStoreStopsLargeSendsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unstall := budgetServer(t, ServerOptions{})
		peers := sendFromMany(t, s, 12, sized(codeStream, 1, 8*mib, 4*mib))
		time.Sleep(2 * membudget.SlowTimeout) // the peers are not at fault, so none is evicted
		wantWaiting(t, s, membudget.Input)
		wantWaiting(t, s, membudget.Staging)
		wantServedAtOnce(t, s)
		unstall()
		for _, p := range peers {
			if got := p.next(); got.Code != 0 {
				t.Errorf("a send has failed: %s", got.Remark)
			}
		}
	})
}

// Each burst wants more staging and output than there is, while it already holds some of both.
func TestMixedBurstsDoNotDeadlock(t *testing.T) {
	fixture.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		s, unstall := budgetServer(t, ServerOptions{})
		var burst [][]byte
		for i := range int32(3) {
			burst = append(burst, sized(codeStream, i, 6*mib, 0), sized(codeStream, i, 20*mib, 0), sized(codeOther, i, 4*mib, 0), sized(codeEcho, i, 0, mib))
		}
		peers, done := sendFromMany(t, s, 6, burst...), make(chan error)
		unstall()
		for _, p := range peers {
			go func() {
				var err error
				for i := 0; i < len(burst) && err == nil; i++ {
					var got *protocol.Command
					if got, err = p.read(); err == nil {
						err = got.Err()
					}
				}
				done <- err
			}()
		}
		for range peers {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

func TestRequestThatCanNeverBeStagedIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unstall := budgetServer(t, ServerOptions{})
		unstall()
		p := dialPeer(t, s)
		p.send(sized(codeStream, 1, 52*mib, 0), sized(codeStream, 2, 51*mib, 0))
		if got := p.next(); got.Code != int32(protocol.MessageIllegal) || !strings.Contains(got.Remark, "the limit for one request is 53477376") {
			t.Errorf("above the limit: code %d, %q", got.Code, got.Remark)
		}
		if got := p.next(); got.Code != 0 {
			t.Errorf("at the limit: %s", got.Remark)
		}
	})
}

func TestPeersThatStallInAFrameDelayOthersBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBook
		s, unstall := budgetServer(t, ServerOptions{Logger: log.logger()})
		unstall()
		stalled := sendFromMany(t, s, 20, sized(codeStream, 1, 0, 15*mib)[:300_000])
		began := time.Now()
		sendFromMany(t, s, 1, sized(codeStream, 1, 0, 4*mib))[0].next()
		if took := time.Since(began); took > membudget.StallTimeout+time.Second {
			t.Errorf("a large send behind 20 stalled peers took %v", took)
		}
		stalled[0].wantClosed()
		if synctest.Wait(); !strings.Contains(log.text(), membudget.ErrEvicted.Error()) {
			t.Errorf("the log has no reason: %s", log.text())
		}
	})
}

func TestSlowFrameIsNotCutWhileNobodyWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := budgetServer(t, ServerOptions{})
		frame := request(codeEcho, 1, strings.Repeat("0123456", 100_000))
		p := sendFromMany(t, s, 1, frame[:400_000])[0]
		time.Sleep(3 * membudget.SlowTimeout)
		if p.send(frame[400_000:], request(codeEcho, 2, "next")); len(p.next().Body)+len(p.next().Body) != 700_004 {
			t.Error("the frames were not read whole")
		}
	})
}

func TestPeersThatDoNotReadHoldBoundedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := budgetServer(t, ServerOptions{})
		pull := sized(codeOther, 1, 4*mib, 0)
		sendFromMany(t, s, 10, pull)
		wantWaiting(t, s, membudget.Output)
		wantServedAtOnce(t, s)
		began := time.Now()
		got := sendFromMany(t, s, 1, pull)[0].next()
		if took := time.Since(began); len(got.Body) != 4*mib || took > membudget.StallTimeout+time.Second {
			t.Errorf("a reader behind them got %d bytes after %v", len(got.Body), took)
		}
	})
}

func TestOpenConnectionsKeepOnlySpareMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unstall := budgetServer(t, ServerOptions{})
		unstall()
		load := func() {
			for _, p := range sendFromMany(t, s, 100, sized(codeStream, 1, 100_000, 100_000), sized(codeOther, 2, 100_000, 0)) {
				p.next()
				p.next()
			}
			synctest.Wait()
		}
		load()
		if time.Sleep(2 * shrinkAfter); s.ep.budget.Used() != 0 {
			t.Errorf("idle connections keep %+v", s.ep.budget.Usage())
		}
		load()
		kept, spare := 0, s.ep.budget.Usage()[membudget.Spare]
		for _, c := range s.snapshot() {
			kept += cap(c.in.buf) - readStart + cap(c.w.Buf)
		}
		if s.ep.budget.Used() != spare.Used || int64(kept) > spare.Limit+200*membudget.Allowance {
			t.Errorf("the connections keep %d bytes: %+v", kept, s.ep.budget.Usage())
		}
	})
}

func TestSmallRequestsNeedNoBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unstall := budgetServer(t, ServerOptions{})
		unstall()
		for share, u := range s.ep.budget.Usage() {
			for left := int(u.Limit); left > 0; left -= 256 << 10 {
				l := s.ep.budget.Lease(membudget.Share(share))
				l.TryGrow(256 << 10)
				defer l.Release()
			}
		}
		p := dialPeer(t, s)
		for _, code := range []protocol.RequestCode{codeStream, codeOther, codeEcho} {
			if p.send(sized(code, 1, 2000, 1024)); p.next().Code != 0 || s.ep.budget.Used() != membudget.Default+membudget.Default/12 {
				t.Errorf("request %d has failed, or the budget was not exhausted", code)
			}
		}
	})
}

func TestStopEndsWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := membudget.New(membudget.Default)
		streams := &StreamFactory{New: func(*Conn) Stream { return new(storeStream) }}
		s, err := NewServer(ServerOptions{Listen: "127.0.0.1:0", Network: memnet.New(), Budget: budget}, Table{
			codeStream: {Stream: streams}, codeOther: {Stream: streams},
		})
		if err != nil {
			t.Fatal(err)
		}
		stop := runUntilEnd(t, s.Run)
		for share, size := range map[membudget.Share]int{membudget.Input: 14 * mib, membudget.Staging: 13 * mib, membudget.Output: 9 * mib} {
			l := budget.Lease(share)
			l.TryGrow(size)
		}
		pulling := sendFromMany(t, s, 1, sized(codeOther, 1, mib, 0))[0]
		reading := sendFromMany(t, s, 1, sized(codeStream, 1, 0, mib))[0]
		staged := sendFromMany(t, s, 1, sized(codeStream, 1, mib, 0))[0]
		stop()
		reading.wantClosed()
		if _, err := pulling.read(); err == nil {
			t.Error("a response was sent without memory for it")
		}
		if got := staged.next(); got.Code == 0 || budget.Used() != 36*mib {
			t.Errorf("code %d, and %+v", got.Code, budget.Usage())
		}
	})
}

// A pacedReader takes 10 KiB at a time.
type pacedReader struct {
	io.Reader
	pause time.Duration
}

func (r pacedReader) Read(p []byte) (int, error) {
	time.Sleep(r.pause)
	return r.Reader.Read(p[:min(len(p), 10<<10)])
}

func wantResponsesAtPace(t *testing.T, p *peer, n int, pause time.Duration) {
	t.Helper()
	_ = p.SetDeadline(time.Time{})
	p.r.Reset(pacedReader{p.Conn, pause})
	for i := range n {
		if _, err := p.read(); err != nil {
			t.Fatalf("response %d of %d: %v", i+1, n, err)
		}
	}
}

// The responses of one connection exceed the output share, as when many of its pops end at once.
func TestPeerIsNotEvictedByItsOwnResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := budgetServer(t, ServerOptions{})
		p := sendFromMany(t, s, 1, slices.Repeat([][]byte{sized(codeEcho, 1, 0, 2*mib)}, 6)...)[0]
		wantResponsesAtPace(t, p, 6, 100*time.Millisecond)
	})
}

func TestResponseBehindAMovingOneIsNotStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := budgetServer(t, ServerOptions{})
		p := sendFromMany(t, s, 1, sized(codeEcho, 1, 0, 4*mib))[0]
		p.send(sized(codeOther, 2, 4*mib, 0))
		synctest.Wait()
		other := sendFromMany(t, s, 1, sized(codeOther, 1, 4*mib, 0))[0]
		wantWaiting(t, s, membudget.Output)
		wantResponsesAtPace(t, p, 2, 10*time.Millisecond)
		wantResponsesAtPace(t, other, 1, 0)
	})
}

func TestLargeJSONBodiesWaitForDecoding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unstall := budgetServer(t, ServerOptions{})
		unstall()
		other := s.ep.budget.Lease(membudget.Decoding)
		other.TryGrow(2 * mib)
		body := "{" + strings.Repeat(" ", mib)
		var peers []*peer
		for _, code := range []protocol.RequestCode{codeEcho, codeStream, codeEcho} {
			peers = append(peers, sendFromMany(t, s, 1, request(code, 1, body))...)
		}
		wantWaiting(t, s, membudget.Decoding)
		wantServedAtOnce(t, s)
		other.Release()
		for i, p := range peers {
			if got := p.next(); got.Code != 0 || i != 1 && string(got.Body) != body {
				t.Errorf("request %d: code %d with %d bytes", i, got.Code, len(got.Body))
			}
		}
	})
}

func TestOversizedRequestsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := budgetServer(t, ServerOptions{Budget: membudget.New(membudget.Default).LimitRequests(mib)})
		header := protocol.NewRequest(codeEcho, nil, nil)
		header.AddField("topic", strings.Repeat("x", 512<<10))
		for says, frame := range map[string][]byte{
			"the header has":        header.AppendTo(nil),
			"limit for one request": request(codeEcho, 1, "{"+strings.Repeat(" ", 100_000)),
		} {
			if got := sendFromMany(t, s, 1, frame)[0].next(); got.ResponseCode() != protocol.InvalidParameter || !strings.Contains(got.Remark, says) {
				t.Errorf("code %d, %q; want %q", got.Code, got.Remark, says)
			}
		}
	})
}

func TestCrowdedServerServesFramesOfAnySize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := budgetServer(t, ServerOptions{})
		peers := []*peer{dialPeer(t, s), dialPeer(t, s)}
		synctest.Wait()
		s.ep.crowded.Store(true)
		for _, size := range []int{0, 1000, 1, readStart - len(request(codeEcho, 1, "")), 10, 50_000, mib, 10} {
			for i, p := range peers {
				body := strings.Repeat(strconv.Itoa(i), size)
				frame := request(codeEcho, 1, body)
				for _, cut := range []int{0, 3, 64, len(frame) - 1} {
					p.send(frame[:cut])
					synctest.Wait()
					if p.send(frame[cut:]); string(p.next().Body) != body {
						t.Fatalf("wrong echo of %d bytes, cut at %d", size, cut)
					}
				}
			}
		}
	})
}

func TestStalledBurstsDoNotStopACrowdedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unstall := budgetServer(t, ServerOptions{})
		defer unstall()
		var peers []*peer
		for range maxBursts + 1 {
			peers = append(peers, dialPeer(t, s))
		}
		synctest.Wait()
		s.ep.crowded.Store(true)
		for _, p := range peers[1:] {
			p.send(sized(codeStream, 1, 10, 10))
		}
		synctest.Wait()
		began := time.Now()
		if peers[0].send(request(codeEcho, 1, "x")); peers[0].next().Code != 0 || time.Since(began) != burstTurn {
			t.Errorf("a request failed, or took %v", time.Since(began))
		}
	})
}
