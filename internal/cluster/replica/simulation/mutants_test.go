package simulation

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A mutation removes a safeguard from the product. TestMutations, which has the build tag mutation, runs them.
type mutation struct {
	name string
	// file is relative to internal/cluster/. The text from occurs in it once.
	file, from, to string
	// violation matches the start of the expected failure.
	violation string
}

const anyLoss = "two masters|two messages|data is lost|the in-sync set is wrong"

var mutations = []mutation{
	{
		"the master commits on less than a quorum", "replica/quorum.go",
		"|| quorum == 1:", "|| quorum >= 1:", anyLoss,
	},
	{"the master proposes a set that lags", "replica/quorum.go", "!s.proven(next)", "false", anyLoss},
	{"an election hears too few", "election/candidates.go", "set.Quorum + 1", "set.Quorum", anyLoss},
	{"an election fences nobody", "election/candidates.go", "r.Fenced && (r.LatestTerm > s.record.Term || s.led(r))", "true", anyLoss},
	{"a restored member counts", "election/candidates.go", "r.Saved.Compare(s.record.Member(r.Copy).Saved) < 0", "false", anyLoss},
	{"a restarted member does not wait for the others", "election/decide.go", "case s.gathering && ", "case false && ", anyLoss},
	{
		"the master shrinks the set without consent", "replica/quorum.go",
		"err := s.store.write(ctx, next)", "_ = s.store.write(ctx, next); var err error", anyLoss,
	},
	{
		"the controller accepts a stale term's proposal", "election/decide.go",
		"func (s *situation) accept() *Record {", `func (s *situation) accept() *Record {
			for _, r := range s.alive {
				if next := s.record; r.Proposal != nil && r.Term < next.Term && !slices.Equal(r.Proposal.Copies, next.InSync.Copies) {
					next.InSync = Set{next.InSync.Version + 1, r.Proposal.Copies, 0}
					return s.finish(next)
				}
			}`, anyLoss,
	},
	{
		"the controller elects outside the set", "election/candidates.go",
		`s.record.InSync.Has(r.Copy) && !s.wentBack(r)`, "!s.wentBack(r)", anyLoss,
	},
	{"a replica asks no peer for damaged records", "replica/repair.go", "addresses := r.addresses()", "addresses := r.addresses()[:0]", anyLoss + "|replica. returns offset"},
	{
		"a wiped controller founds a cluster although its peers have one", "controller/init.go",
		"case other < 0:", "case other < 0, true:", "two clusters",
	},
	{
		"one replica's limits delete", "deletion/deletion.go",
		"return limits[len(limits)/2]", "return limits[0]", "deleted too early",
	},
	{
		"a slave keeps a diverged tail", "replica/wire/hello.go",
		"min(h.Epochs[i+1].Start, h.End)", "h.End", anyLoss + "|no progress",
	},
	{
		"a slave does not truncate", "replica/join.go",
		"spool.OpenRewound(o, offset, tombstones, theirs.Start)", "spool.Open(o)", anyLoss + "|no progress",
	},
	{
		"a slave acknowledges before it flushes", "replica/receiver.go",
		"flushed, err := c.store.spool.FlushLocal(ctx)", "flushed, err := c.store.spool.End(), ctx.Err()", anyLoss,
	},
	{
		"a save does not wait for the slaves", "replica/set.go",
		"limit.sequence = min(limit.sequence, m.acked.sequence)", "", anyLoss,
	},
	{
		"a master that only lost the controllers is replaced", "election/decide.go",
		"master == nil && s.masterServes()", "false", "an election without a fault|.* although only controllers had faults",
	},
}

// A testedMutation is in code that the simulation lacks, or needs too rare a schedule. A named test notices it.
type testedMutation struct {
	mutation
	// dir is relative to internal/cluster/, and the mutation's violation names the test.
	dir string
}

var testedMutations = []testedMutation{
	{mutation{
		"an election among restarted members ignores the length of the log", "election/candidates.go",
		"cmp.Compare(b.End, a.End), ", "", "TestDecisionsWithQuorumsAndRestores",
	}, "election"},
	{mutation{
		"the dispatcher does not verify records", "../../spool/internal/consumequeue/dispatch.go",
		"Verify: s.dir.HasPeers,", "", "TestDispatcherWaitsForARecordWithADamagedQueueOffset",
	}, "../../spool"},
	{mutation{
		"the master commits before all logs are aligned", "replica/set.go",
		" || !s.aligned {", " {", "TestNewMasterCommitsNothingWhileAListedLogIsUnchecked",
	}, "replica"},
	{mutation{
		"an offset reset leaves no fence", "../../broker/offsets/fence.go",
		"if t.o.Replicated {", "if false {", "TestOlderCommitOfASlaveUndoesNothing",
	}, "../../broker/offsets"},
	{mutation{
		"a replica does not verify its state files", "replica/stateproof.go",
		"return r.o.Verifiers.Lost(r.o.Store.FS, r.o.Store.Dir, expected)", "return nil", "TestStoppedSlaveNoticesLostState",
	}, "replica"},
	{mutation{
		"a former master relays nothing", "../../broker/masterrelay.go",
		"case !findsMaster(req) && ", "case false && ", "TestFormerMasterRelaysSendsInOrder",
	}, "../../cmd/internal/node"},
}

// apply returns the path of the file and its mutated source.
func (m mutation) apply(t *testing.T) (path, source string) {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("..", "..", m.file))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(text), m.from); n != 1 {
		t.Fatalf("%s has %q %d times, want once; update the mutation", m.file, m.from, n)
	}
	return path, strings.Replace(string(text), m.from, m.to, 1)
}

// TestMutantsMatchTheSource notices a change of the product that outdates a mutation.
func TestMutantsMatchTheSource(t *testing.T) {
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) { m.apply(t) })
	}
	for _, m := range testedMutations {
		t.Run(m.name, func(t *testing.T) { m.apply(t) })
	}
}
