package reload

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A site is a process with one upstream, whose host says what it does: "down…" does not answer,
// "held" fails the check, and "broken" cannot be applied.
type site struct {
	*Reloader
	t       *testing.T
	options Options
	applied chan configs.Upstream

	mu   sync.Mutex
	core configs.Upstream
}

func core(c *configs.Config) configs.Upstream { return c.Sidecar.Upstreams["core"] }

func (s *site) Check(_, next *configs.Config) ([]string, error) {
	if core(next).URL == "nats://held" {
		return []string{"7 wait"}, errors.New("drain it")
	}
	return nil, nil
}

func (s *site) Apply(_, next *configs.Config) error {
	if core(next).URL == "nats://broken" {
		return errors.New("no such CA")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.core = core(next)
	s.applied <- s.core
	return nil
}

func (s *site) Vitals(_ context.Context, changes configs.Changes) Vitals {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !changes.Touch("sidecar.upstreams.core"):
		return nil
	case strings.Contains(s.core.URL, "down"):
		return Vitals{"core": errors.New("no answer")}
	}
	return Vitals{"core": nil}
}

func leadingTo(host string) string {
	return "sidecar: {upstreams: {core: {kind: nats, stream: S, url: nats://" + host + "}}}\n"
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// replace writes a file as editors do: beside it, then renamed over it.
func replace(t *testing.T, file, text string) {
	t.Helper()
	must(t, os.WriteFile(file+"~", []byte(text), 0o600))
	must(t, os.Rename(file+"~", file))
}

func newSite(t *testing.T, text string) *site {
	dir := t.TempDir()
	o := Options{configs.Loader{File: filepath.Join(dir, "sluice.yaml")}, filepath.Join(dir, "good.json")}
	replace(t, o.Loader.File, text)
	return start(t, o)
}

func start(t *testing.T, o Options) *site {
	t.Helper()
	r, err := Open(o)
	must(t, err)
	s := &site{Reloader: r, t: t, options: o, core: core(r.Config()), applied: make(chan configs.Upstream, 32)}
	r.Attach(s, slog.New(slog.DiscardHandler))
	return s
}

func (s *site) run(f func(context.Context) error) {
	ended := make(chan error)
	go func() { ended <- f(s.t.Context()) }()
	s.t.Cleanup(func() { must(s.t, <-ended) })
}

// judged runs a test in virtual time, in which nobody watches files.
func judged(t *testing.T, host string, f func(*testing.T, *site)) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t, leadingTo(host))
		s.run(s.judge)
		f(t, s)
	})
}

func (s *site) reload(text string) *Trial {
	s.t.Helper()
	replace(s.t, s.loader.File, text)
	outcome, err := s.Reload(s.t.Context(), nil)
	must(s.t, err)
	return outcome.Trial
}

func (s *site) want(host string, trouble bool) {
	s.t.Helper()
	believed := core(s.Config()).URL
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.core.URL != "nats://"+host || believed != s.core.URL || (s.Trouble() != nil) != trouble {
		s.t.Errorf("leads to %s, believes %s, want %s; trouble: %v", s.core.URL, believed, host, s.Trouble())
	}
}

func (s *site) next() configs.Upstream {
	s.t.Helper()
	select {
	case u := <-s.applied:
		return u
	case <-time.After(time.Minute):
		s.t.Fatal("nothing is applied")
		return configs.Upstream{}
	}
}

func TestARefusedReloadChangesNothingAndSaysWhy(t *testing.T) {
	s := newSite(t, leadingTo("a"))
	for text, why := range map[string]string{
		leadingTo("b") + "data: /b": "restart to apply", leadingTo("b") + "lgo: {}": "unknown key", "\n": "is empty",
		leadingTo("held"): "drain it", leadingTo("broken"): "no such CA", "log: {level: warn}": "missing from the new configuration",
	} {
		replace(t, s.loader.File, text)
		if _, err := s.Reload(t.Context(), nil); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%q: %v", text, err)
		}
		s.want("a", true)
	}
	s.reload(leadingTo("a"))
	s.want("a", false)
}

