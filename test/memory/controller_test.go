//go:build system && !race

package memory

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

// maxControllerAnonymous is the promised limit in bytes.
const maxControllerAnonymous = 64 << 20

// A fakeReplica reports as a healthy replica does, and stores nothing.
type fakeReplica struct {
	member election.Member
	group  string
	copies []election.Copy // of the whole group
	client *election.Client
	stop   func()
	// lostTerm is the last term in which the replica has restarted. Its log is the shortest of that term.
	lostTerm int64
}

func (r *fakeReplica) report() election.Report {
	record := r.client.View().Record
	report := election.Report{Group: r.group, Cluster: "DefaultCluster", Member: r.member, Term: record.Term, LatestTerm: record.Term, End: record.Term << 30}
	report.Incarnation = "run"
	if record.Term <= r.lostTerm {
		report.End /= 2
		return report
	}
	report.Master = record.Master == r.member.Copy
	if report.Master && len(record.InSync.Copies) < len(r.copies) {
		report.Proposal = &election.Set{Version: record.InSync.Version + 1, Copies: r.copies}
	}
	return report
}

// A patientConn has no read timeout. One process does the work of 3,000 hosts here, and a busy machine delays them all.
type patientConn struct{ net.Conn }

func (patientConn) SetReadDeadline(time.Time) error { return nil }

// start connects the replica to the controller, with TLS.
func (r *fakeReplica) start(t *testing.T, address string, security wire.Security) {
	ctx, cancel := context.WithCancel(t.Context())
	r.client = election.NewClient(election.ClientOptions{Controllers: []string{address}, Report: r.report,
		Dial: func(_ context.Context, address string) (net.Conn, error) {
			raw, err := sockets.Dial(ctx, address)
			if err != nil {
				return nil, err
			}
			defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
			conn, err := security.ClientStream(patientConn{raw})
			if err != nil {
				_ = raw.Close()
			}
			return conn, err
		}})
	var running sync.WaitGroup
	running.Go(func() { r.client.Run(ctx) })
	r.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(r.stop)
}

type fakeGroup [3]*fakeReplica

func newFakeGroup(n int) (g fakeGroup) {
	copies := make([]election.Copy, len(g))
	for i := range g {
		copies[i] = election.Copy{ID: int64(i + 1), Store: rand.Text()}
		host := fmt.Sprintf("10.%d.%d.%d", i, n/256, n%256)
		g[i] = &fakeReplica{group: fmt.Sprintf("broker-%04d", n), copies: copies,
			member: election.Member{Copy: copies[i], Address: host + ":10912", Client: host + ":10911"}}
	}
	return g
}

// TestPeakMemoryOfAController connects 3,000 replicas at once, and then restarts all 1,000 masters at once.
func TestPeakMemoryOfAController(t *testing.T) {
	data, address, secretFile, secret := t.TempDir(), harness.FreeAddr(t), filepath.Join(t.TempDir(), "secret"), []byte(rand.Text()+rand.Text())
	if err := os.WriteFile(secretFile, secret, 0o600); err != nil {
		t.Fatal(err)
	}
	security, err := wire.NewSecurity([][]byte{secret})
	if err != nil {
		t.Fatal(err)
	}
	child := harness.Launch(t, "controller", harness.WriteConfig(t, "controller", `
roles: [controller]
data: %s
access: {peer_secret_file: %s}
controller: {listen: %q, peer_listen: %q, timeout: 1m}
`, data, secretFile, harness.FreeAddr(t), address))
	var status controller.Status
	askStatus := func(ctx context.Context) error {
		return control.Client{Sockets: nodetest.ControlSockets(data)}.Call(ctx, http.MethodGet, controller.StatusRoute, nil, &status)
	}
	child.Ready(askStatus)

	groups := make([]fakeGroup, 1000)
	measure := func(phase string, begin func(), reached func(i int) bool) {
		peak := peakDuring(t, child.PID(), func() {
			begin()
			for i := range groups {
				child.Ready(func(context.Context) error {
					if !reached(i) {
						return fmt.Errorf("%s: group %d is not there yet", phase, i)
					}
					return nil
				})
			}
			child.Ready(askStatus)
		})
		t.Logf("%s: %d MiB of anonymous memory; so far at most %d MiB resident", phase, peak>>20, peakResident(t, child.PID())>>20)
		if peak > maxControllerAnonymous || len(status.Groups) != len(groups) {
			t.Errorf("the controller has %d groups, and the limit is %d MiB", len(status.Groups), maxControllerAnonymous>>20)
		}
	}
	complete := func(i int) bool {
		return !slices.ContainsFunc(groups[i][:], func(r *fakeReplica) bool { return len(r.client.View().Record.InSync.Copies) < len(groups[i]) })
	}
	measure("first elections", func() {
		for i := range groups {
			groups[i] = newFakeGroup(i)
			for _, r := range groups[i] {
				r.start(t, address, security)
			}
		}
	}, complete)

	failed := make([]*fakeReplica, len(groups))
	measure("fail-over", func() {
		var restarting sync.WaitGroup
		for i, g := range groups {
			record := g[0].client.View().Record
			failed[i] = g[record.Master.ID-1]
			restarting.Go(func() {
				failed[i].stop()
				failed[i].lostTerm = record.Term
				failed[i].start(t, address, security)
			})
		}
		restarting.Wait()
	}, func(i int) bool {
		record := failed[i].client.View().Record
		return record.Term > failed[i].lostTerm && record.Master != failed[i].member.Copy
	})
}

// peakResident returns the most memory that a process has had resident, in bytes. It includes the binary's pages.
func peakResident(t *testing.T, pid int) (bytes int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(rest, &bytes); err != nil {
		t.Fatalf("cannot read the memory of the process: %v", err)
	}
	return bytes << 10
}
