package access

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// randomize gives each saved field one of a few values, so that ties are common and later fields are covered.
func randomize(random *rand.Rand, v reflect.Value) {
	switch n := random.IntN(2); {
	case !v.CanSet():
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			randomize(random, field)
		}
	case n == 0:
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		randomize(random, v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		randomize(random, v.Index(0))
		randomize(random, v.Index(1))
	case v.Kind() == reflect.String:
		v.SetString([]string{"a", "b"}[random.IntN(2)])
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(1 + random.Int64N(2))
	}
}

func randomRow(random *rand.Rand) *edgeRow {
	row := new(edgeRow)
	randomize(random, reflect.ValueOf(row).Elem())
	return mergeRows(row, nil)
}

func TestMergeLaws(t *testing.T) {
	fixture.Slow(t)
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		a, b, c := randomRow(random), randomRow(random), randomRow(random)
		ab := mergeRows(a, b)
		edit := b.withoutHosts()
		edit.Hosts = a.Hosts
		updated := stamped(a, &edit, random.Int64N(4)) // by a clock that may be behind
		for law, sides := range map[string][2]*edgeRow{
			"commutative":  {ab, mergeRows(b, a)},
			"associative":  {mergeRows(ab, c), mergeRows(a, mergeRows(b, c))},
			"idempotent":   {mergeRows(ab, b), ab},
			"an edit wins": {mergeRows(a, updated), updated},
			"no edit":      {stamped(a, a, 9), a},
		} {
			if compareJSON(*sides[0], *sides[1]) != 0 {
				t.Fatalf("%s: %+v differs from %+v", law, sides[0], sides[1])
			}
		}
		for _, host := range slices.Concat(a.Hosts, b.Hosts) {
			if got := ab.versionOf(host); got.Generation < host.Generation || host.Revoked && !got.Revoked {
				t.Fatalf("%+v became %+v", host, got)
			}
		}
	}
}

func TestRepeatedJoinUndoesNoUpdate(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 500 {
		backup, join, update := randomRow(random), randomRow(random), randomRow(random)
		join.Hosts = append([]enrollment{{ID: "new", Key: "new"}}, backup.Hosts...)
		update.Hosts = join.Hosts
		current := stamped(stamped(backup, join, random.Int64N(100)), update, random.Int64N(100))
		if got := mergeRows(current, stamped(backup, join, 1000)); !sameRow(current, got) {
			t.Fatalf("%+v became %+v", current, got)
		}
	}
}

func TestMasterThatLacksAnEdgeUndoesNoUpdate(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	updated := &edgeRow{Stamp: 100, Hosts: []enrollment{{ID: "a"}}}
	for range 50 {
		if got := mergeRows(updated, stamped(nil, new(randomRow(random).withoutHosts()), 1000)); !sameRow(updated, got) {
			t.Fatalf("%+v became %+v", updated, got)
		}
	}
}

func TestOldCertificateUndoesNoRevocationOrKey(t *testing.T) {
	current, wiped := newRegistrar(t, t.TempDir()), newRegistrar(t, t.TempDir())
	wiped.control.o.Now = func() time.Time { return time.Now().AddDate(10, 0, 0) }
	old := current.join("a", "k0", "T", enroll.Request{Uses: 1}, "")
	current.replaceKey(old, "k1", "")
	current.revoke(enroll.Revocation{Edge: "a"})
	wiped.apply(enroll.Request{Identity: old}, "")
	old.Authority = "another"
	wiped.apply(enroll.Request{Identity: old}, "")
	want := current.control.edges.Load().View().Get("a")
	if got := mergeRows(want, wiped.control.edges.Load().View().Get("a")); !sameRow(want, got) {
		t.Fatalf("%+v became %+v", want, got)
	}
}
