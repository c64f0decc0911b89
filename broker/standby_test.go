package broker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// startReadPair starts a pair whose topic t has ten messages, of which group g has consumed three.
func startReadPair(t *testing.T, changes ...pairOptions) (*testMaster, *testSlave) {
	t.Helper()
	m, slave := startPair(t, changes...)
	m.createTopic("t", 1)
	m.createGroup("g")
	m.sendSome("t", 0, 10)
	m.commitAndSave(3)
	slave.awaitQueue("t", 10)
	slave.awaitOffset(3)
	return m, slave
}

func (m *testMaster) commitAndSave(offset int64) {
	m.t.Helper()
	m.want(m.commit("t", "g", 0, offset), protocol.Success)
	noError(m.t, m.broker.offsets.Save())
}

func TestStandbyServesConsumers(t *testing.T) {
	m, slave := startReadPair(t, withIndex)
	held := slave.later(protocol.PullMessage, pullHeader("t", 0, 10, "*", time.Minute), nil)
	m.mustSend("t", 0, "KEYS\x01key\x02", "late")
	if got := slave.decodePull(slave.await(held)); !slices.Equal(bodies(got.messages), []string{"late"}) || got.header.SuggestWhichBrokerID != 0 {
		t.Errorf("long poll: %+v", got)
	}
	query := &protocol.QueryMessageRequest{Topic: "t", Key: "key", MaxNum: 1, EndTimestamp: time.Now().Add(time.Hour).UnixMilli()}
	eventually(t, "the slave finds the key", func() bool { return slave.call(protocol.QueryMessage, query, nil).Err() == nil })

	m.stop()
	other := connect(t, slave.addr)
	slave.want(slave.heartbeat("a", "new", subscription("t", "*")), protocol.Success)
	other.want(other.heartbeat("b", "new", subscription("t", "*")), protocol.Success)
	slave.awaitPush("new")
	if members := slave.members("new"); len(members) != 2 {
		t.Errorf("members of a group that the master never saw: %q", members)
	}
	slave.want(slave.commit("t", "new", 0, 4), protocol.Success)
	if offset, _ := slave.committed("t", "new", 0, protocol.Some(false)); offset != 4 {
		t.Errorf("the new group is at %d", offset)
	}
}

func TestStandbyFollowsTheMastersTables(t *testing.T) {
	m, slave := startReadPair(t)
	m.set("maxTransferCountOnMessageInMemory=2")
	eventually(t, "the setting applies", func() bool { return len(slave.pull(pullHeader("t", 0, 0, "*", 0)).messages) == 2 })
	m.set("fileReservedTime=1")
	eventually(t, "the slave's retention agrees", func() bool { return slave.spool.Retention().MaxAge == time.Hour })
	m.want(m.setMode("t", protocol.ModePop, 0), protocol.Success)
	eventually(t, "the mode is known", func() bool { return strings.Contains(slave.text(protocol.GetAllMessageRequestMode, nil), "POP") })
	m.must(protocol.UpdateAndGetGroupForbidden, &protocol.UpdateGroupForbiddenRequest{Group: "g", Topic: "t", Readable: protocol.Some(false)}, nil)
	eventually(t, "the group is forbidden", func() bool { return slave.pull(pullHeader("t", 0, 0, "*", 0)).code == protocol.NoPermission })
}

func TestStandbyStartsWithDamagedTablesAndLeavesThemAlone(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.Mkdir(filepath.Join(dir, "config"), 0o700))
	for _, file := range []string{topicsFile, groupsFile, modesFile, settingsFile, "consumerOffset.json"} {
		noError(t, os.WriteFile(filepath.Join(dir, "config", file), []byte("{torn"), 0o600))
	}
	slave := startSlave(t, dir)
	if got := slave.config()["brokerPermission"]; got != "6" {
		t.Errorf("brokerPermission is %q", got)
	}
	startMaster(t, t.TempDir(), slave).mustSend("t", 0, "", "a")
	slave.awaitQueue("t", 1)
}

func TestStandbyServesOrRejectsEveryRequest(t *testing.T) {
	m, slave := startReadPair(t)
	m.stop()
	end := slave.spool.End()
	for _, code := range Codes() {
		response := slave.call(code, nil, nil)
		if rejected := strings.Contains(response.Remark, "read-only slave"); rejected == slices.Contains(standbyCodes, code) {
			t.Errorf("%v: %d %q", code, response.Code, response.Remark)
		}
	}
	slave.want(slave.send("t", 0, "", "x"), protocol.ServiceNotAvailable)
	slave.want(slave.call(protocol.EndTransaction, nil, nil), protocol.SlaveNotAvailable)
	slave.want(slave.call(protocol.UpdateAndCreateTopic, topicHeader("u", 1), nil), protocol.SystemError)
	if slave.spool.End() != end {
		t.Error("the standby has appended")
	}
	if _, err := NewStandby(Options{Dir: t.TempDir()}, slave.spool); err == nil {
		t.Error("a standby with id 0 would take the master's place in the routes")
	}
}

func TestStandbyDoesNotRewindAConsumerThatIsAheadOfIt(t *testing.T) {
	m, slave := startReadPair(t)
	m.setLink(linkAlone)
	m.sendSome("t", 0, 5)
	for _, hold := range []time.Duration{0, 20 * time.Millisecond} {
		if got := slave.pull(pullHeader("t", 0, 13, "*", hold)); got.code != protocol.PullNotFound || got.header.NextBeginOffset != 13 {
			t.Errorf("pull ahead of the slave: %+v", got)
		}
	}
	held := slave.later(protocol.PullMessage, pullHeader("t", 0, 13, "*", time.Minute), nil)
	m.setLink(linkSync)
	if got := slave.decodePull(slave.await(held)); len(got.messages) == 0 || got.messages[0].QueueOffset != 13 {
		t.Errorf("once the slave has caught up: %+v", got)
	}
}

