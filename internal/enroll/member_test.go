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

// replaceDir gives a directory the content of another.
func replaceDir(t *testing.T, dir, with string) {
	must(t, os.RemoveAll(dir))
	must(t, os.CopyFS(dir, os.DirFS(with)))
}

func TestPowerCutNeverLocksAnEdgeOut(t *testing.T) {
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
		_, err := core.run(o)
		must(t, err)
	}
	o.FS = segment.OS()
	for i, c := range cuts {
		replaceDir(t, root, c.dir)
		core.newest = c.newest
		if m, err := core.run(o); err != nil || m.Edge() != "x" {
			t.Fatalf("after cut %d, edge %s: %v", i, m.Edge(), err)
		}
	}
}

func TestOnlyOneCopyWorksWhereverItWasTaken(t *testing.T) {
	for _, lostResponse := range []bool{false, true} {
		core, image := newFakeCore(t), t.TempDir()
		first, _ := core.joined(Claims{})
		o := first.o
		if lostResponse { // both copies have the next key
			_, err := openMember(t, o).Credential(t.Context(), func(ctx context.Context, config *tls.Config, app Application) (*Grant, error) {
				_, err := core.apply(ctx, config, app)
				return nil, errors.Join(err, syscall.ECONNRESET)
			}, nil, nil)
			if !errors.Is(err, syscall.ECONNRESET) {
				t.Fatal(err)
			}
		}
		replaceDir(t, image, o.Dir)
		_, err := core.run(o)
		must(t, err)

		replaceDir(t, o.Dir, image)
		if m, err := core.run(o); ReasonOf(err) != Cloned || len(m.Problems()) != 1 {
			t.Fatalf("the second copy: %v, %v", err, m.Problems())
		}
		core.newest = nil // even a core that would accept it is not asked again
		if _, err := core.run(o); ReasonOf(err) != Cloned {
			t.Errorf("the second copy after a restart: %v", err)
		}
		o.Token = core.token(Claims{})
		if m, err := core.run(o); err != nil || m.Edge() != "xx" || len(m.Problems()) > 0 {
			t.Errorf("with a new token, edge %s: %v, %v", m.Edge(), err, m.Problems())
		}
	}
}

func TestCopyInAnotherPlaceDoesNotTakeTheIdentity(t *testing.T) {
	core := newFakeCore(t)
	m, _ := core.joined(Claims{})
	clone, moved := filepath.Join(t.TempDir(), "clone"), filepath.Join(t.TempDir(), "moved")
	replaceDir(t, clone, m.o.Dir)
	if _, err := core.run(MemberOptions{Dir: clone, Token: m.o.Token}); ReasonOf(err) != Cloned {
		t.Errorf("the copy: %v", err)
	}
	must(t, os.Rename(m.o.Dir, moved))
	if m, err := core.run(MemberOptions{Dir: moved, Token: core.token(Claims{Edge: "y"})}); err != nil || m.Edge() != "x" {
		t.Errorf("the renamed original, with a token that it does not need: edge %s, %v", m.Edge(), err)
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
	running.Observe(t.Context(), EdgeRevoked.Refusef("replaced"))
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
