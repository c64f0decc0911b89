package enroll

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func openMember(t testing.TB, o MemberOptions) *Member {
	t.Helper()
	o.DefaultEdge = func(former string) string { return former + "x" }
	m, err := OpenMember(o)
	must(t, err)
	return m
}

// run opens a member, and gets its certificate.
func (c *fakeCore) run(o MemberOptions) (*Member, error) {
	m := openMember(c.t, o)
	_, err := m.Credential(c.t.Context(), c.apply, o.Token, nil)
	return m, err
}

// renewAged lets a member's certificate grow old, and has it renewed.
func (c *fakeCore) renewAged(m *Member) {
	c.now = c.now.Add(lifetime)
	_, err := m.Credential(c.t.Context(), c.apply, nil, m.current)
	must(c.t, err)
}

func (c *fakeCore) hasKeyOf(m *Member) bool {
	return c.newest.Key == fingerprintOf(publicOf(m.saved().Key))
}

// replaceDir gives a directory the content of another.
func replaceDir(t *testing.T, dir, with string) {
	must(t, os.RemoveAll(dir))
	must(t, os.CopyFS(dir, os.DirFS(with)))
}

func TestPowerCutNeverLocksAnEdgeOut(t *testing.T) {
	fixture.Slow(t)
	core, root, rng := newFakeCore(t), t.TempDir(), rand.New(rand.NewPCG(1, 2))
	token := core.token(Claims{})
	fsys, err := faultfs.New(root)
	must(t, err)
	type cut struct {
		dir    string
		newest *Identity
	}
	var cuts []cut
	fsys.SetHook(func(faultfs.Op) *faultfs.Fault {
		for range 3 {
			cuts = append(cuts, cut{filepath.Join(t.TempDir(), "survivor"), core.newest})
			must(t, fsys.Crash(rng, cuts[len(cuts)-1].dir))
		}
		return nil
	})
	o := MemberOptions{Dir: filepath.Join(root, DirName), Token: token, FS: fsys}
	for range 3 {
		m, err := core.run(o)
		must(t, err)
		core.renewAged(m)
	}
	o.FS = segment.OS()
	for i, c := range cuts {
		replaceDir(t, root, c.dir)
		core.newest = c.newest
		if m, err := core.run(o); err != nil || m.Edge() != "x" || !core.hasKeyOf(m) {
			t.Fatalf("after cut %d, edge %s: %v", i, m.Edge(), err)
		}
	}
}

func TestKeyChangesOnlyForAgeOrANewAuthority(t *testing.T) {
	core := newFakeCore(t)
	first, _ := core.joined(Claims{})
	for i, step := range []struct {
		change     func()
		generation int64
	}{
		{func() {}, 0},
		{func() { core.now = core.now.Add(lifetime * 2 / 3) }, 1},
		{core.rotate, 2},
		{func() { core.Authority = core.Retire() }, 2},
	} {
		step.change()
		m, err := core.run(first.o)
		must(t, err)
		_, err = m.Credential(t.Context(), core.apply, nil, m.current)
		if err != nil || core.newest.Generation != step.generation || !core.hasKeyOf(m) {
			t.Errorf("step %d: generation %d, %v", i, core.newest.Generation, err)
		}
	}
}

func TestSavedRefusalIsNotFinal(t *testing.T) {
	for _, pendingKey := range []bool{false, true} {
		core := newFakeCore(t)
		first, _ := core.joined(Claims{})
		r := first.saved()
		r.Refusal = &Refusal{Reason: Cloned, Detail: "another sidecar is connected"}
		if pendingKey {
			r.NextKey = newKey()
		}
		must(t, first.save(r))
		m, err := core.run(first.o)
		must(t, err)
		m.Observe(t.Context(), credentialOf(m), nil)
		if again := openMember(t, first.o); m.Refusal() != nil || again.Refusal() != nil || !core.hasKeyOf(again) {
			t.Errorf("with a pending key %t: %v, and after a restart %v", pendingKey, m.Refusal(), again.Refusal())
		}
	}
}

