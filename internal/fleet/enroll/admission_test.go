package enroll

import (
	"fmt"
	"strings"
	"testing"
)

func TestIdentityOfAnAdmission(t *testing.T) {
	const (
		same    = "a [data sales-a] [commands commands-a]"
		another = "a-00000000 [data sales-a sales-a-00000000] [commands commands-a-00000000]"
	)
	held, live := Standing{Taken: true, Held: true}, Standing{Taken: true, Held: true, Live: true}
	for name, c := range map[string]struct {
		applicant  Applicant
		standing   Standing
		edge, want string
	}{
		"free id":              {Applicant{Joining: true}, Standing{}, "", same},
		"taken id":             {Applicant{Joining: true}, held, "", "a-00000000 [data sales-a-00000000] [commands commands-a-00000000]"},
		"token of a dead edge": {Applicant{Joining: true, Named: true}, held, "", same},
		"token of a live edge": {Applicant{Joining: true, Named: true}, live, "", another},
		"clone":                {Applicant{Cause: CauseClone}, held, "", another},
		"lone old backup":      {Applicant{Cause: CauseOutdated}, held, "", same},
		"second old backup":    {Applicant{Cause: CauseOutdated}, live, "", another},
		"revoked":              {Applicant{Cause: CauseRevoked}, Standing{Taken: true}, "", same},
		"replaced":             {Applicant{Cause: CauseReplaced}, held, "", "rescue-00000000 [data sales-a sales-rescue-00000000] [commands commands-rescue-00000000]"},
		"replaced, with --id":  {Applicant{Cause: CauseReplaced}, live, "a", same},
	} {
		c.applicant.Key = Fingerprint(strings.Repeat("A", 43))
		c.applicant.Identity = Identity{Edge: "a", Send: []string{"data", "sales-a"}, Receive: []string{"commands", "commands-a"}}
		id := c.applicant.NewIdentity(c.edge, false, c.standing)
		got := fmt.Sprintf("%s %v %v", id.Edge, id.Send, id.Receive)
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func credentialOf(m *Member) *Credential {
	r := m.saved()
	return &Credential{clientConfig(r.Chain, r.Key, nil)}
}

func TestLateRefusalOfAReplacedKeyIsIgnored(t *testing.T) {
	m := &Member{turn: make(chan struct{}, 1), record: record{Key: newKey()}}
	before := credentialOf(m)
	m.record.Key = newKey()
	m.Observe(t.Context(), before, InUse("a"))
	if err := m.Refusal(); err != nil {
		t.Errorf("the admitted edge reports %v", err)
	}
}

func TestAppealCannotExchangeAnAdmittedKey(t *testing.T) {
	core, admitted, other := newFakeCore(t), publicOf(newKey()), publicOf(newKey())
	req, _, err := core.IssueAdmitted(Identity{Edge: "a"}, nil, Application{Appeal: admitted, Key: other}, core.now)
	must(t, err)
	if req.Identity.Key != fingerprintOf(admitted) {
		t.Error("whoever knows an admitted public key gets a certificate for a key of their own")
	}
}
