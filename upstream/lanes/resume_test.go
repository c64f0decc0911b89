package lanes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/upstream/lanerule"
)

func TestALaneThatReturnsAfterARollBackContinues(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *site, tried *lanerule.Rule)
		sent   int
	}{
		"unchanged":       {func(*site, *lanerule.Rule) {}, 3 + 2},
		"after a restart": {func(s *site, _ *lanerule.Rule) { s.stop(); s.start() }, 3 + 2},
		"corrected":       {func(_ *site, r *lanerule.Rule) { r.Set = []string{"site=a"} }, 3 + 5},
		"with other messages at its offsets": {func(s *site, _ *lanerule.Rule) {
			s.stop()
			saved := filepath.Join(s.dir, "lanes")
			s.dir = s.t.TempDir()
			s.must(os.CopyFS(filepath.Join(s.dir, "lanes"), os.DirFS(saved)))
			s.start()
			s.put("t", "other", 3)
		}, 3 + 5},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				added, good, tried := s.add("added"), s.settings.Rules, lanerule.Rule{Topics: []string{"t"}, Upstream: "added"}
				s.start()
				s.put("t", "", 3)
				s.settings.Rules = []lanerule.Rule{good[0], tried}
				s.reload()
				s.drained()
				s.settings.Rules = good
				s.RollBack(s.settings)
				c.change(s, &tried)
				s.put("t", "", 2)
				s.settings.Rules = []lanerule.Rule{good[0], tried}
				s.reload()
				s.drained()
				want(t, "messages sent", int(added.seen().wire/bodyBytes), c.sent)
			})
		})
	}
}