func TestDiffChangesNothing(t *testing.T) {
	s := newSite(t, leadingTo("a"))
	if p := s.Diff(Candidate{"x.yaml", []byte(leadingTo("held"))}); len(p.Changes) != 1 || len(p.Effects) != 1 || p.Refused != "drain it" {
		t.Errorf("%+v", p)
	}
	replace(t, s.loader.File, leadingTo("b"))
	if p := s.Diff(Candidate{}); len(p.Changes) != 1 || p.Refused != "" {
		t.Errorf("%+v", p)
	}
	s.want("a", false)
}

func TestWhatBreaksAnUpstreamIsRolledBackAndStaysSo(t *testing.T) {
	judged(t, "a", func(t *testing.T, s *site) {
		must(t, s.reload(leadingTo("b")).Wait(t.Context()))
		began, trial := time.Now(), s.reload(leadingTo("down"))
		s.want("down", false)
		if err := trial.Wait(t.Context()); err == nil || !strings.Contains(err.Error(), "rolled back") || time.Since(began) != 30*time.Second {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
		s.filesChanged(t.Context())
		s.want("b", true)
		start(t, s.options).want("b", true)

		_, err := s.Reload(t.Context(), new(time.Duration))
		must(t, err)
		time.Sleep(time.Hour)
		s.want("down", false)
		start(t, s.options).want("down", false)
	})
}

func TestAnUpstreamThatWasOfflineIsNoReasonToRollBack(t *testing.T) {
	judged(t, "down-1", func(_ *testing.T, s *site) {
		s.reload(leadingTo("down-2"))
		time.Sleep(time.Hour)
		s.want("down-2", false)
	})
}

func TestAConfigurationOnTrialIsNeverTheLastGoodOne(t *testing.T) {
	judged(t, "a", func(t *testing.T, s *site) {
		first := s.reload(leadingTo("down-1"))
		time.Sleep(20 * time.Second)
		second := s.reload(leadingTo("down-2"))
		if first.Wait(t.Context()) == nil || second.Wait(t.Context()) == nil {
			t.Error("one has passed")
		}
		s.want("a", true)
	})
}

func TestACommandBehindTheWatchHearsTheVerdict(t *testing.T) {
	judged(t, "a", func(t *testing.T, s *site) {
		replace(t, s.loader.File, leadingTo("down"))
		s.filesChanged(t.Context())
		time.Sleep(10 * time.Second)
		if trial := s.reload(leadingTo("down")); trial.Left != 20*time.Second || trial.Wait(t.Context()) == nil {
			t.Errorf("%+v", trial)
		}
	})
}

func TestAStartWithABadFileTakesTheLastGoodOne(t *testing.T) {
	s := newSite(t, leadingTo("a"))
	s.reload(leadingTo("b") + "reload: {window: 0s}")
	s.reload(leadingTo("on-trial"))
	if info, err := os.Stat(s.options.LastGood); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	for _, text := range []string{"", "\x00\x00", "sidecar: {ups"} {
		replace(t, s.loader.File, text)
		start(t, s.options).want("b", true)
	}
	must(t, os.Truncate(s.options.LastGood, 30))
	start(t, s.options).want("a", true)
	if _, err := Open(Options{Loader: s.loader}); err == nil {
		t.Error("started with nothing to fall back on")
	}
}

// After an upgrade, both the file and the last good configuration may have a key that has been renamed.
func TestAFileWithAnOldKeyRunsOnlyAsTheLastGoodOne(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	replace(t, token, "one")
	current := leadingTo(`a, token: "${file:`+token+`}"`) + "sidecar.routes: [{topics: [t], upstream: core}]\n"
	old := strings.Replace(current, "routes", "lanes", 1)
	o := newSite(t, current).options
	must(t, openKeeper(o.LastGood).write(kept{Text: []byte(old)}))
	replace(t, o.Loader.File, old)
	const advice = "write sidecar.routes"
	if _, err := Open(Options{Loader: o.Loader}); err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("without a last good configuration: got %v, want %q", err, advice)
	}

	// Overlays and new secrets apply on top of the saved text, but the file stays rejected.
	s := start(t, o)
	_, err := s.SetOverlay(OverlayStep{Overlay: configs.Overlay{Name: "overlay 1", Text: "sidecar.streams: [{name: s, topics: [t]}]"}})
	must(t, err)
	replace(t, token, "another")
	_, err = s.Reload(t.Context(), nil)
	for _, got := range []error{err, start(t, o).Trouble()} {
		if got == nil || !strings.Contains(got.Error(), advice) {
			t.Errorf("got %v, want %q", got, advice)
		}
	}
	if c := s.Config(); c.Sidecar.Lanes[0].Topics[0] != "t" || len(c.Sidecar.Streams) != 1 || core(c).Token != "another" {
		t.Errorf("got the routes %v, the streams %v and the token %q; want t, s and another", c.Sidecar.Lanes, c.Sidecar.Streams, core(c).Token)
	}

	replace(t, o.Loader.File, current)
	_, err = s.Reload(t.Context(), nil)
	must(t, err)
	s.want("a", false)
	if got := openKeeper(o.LastGood).kept.Text; string(got) != current {
		t.Errorf("the last good configuration is %q, want %q", got, current)
	}
}

