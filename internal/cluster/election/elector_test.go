package election

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sockets"
)

const controllerAddress = "127.0.0.1:9879"

// A site is one controller, without Raft, and its clients under virtual time.
type site struct {
	*Elector
	t        *testing.T
	network  *memnet.Network
	table    Table
	follower atomic.Bool
	running  sync.WaitGroup
}

func withSite(t *testing.T, test func(*site)) {
	t.Helper()
	fixture.Bubble(t, func(t *testing.T) {
		s := &site{t: t, network: memnet.New()}
		s.Elector = NewElector(Options{
			Table: &s.table, Timeout: 3 * time.Second, Cluster: func() (int, bool) { return 1, !s.follower.Load() },
			Commit: func(r Record) error {
				if !s.table.Put(r) {
					return errors.New("conflict")
				}
				return nil
			},
		})
		listener, err := s.network.Listen(controllerAddress)
		if err != nil {
			t.Fatal(err)
		}
		s.running.Go(func() { s.Run(t.Context()) })
		s.running.Go(func() {
			sockets.Serve(t.Context(), listener, func(conn net.Conn) {
				_, _ = io.ReadFull(conn, make([]byte, 1))
				s.Serve(t.Context(), conn)
			})
		})
		t.Cleanup(s.running.Wait)
		test(s)
	})
}

// A fake is a replica that reports what it is told to.
type fake struct {
	*Client
	report atomic.Pointer[Report]
	mute   atomic.Bool
	stop   context.CancelFunc
}

type mutedConn struct {
	net.Conn
	mute *atomic.Bool
}

func (c mutedConn) Write(p []byte) (int, error) {
	if c.mute.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (s *site) connect(r Report, otherControllers ...string) *fake {
	f := new(fake)
	f.report.Store(&r)
	f.Client = NewClient(ClientOptions{
		Controllers: append(otherControllers, controllerAddress), Report: func() Report { return *f.report.Load() },
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := s.network.Dial(ctx, address)
			return mutedConn{conn, &f.mute}, err
		},
	})
	ctx, stop := context.WithCancel(s.t.Context())
	f.stop = stop
	s.running.Go(func() { f.Run(ctx) })
	synctest.Wait()
	return f
}

func (f *fake) say(r Report) {
	f.report.Store(&r)
	f.Notify()
	synctest.Wait()
}

// pair returns a master and its slave, at a controller that is no longer young.
func (s *site) pair() (master, slave *fake) {
	s.table.Restore([]Record{running(1, 2)})
	master, slave = s.connect(report(1, leading)), s.connect(report(2, served))
	time.Sleep(time.Minute)
	s.wantMaster(slave, 1, 5)
	return master, slave
}

func (s *site) wantMaster(f *fake, id, term int64) {
	s.t.Helper()
	synctest.Wait()
	if r := f.View().Record; r.Master.ID != id || r.Term != term {
		s.t.Fatalf("master %d in term %d, want %d in %d", r.Master.ID, r.Term, id, term)
	}
}

func TestClosedConnectionElectsAtOnce(t *testing.T) {
	withSite(t, func(s *site) {
		master, slave := s.pair()
		master.stop()
		s.wantMaster(slave, 1, 5)
		slave.say(report(2))
		s.wantMaster(slave, 2, 6)
		st, _ := s.Group("g")
		if r := st.Replicas; len(r) != 2 || r[0].Alive || r[0].Master || !r[0].InSync || !r[1].Master || st.Problem != "" {
			s.t.Errorf("%+v", st)
		}
	})
}

func TestCommitsAreBoundedAndNoneIsForgotten(t *testing.T) {
	fixture.Slow(t)
	withSite(t, func(s *site) {
		var masters, slaves []*fake
		for i := range 2*maxCommits + 1 {
			record := running(1, 2)
			record.Group = fmt.Sprint("group-", i)
			s.table.Restore(append(s.table.All(), record))
			inGroup := func(r *Report) { r.Group = record.Group }
			masters, slaves = append(masters, s.connect(report(1, leading, inGroup))), append(slaves, s.connect(report(2, served, inGroup)))
		}
		time.Sleep(10 * time.Second)

		var started atomic.Int32
		disk, commit := make(chan struct{}), s.o.Commit
		s.mu.Lock()
		s.o.Commit = func(r Record) error {
			started.Add(1)
			<-disk
			return commit(r)
		}
		s.mu.Unlock()
		for i, master := range masters {
			master.stop()
			slaves[i].say(report(2, func(r *Report) { r.Group = master.report.Load().Group }))
		}
		if n := started.Load(); n != maxCommits {
			t.Errorf("%d commits at once, want %d", n, maxCommits)
		}
		close(disk)
		synctest.Wait() // no time passes, so no heartbeat helps
		for _, slave := range slaves {
			s.wantMaster(slave, 2, 6)
		}
	})
}

