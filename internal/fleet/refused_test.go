package fleet

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func emptyTable(t *testing.T) *Table {
	return Open(Options{FS: segment.OS(), Path: filepath.Join(t.TempDir(), "edges.json"), Logger: slog.New(slog.DiscardHandler)})
}

func refusedJoin(edge, token string) enroll.Applicant {
	key := sha256.Sum256([]byte(edge + token))
	return enroll.Applicant{
		Key:      enroll.Fingerprint(base64.RawURLEncoding.EncodeToString(key[:])),
		Identity: enroll.Identity{Edge: edge, Token: token}, Joining: true, Cause: enroll.CauseToken,
	}
}

func TestOneTokenDisplacesOnlyItsOwnHosts(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		table, first, last := emptyTable(t), refusedJoin("first", "a"), refusedJoin("last", "b")
		table.Refuse(first)
		for i := range maxApplicants + 10 {
			time.Sleep(time.Second)
			table.Refuse(refusedJoin(fmt.Sprint(i), "leaked"))
		}
		table.Refuse(last)
		if n := len(table.List()); n != maxApplicants || table.Applicant(first.Key.Short()) == nil || table.Applicant(last.Key.Short()) == nil {
			t.Errorf("%d hosts are listed, want %d with those of the other tokens", n, maxApplicants)
		}
		time.Sleep(incidentShown)
		if n := len(table.List()); n > 0 {
			t.Errorf("%d hosts are listed a day after their last attempts", n)
		}
	})
}

func TestRefusedAndAwaitedHostsDoNotHideAQuietEdge(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		used, unused := emptyTable(t), emptyTable(t)
		used.Touch("a", Peer{})
		unused.Accept("", "a")
		time.Sleep(time.Hour)
		if a := Triage(unused.List())[0]; a.NeedsAttention() {
			t.Errorf("a broker that the edge does not use reports %+v", a.Problems)
		}
		used.Refuse(refusedJoin("a", "t"))
		unused.Refuse(refusedJoin("a", "t"))
		for _, edges := range [][]Edge{Merge(used.List(), unused.List()), Merge(unused.List(), used.List())} {
			if e := edges[0]; len(edges) != 1 || e.State != Quiet || e.Silent != time.Hour || e.Awaited || len(e.RefusedHosts()) != 1 {
				t.Errorf("merged: %+v", edges)
			}
		}
		if found, err := used.Forget("a"); !found || err != nil || len(used.List()) > 0 {
			t.Errorf("Forget: %v, %v; left: %+v", found, err, used.List())
		}
	})
}