func TestSecretsRotateWhileTheFileIsRefused(t *testing.T) {
	fixture.Slow(t)
	token := filepath.Join(t.TempDir(), "token")
	replace(t, token, "one\n")
	s := newSite(t, leadingTo(`a, token: "${file:`+token+`}"`))
	s.run(s.Run)
	replace(t, s.loader.File, "lgo: {}")
	for _, secret := range []string{"two", "three"} {
		replace(t, token, secret)
		for s.next().Token != secret {
			t.Log("an earlier secret is applied again")
		}
	}
	s.want("a", true)
}

func TestAMissingSecretIsReportedUntilItIsBack(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	replace(t, token, "one")
	s := newSite(t, leadingTo(`a, token: "${file:`+token+`}"`))
	for _, restored := range []string{"one", "two"} {
		must(t, os.Remove(token))
		s.filesChanged(t.Context())
		if err := s.SecretsError(); err == nil || !strings.Contains(err.Error(), token) {
			t.Errorf("without the file: %v", err)
		}
		replace(t, token, restored)
		s.filesChanged(t.Context())
		must(t, s.SecretsError())
	}
}

func TestWithoutTheWatchAFileWaitsToBeAskedFor(t *testing.T) {
	s := newSite(t, leadingTo("a")+"reload: {watch: false}")
	replace(t, s.loader.File, leadingTo("b"))
	s.filesChanged(t.Context())
	s.want("a", false)
}

// Kubernetes swaps a directory behind a symbolic link: the file itself sees no event.
func TestTheWatchFollowsASwappedLink(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	swap := func(host string) {
		must(t, os.Mkdir(filepath.Join(dir, host), 0o700))
		replace(t, filepath.Join(dir, host, "sluice.yaml"), leadingTo(host))
		must(t, os.Symlink(host, filepath.Join(dir, "..next")))
		must(t, os.Rename(filepath.Join(dir, "..next"), filepath.Join(dir, "..data")))
	}
	swap("a")
	must(t, os.Symlink("..data/sluice.yaml", filepath.Join(dir, "sluice.yaml")))
	s := start(t, Options{Loader: configs.Loader{File: filepath.Join(dir, "sluice.yaml")}})
	s.run(s.Run)
	for _, host := range []string{"b", "c"} {
		swap(host)
		if got := s.next().URL; got != "nats://"+host {
			t.Fatal(got)
		}
	}
}

func TestARollBackDiscardsNoStream(t *testing.T) {
	judged(t, "a", func(t *testing.T, s *site) {
		s.reload(strings.Replace(leadingTo("a"), "{", "{removed_streams: {discard: [logs]}, ", 1))
		if s.reload(leadingTo("down")).Wait(t.Context()) == nil || len(s.Config().Sidecar.RemovedStreams.Discard) > 0 {
			t.Errorf("in force: %+v", s.Config().Sidecar.RemovedStreams)
		}
	})
}

func TestLastGoodCopyKeepsPlaceholders(t *testing.T) {
	o := newSite(t, leadingTo("a")).options
	o.Loader.Environ = []string{"HUB=b"}
	replace(t, o.Loader.File, "\ufeff"+leadingTo("${HUB}"))
	start(t, o).want("b", false)
	o.Loader.Environ = []string{"HUB=c"}
	for _, text := range []string{"\ufeff", "\xff\xfe\r\x00\n\x00", leadingTo("${UNSET}")} {
		replace(t, o.Loader.File, text)
		start(t, o).want("c", true)
	}
}