func TestCopyInAnotherPlaceIsTheEdge(t *testing.T) {
	core, moved := newFakeCore(t), t.TempDir()
	m, _ := core.joined(Claims{})
	replaceDir(t, moved, m.o.Dir)
	if m, err := core.run(MemberOptions{Dir: moved, Token: core.token(Claims{Edge: "y"})}); err != nil || m.Edge() != "x" {
		t.Errorf("with a token that it does not need: edge %s, %v", m.Edge(), err)
	}
	if _, err := OpenMember(MemberOptions{Dir: moved, Edge: "y"}); err == nil || !strings.Contains(err.Error(), "has joined as x") {
		t.Errorf("with another id: %v", err)
	}
}

func TestFullDiskKeepsTheKeyAndTheLink(t *testing.T) {
	core, root := newFakeCore(t), t.TempDir()
	fsys, err := faultfs.New(root)
	must(t, err)
	o := MemberOptions{Dir: filepath.Join(root, DirName), Token: core.token(Claims{}), FS: fsys}
	_, err = core.run(o)
	must(t, err)
	key, m := core.newest.Key, openMember(t, o)
	fsys.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.ENOSPC} })
	credential, err := m.Credential(t.Context(), core.apply, nil, nil)
	must(t, err)
	core.rotate()
	_, err = m.Credential(t.Context(), core.apply, nil, credential)
	if must(t, err); core.newest.Key != key {
		t.Error("the core has a key that the edge could not save")
	}
	fsys.SetHook(nil)
	_, err = core.run(o)
	must(t, err)
}

func TestRunningEdgeDoesNotOverwriteItsSuccessor(t *testing.T) {
	core := newFakeCore(t)
	running, _ := core.joined(Claims{Edge: "a"})
	must(t, os.RemoveAll(running.o.Dir))
	core.newest = nil
	_, err := core.run(MemberOptions{Dir: running.o.Dir, Token: core.token(Claims{Edge: "a"})})
	must(t, err)
	running.Observe(t.Context(), credentialOf(running), EdgeRevoked.Refusef("replaced"))
	if _, err := core.run(MemberOptions{Dir: running.o.Dir}); err != nil || running.Refusal() == nil {
		t.Errorf("the successor: %v; the predecessor: %v", err, running.Refusal())
	}
}

func TestRestoredEdgeRetriesAJoinThatTheLinkBroke(t *testing.T) {
	core, backup := newFakeCore(t), t.TempDir()
	first, _ := core.joined(Claims{Edge: "a"})
	o := first.o
	replaceDir(t, backup, o.Dir)
	_, err := core.run(o)
	must(t, err)
	replaceDir(t, o.Dir, backup)
	o.Token = core.token(Claims{Edge: "a"})
	m := openMember(t, o)
	_, err = m.Credential(t.Context(), func(ctx context.Context, config *tls.Config, app Application) (*Grant, error) {
		if app.Token != "" {
			return nil, syscall.ECONNRESET
		}
		return core.apply(ctx, config, app)
	}, o.Token, nil)
	if !errors.Is(err, syscall.ECONNRESET) || len(m.Problems()) > 0 {
		t.Errorf("after the broken join: %v, %v", err, m.Problems())
	}
	if _, err := m.Credential(t.Context(), core.apply, o.Token, nil); err != nil || !m.JoinedWith(o.Token) {
		t.Errorf("the next attempt has not joined: %v", err)
	}
}

func TestTokenForItsOwnIDChangesAnEdgesTopics(t *testing.T) {
	core := newFakeCore(t)
	first, _ := core.joined(Claims{Edge: "a", Send: []string{"old"}})
	o := first.o
	o.Token = newFakeCore(t).token(Claims{Edge: "a"})
	m, err := core.run(o)
	if problems := m.Problems(); err != nil || len(problems) != 1 || problems[0].Kind != tokenUnused || core.newest.Send[0] != "old" {
		t.Errorf("with another core's token: %v, %v", err, problems)
	}
	o.Token = core.token(Claims{Edge: "a", Send: []string{"new"}})
	for range 2 {
		if m, err = core.run(o); err != nil || len(m.Problems()) > 0 || core.newest.Send[0] != "new" {
			t.Errorf("with a valid token: %v, %v, %v", err, m.Problems(), core.newest)
		}
	}
}