func TestCommitsToASlaveReachTheReturningMaster(t *testing.T) {
	m, slave := startReadPair(t)
	m.stop()
	for _, step := range []struct{ commit, want int64 }{{2, 3}, {8, 8}, {1, 3}, {7, 7}} {
		slave.want(slave.commit("t", "g", 0, step.commit), protocol.Success)
		if got, commits := slave.groupOffset(), slave.standby.Commits(); got != step.want || (commits == nil) != (got == 3) {
			t.Errorf("after committing %d: offset %d, want %d; commits %s", step.commit, got, step.want, commits)
		}
	}
	slave.stop()
	slave = startSlave(t, slave.dir)
	m = startMaster(t, m.dir, slave)
	noError(t, m.broker.MergeCommits(slave.standby.Commits()))
	if master, own := m.groupOffset(), slave.groupOffset(); master != 7 || own != 7 {
		t.Errorf("the master has %d and the slave %d, want 7", master, own)
	}
	eventually(t, "the slave drops what the master has", func() bool { return slave.standby.Commits() == nil })
}

func TestPromotedSlaveMergesItsOwnCommits(t *testing.T) {
	fixture.Slow(t)
	for commit, want := range map[int64]int64{7: 7, 12: 10} {
		m, slave := startReadPair(t)
		m.stop()
		slave.want(slave.commit("t", "g", 0, commit), protocol.Success)
		slave.stop()
		if got := startMaster(t, slave.dir, nil).groupOffset(); got != want {
			t.Errorf("committed %d: the promoted master has %d, want %d", commit, got, want)
		}
		if _, err := os.Stat(filepath.Join(slave.dir, "config", slaveOffsetsFile)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the merged file: %v", err)
		}
	}
}

func TestCommitBeyondASlavesLogCountsOnlyForTheSameMaster(t *testing.T) {
	fixture.Slow(t)
	for term, want := range map[int64]int64{0: 13, 1: 10} {
		m, slave := startReadPair(t)
		m.setLink(linkAlone)
		m.sendSome("t", 0, 5) // in term 1 they stand for new messages at offsets that the failover has lost
		m.stop()
		slave.want(slave.commit("t", "g", 0, 13), protocol.Success)
		m = startMaster(t, m.dir, nil, func(o *Options, _ *spool.Options) { o.Replication.StateVersion = term })
		noError(t, m.broker.MergeCommits(slave.standby.Commits()))
		if got := m.groupOffset(); got != want {
			t.Errorf("term %d: the master has %d, want %d", term, got, want)
		}
	}
}

func TestResetAndTopicDeletionSupersedeASlavesCommits(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		change func(*testMaster)
		want   int64
	}{
		"pending reset": {func(m *testMaster) { m.must(protocol.InvokeBrokerToResetOffset, toOffset("g", "t", 0, 5), nil) }, 5},
		"consumed reset": {func(m *testMaster) {
			m.must(protocol.InvokeBrokerToResetOffset, toOffset("g", "t", 0, 0), nil)
			m.pull(pullHeader("t", 0, 0, "*", 0))
			m.commitAndSave(1)
		}, 1},
		"recreated topic": {func(m *testMaster) {
			m.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "t"}, nil)
			noError(m.t, m.slave.spool.ApplyTombstones(m.spool.Tombstones()))
			m.createTopic("t", 1)
			m.sendSome("t", 0, 10)
			m.commitAndSave(4)
		}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			m, slave := startReadPair(t)
			slave.want(slave.commit("t", "g", 0, 8), protocol.Success)
			commits := slave.standby.Commits()
			c.change(m)
			noError(t, m.broker.MergeCommits(commits))
			if got := m.groupOffset(); got != c.want {
				t.Errorf("the master has %d, want %d", got, c.want)
			}
			slave.awaitOffset(c.want)
			if commits := slave.standby.Commits(); commits != nil {
				t.Errorf("the slave keeps %s", commits)
			}
		})
	}
}

func TestMergeCommitsRejectsBadInput(t *testing.T) {
	m, _ := startReadPair(t)
	for _, bad := range []string{"{", `[{"topic":"t","group":"g","offset":-1}]`, `[{"topic":"t","group":"a@b","offset":5}]`, strings.Repeat(" ", 1<<20) + "[]"} {
		if m.broker.MergeCommits([]byte(bad)) == nil {
			t.Errorf("%.60q is accepted", bad)
		}
	}
	noError(t, m.broker.MergeCommits([]byte(`[{"topic":"t","group":"g","offset":11},{"topic":"unknown","group":"g","offset":0}]`)))
	if offset, topics := m.groupOffset(), m.broker.offsets.Topics("g"); offset != 3 || len(topics) != 1 {
		t.Errorf("offsets beyond the queues were merged: %d in %q", offset, topics)
	}
}

func TestStandbyWithSlaveReadsSendsGroupsThatKeepUpToTheMaster(t *testing.T) {
	m, slave := startReadPair(t, func(o *Options, _ *spool.Options) { o.SlaveReads = true })
	config := protocol.NewSubscriptionGroupConfig("g")
	config.BrokerID = 1
	m.want(m.callJSON(protocol.UpdateAndCreateSubscriptionGroup, config), protocol.Success)
	eventually(t, "the slave has the group", func() bool { g, ok := slave.standby.groups.Get("g"); return ok && g.BrokerID == 1 })
	for p, want := range map[*peer]int64{m.peer: 1, slave.peer: 0} {
		if got := p.pull(pullHeader("t", 0, 0, "*", 0)).header.SuggestWhichBrokerID; got != want {
			t.Errorf("suggested broker %d, want %d", got, want)
		}
	}
}
