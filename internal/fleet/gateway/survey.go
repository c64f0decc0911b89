package gateway

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/remoting"
)

// These times count from the gateway's start.
const (
	// registrationTime is when all running brokers have registered with a name server that has just started.
	registrationTime = 2500 * time.Millisecond
	// The gateway waits for absent servers until staleTimeout, or until emptyTimeout if the others have no table.
	staleTimeout = 20 * time.Second
	emptyTimeout = 5 * time.Minute
)

// enrollmentsAwaited is reported when a gateway has just started, and waits for other servers to say which edges are revoked.
var enrollmentsAwaited = health.Kind{Code: "enrollments-awaited", Severity: health.Degraded,
	Fix: "Start those servers. If they are gone permanently, wait; edges keep their messages."}

// A survey finds the servers for its relay. After a start it also holds edges back, because the nearest table may be
// new, restored, or have missed a revocation. It waits for each broker group that is registered or in the table, and
// for a majority of the name servers. An absent server may never return, so the wait is bounded.
//
// After the wait, a revocation or the use of a token is not in force while all servers that have stored it are
// unreachable. A wiped host with the cluster's only name server knows of no other group until one registers.
type survey struct {
	relay
	o       Options
	brokers *directory
	began   time.Time
	awaited atomic.Pointer[[]string] // nil once the wait has ended
}

func newSurvey(o Options, brokers *directory) *survey {
	client := remoting.NewClient(remoting.ClientOptions{Network: o.Network, Signer: o.Signer, Logger: o.Logger, ConnectTimeout: listTimeout})
	s := &survey{o: o, brokers: brokers, began: time.Now(), relay: relay{
		table: access.NewGatewayTable(), client: client, changed: wake.NewSignal(), peers: map[string]*peer{}, heard: map[string]bool{},
	}}
	s.awaited.Store(&[]string{"the name servers"})
	return s
}

func (s *survey) run(ctx context.Context) error {
	s.running.Go(func() {
		s.awaitTables(ctx)
		for ctx.Err() == nil {
			s.visit(ctx)
			if s.empty() {
				wake.SleepOr(ctx, wake.Until(listLifetime), s.changed)
			} else {
				wake.Sleep(ctx, wake.Until(wake.IdleInterval))
			}
		}
	})
	return s.client.Run(ctx)
}

func (s *survey) empty() bool { return s.table.Digest() == enroll.Digest{} }

// timeLeft returns how long the gateway still waits for absent servers.
func (s *survey) timeLeft() time.Duration {
	if s.empty() {
		return emptyTimeout - time.Since(s.began)
	}
	return staleTimeout - time.Since(s.began)
}

func (s *survey) awaitTables(ctx context.Context) {
	pauses := wake.Backoff{Min: time.Millisecond, Max: listInterval}
	for wake.Sleep(ctx, pauses.Next()) {
		heard, awaited := s.visit(ctx)
		absent := slices.DeleteFunc(s.table.Groups(), func(group string) bool {
			return slices.Contains(heard, group) || s.o.Cluster != "" && !strings.HasPrefix(group, s.o.Cluster+"/")
		})
		for _, group := range absent {
			awaited = append(awaited, "broker "+group)
		}
		slices.Sort(awaited)
		awaited = slices.Compact(awaited)
		s.awaited.Store(&awaited)
		if len(awaited) > 0 && s.timeLeft() > 0 || time.Since(s.began) < registrationTime {
			continue
		}
		if len(awaited) > 0 && !s.empty() {
			s.o.Logger.Warn("cannot get the enrollments of some servers; admitting edges without them", "absent", awaited)
		}
		s.setGroups(absent, true) // the next start does not wait for them
		s.awaited.Store(nil)
		return
	}
}

// visit has the relay follow all name servers and masters. It returns the groups whose tables have arrived, and the
// servers whose tables are still needed.
func (s *survey) visit(ctx context.Context) (heard, awaited []string) {
	for _, address := range s.o.NameServers {
		s.follow(ctx, address)
	}
	for _, address := range s.o.AllNameServers {
		if !s.follow(ctx, address) {
			awaited = append(awaited, "name server "+address)
		}
	}
	if 2*len(awaited) < len(s.o.AllNameServers) {
		awaited = nil
	}
	groups, _ := s.brokers.groups(ctx) // a failure leaves all groups absent
	for _, g := range groups {
		if name := g.Cluster + "/" + g.BrokerName; s.follow(ctx, g.BrokerAddrs[0]) {
			heard = append(heard, name)
		} else {
			awaited = append(awaited, "broker "+name)
		}
	}
	s.setGroups(heard, false)
	return heard, awaited
}

// setGroups leaves an empty table empty.
func (s *survey) setGroups(groups []string, gone bool) {
	if s.empty() {
		return
	}
	defer s.spread(s.table.Digest())
	for _, group := range groups {
		s.table.SetGroup(group, gone)
	}
}

// ready waits briefly until the table can decide on an edge. Its error is no enroll.Refusal, so the edge retries. A
// certificate that the table lacks shows that a table was lost, and with it the names of the groups to wait for.
func (s *survey) ready(ctx context.Context, edge string, joins bool) error {
	for deadline := time.Now().Add(connectTimeout); ; {
		awaited := s.awaited.Load()
		if awaited == nil || len(*awaited) == 0 && (joins || s.table.Enrolled(edge)) {
			return nil
		}
		if time.Now().After(deadline) || !wake.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("the gateway has just started, and waits for the table of enrollments%s", health.Because(strings.Join(*awaited, ", ")))
		}
	}
}

// surveyProblems implements health.Part for a Server that has an authority.
func (s *Server) surveyProblems() []health.Problem {
	awaited := s.tables.awaited.Load()
	if awaited == nil || len(*awaited) == 0 || time.Since(s.tables.began) < 2*registrationTime {
		return nil
	}
	return []health.Problem{enrollmentsAwaited.Problemf("gateway", "the gateway admits no enrolled edge for up to %v more, because it waits for the enrollments of %s",
		max(s.tables.timeLeft(), 0).Round(time.Second), strings.Join(*awaited, ", "))}
}