func TestSilenceElectsAfterTheTimeout(t *testing.T) {
	withSite(t, func(s *site) {
		master, slave := s.pair()
		master.mute.Store(true)
		slave.say(report(2))
		time.Sleep(2 * time.Second)
		s.wantMaster(slave, 1, 5)
		time.Sleep(time.Second)
		s.wantMaster(slave, 2, 6)
	})
}

func TestNewRaftLeaderKnowsWhoIsDown(t *testing.T) {
	withSite(t, func(s *site) {
		master, slave := s.pair()
		s.follower.Store(true)
		master.stop()
		slave.say(report(2))
		time.Sleep(time.Second)
		s.wantMaster(slave, 1, 5)
		if err := s.Elect(s.t.Context(), "g", 2); !errors.Is(err, ErrNotLeader) || slave.View().Leader {
			s.t.Errorf("Elect: %v, view %+v", err, slave.View())
		}
		s.follower.Store(false)
		time.Sleep(leadershipInterval)
		s.wantMaster(slave, 2, 6)
	})
}

func TestElectWaitsForTheHandOver(t *testing.T) {
	withSite(t, func(s *site) {
		master, slave := s.pair()
		done := make(chan error, 1)
		go func() { done <- s.Elect(s.t.Context(), "g", -1) }()
		s.wantMaster(slave, 1, 5)
		if !master.View().HandOver || len(done) > 0 {
			s.t.Fatalf("view %+v", master.View())
		}
		master.say(report(1, longer))
		s.wantMaster(slave, 2, 6)
		if err := <-done; err != nil || slave.View().HandOver {
			s.t.Errorf("Elect: %v, view %+v", err, slave.View())
		}
	})
}

func TestClaimLapsesWithTheNextElection(t *testing.T) {
	withSite(t, func(s *site) {
		master, slave := s.pair()
		slave.say(report(2, served, func(r *Report) { r.Claim = &Claim{Number: 1, Term: 4} }))
		if master.View().HandOver {
			s.t.Error("an old claim asked for a hand-over")
		}
		outsider := s.connect(report(3, func(r *Report) { r.Claim = &Claim{Number: 4, Term: 5} }))
		if v := outsider.View(); v.Refused != 4 || !strings.Contains(v.Refusal, "not in sync") || slave.View().Refusal != "" {
			s.t.Errorf("view %+v", v)
		}
	})
}

func TestMisconfiguredReplicasAreToldWhy(t *testing.T) {
	withSite(t, func(s *site) {
		s.pair()
		for want, f := range map[string]*fake{
			"the replica at host-2 already has replication.id 2":      s.connect(report(2, func(r *Report) { r.Address = "elsewhere" })),
			"its cluster has 1 of the 3 configured controllers":       s.connect(report(3), "127.0.0.1:1", "127.0.0.1:2"),
			"this replica runs a release before 0.0.2211; upgrade it": s.connect(report(5, func(r *Report) { r.Incarnation = "" })),
			"lacks the group": s.connect(report(4, func(r *Report) { r.Group = "" })),
		} {
			if c := f.Contact(); c.Connected != 0 || !strings.Contains(strings.Join(c.Problems, "\n"), want) || f.View().Record.Term != 0 {
				s.t.Errorf("%+v, want %q", c, want)
			}
		}
	})
}

func TestDeclaredClusterGetsNoSecondGroup(t *testing.T) {
	withSite(t, func(s *site) {
		declared := func(r *Report) { r.Declared = true }
		master := s.connect(report(1, declared))
		s.connect(report(2, declared))
		s.wantMaster(master, 1, 6)
		stray := s.connect(report(3, func(r *Report) { r.Declared, r.Group, r.Claim = true, "typo", &Claim{Number: 1, Force: true} }))
		synctest.Wait()
		if v := stray.View(); v.Record.Term != 0 || !strings.Contains(v.Refusal, "same edge_id") || v.Problem != v.Refusal {
			t.Errorf("the view is %+v", v)
		}
		s.wantMaster(master, 1, 6)
	})
}

func FuzzReport(f *testing.F) {
	f.Add(encode(report(1, leading, proposing(8, 1, 2))))
	f.Add(encode(report(2, func(r *Report) { r.Claim = &Claim{Number: 1, Term: 5, Force: true} })))
	f.Add(emptyFrame)
	f.Fuzz(func(t *testing.T, frame []byte) {
		_, _ = receive[View](bytes.NewReader(frame))
		r, err := receive[Report](bytes.NewReader(frame))
		if err != nil || r == nil || r.check() != nil {
			return
		}
		s := situation{record: running(1, 2), alive: []Report{*r}}
		if r.Claim != nil {
			s.wanted = &wish{r.ID, r.Claim.Force}
		}
		s.describe()
		if next := s.decide().next; next != nil && (next.Term < 5 || !next.InSync.Has(next.Master)) {
			t.Errorf("%+v led to %+v", *r, *next)
		}
	})
}
