package enroll

import (
	"crypto/x509"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestApplicationsTrustOnlyListenersAndFollowRotations(t *testing.T) {
	trusts := func(issuer *Authority, raw [][]byte, host string) bool {
		root, errRoot := issuer.ApplicationRoot()
		chain, errChain := parseChain(raw)
		fixture.Must(t, errRoot, errChain)
		o := x509.VerifyOptions{DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
		o.Roots.AppendCertsFromPEM(root)
		for _, cert := range chain[1:] {
			o.Intermediates.AddCert(cert)
		}
		_, err := chain[0].Verify(o)
		return err == nil
	}
	var all []*Authority
	last := new(Authority)
	for range 3 {
		next, err := last.Rotate()
		fixture.Must(t, err)
		last, err = ParseAuthority(next.PEM())
		fixture.Must(t, err)
		all = append(all, last)
	}
	rotated, errRotated := last.ListenerCertificate([]string{"core"})
	retired, errRetired := last.Retire().ListenerCertificate([]string{"core"})
	edge, errEdge := last.sign(edgeTemplate(Identity{Edge: "core"}, never), publicOf(newKey()))
	fixture.Must(t, errRotated, errRetired, errEdge)
	for i, a := range all {
		got := [...]bool{trusts(a, rotated.Certificate, "core"), trusts(a, retired.Certificate, "core"), trusts(a, rotated.Certificate, "other"), trusts(a, edge, "")}
		if got != [...]bool{true, a == last, false, false} {
			t.Errorf("root %d trusts the rotated core, the retired one, another host, an edge: %v", i, got)
		}
	}
}
