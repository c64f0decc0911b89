package reload

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const (
	asSlave  = "sidecar.replication: {role: slave, id: 1, master: '127.0.0.1:1', min_in_sync: 2}\n"
	asMaster = "sidecar.replication: {role: master, id: 1, master: '', min_in_sync: 1}\n"
)

func (s *site) wantPromoted() {
	s.t.Helper()
	if _, r, _ := s.Config().Replicated(); r.Role != configs.ReplicationMaster || r.Master != "" || r.MinInSync != 1 {
		s.t.Errorf("in force: %+v", r)
	}
}

func TestRollBackKeepsTheReplicationRole(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		token := filepath.Join(t.TempDir(), "token")
		replace(t, token, "one")
		s := newSite(t, leadingTo(`a, token: "${file:`+token+`}"`)+asSlave)
		s.run(s.judge)
		if s.reload(leadingTo("down")+asMaster).Wait(t.Context()) == nil {
			t.Fatal("the trial passed")
		}
		s.want("a", true)
		s.wantPromoted()

		// A new secret makes the reloader parse the old text again.
		replace(t, token, "two")
		s.filesChanged(t.Context())
		if have := core(s.Config()).Token; have != "two" {
			t.Errorf("token %q", have)
		}
		s.wantPromoted()

		restarted := start(t, s.options)
		restarted.want("a", true)
		restarted.wantPromoted()
	})
}

func TestRoleChangeAloneHasNoTrial(t *testing.T) {
	s := newSite(t, leadingTo("a")+asSlave)
	if trial := s.reload(leadingTo("a") + asMaster); trial != nil {
		t.Errorf("%+v", trial)
	}
	s.wantPromoted()
}

func TestLastGoodHasTheRoleOfAConfigurationOnTrial(t *testing.T) {
	s := newSite(t, leadingTo("a")+asSlave)
	s.reload(leadingTo("on-trial") + asMaster)
	for _, text := range []string{"", "sidecar: {ups", "lgo: {}", asMaster + "lgo: {}", "sidecar.replication.role: slav"} {
		replace(t, s.loader.File, text)
		restarted := start(t, s.options)
		restarted.want("a", true)
		restarted.wantPromoted()
	}
	must(t, os.Remove(s.loader.File))
	start(t, s.options).wantPromoted()
}

func TestLastGoodIsNotUsedAgainstTheRoleInTheFile(t *testing.T) {
	for _, good := range []string{asMaster, ""} {
		s := newSite(t, leadingTo("a")+good)
		replace(t, s.loader.File, leadingTo("a")+asSlave+"lgo: {}")
		_, err := Open(s.options)
		if err == nil || !strings.Contains(err.Error(), "unknown key") || !strings.Contains(err.Error(), `role: is "slave", so the last good`) {
			t.Errorf("after %q: %v", good, err)
		}
	}
}
