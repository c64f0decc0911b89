package enroll

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestEdgeSettlesAmongGatewaysThatDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		restored := newFakeCore(t)
		m, credential := restored.joined(Claims{})
		restored.newest = nil
		hosts := []fakeCore{*restored, *restored, *restored, *restored}
		for _, i := range []int{2, 1, 3} {
			time.Sleep(time.Second)
			hosts[i].rotate()
		}
		renewals := func() (n int) {
			for _, host := range hosts {
				must(t, host.trustedBy(credential.TLS))
				if host.verdictOn(credential) != "" {
					renewed, err := m.Credential(t.Context(), host.apply, nil, credential)
					must(t, err)
					credential, n = renewed, n+1
				}
			}
			return n
		}
		if first, second := renewals(), renewals(); first != 2 || second != 0 {
			t.Errorf("%d renewals, and then %d", first, second)
		}
		restored.renewAged(m)
		if verdict := restored.verdictOn(m.current); verdict != "" || restored.newest.Authority != restored.Fingerprint() {
			t.Errorf("after a renewal at the restored core: %q, %+v", verdict, restored.newest)
		}
	})
}

func TestStrangersShowAndReportNoRetirement(t *testing.T) {
	core := newFakeCore(t)
	_, own := core.joined(Claims{})
	_, foreign := newFakeCore(t).joined(Claims{})
	if core.RetiredBy(chainOf(t, own.TLS)) != nil || core.RetiredBy(chainOf(t, foreign.TLS)) != nil {
		t.Error("the core takes its authority for retired")
	}
	if foreign.ForRetiredGateway(core.trustedBy(foreign.TLS)) != nil {
		t.Error("an edge would show its certificate to another core")
	}
}
