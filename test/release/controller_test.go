//go:build release

package release

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/sockets"
)

// TestControllerUpgrade stops or kills all released controllers, and continues their state with the
// current binary. Some records are in Raft's snapshot, and one is only in the log after it.
func TestControllerUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, since(secondRelease), func(t *testing.T, released *version) {
		voters := newControllers(t, 3, "")
		brokers := newElectedBrokers(t, 2, voters)
		startAll(released, slices.Concat(voters, brokers))
		initControllers(t, voters)
		slave, slaves := awaitInSync(t, brokers) // their roles after the promotion
		master := slaves[0]
		released.run(t, "replica", "promote", "--data", master.data) // for a term and a master that no first election gives
		awaitInSync(t, brokers)
		connect(t, master.rocketmq, admin).createTopics(1, "orders")
		connect(t, master.rocketmq, admin).send("orders", "before")

		const groups, changes = 43, 24 // a snapshot needs 1024 entries
		simulateGroups(t, voters, "early", groups, changes)
		for _, m := range voters {
			m.awaitSaved(filepath.Join("controller", "raft.db"), `"ConfigurationIndex"`)
		}
		simulateGroups(t, voters, "late", 1, changes)
		var before []groupRecord
		eventually(t, func() (err error) {
			before, err = agreedRecords(voters)
			finished := slices.DeleteFunc(slices.Clone(before), func(r groupRecord) bool { return r.setVersion < changes })
			if err == nil && (len(finished) != groups+1 || len(before) != groups+2 || before[0].master != 2 || len(before[0].inSync) != 2) {
				err = fmt.Errorf("the released controllers have the records %+v", before)
			}
			return err
		})

		for i, m := range voters {
			shutdowns[i%len(shutdowns)].stop(m.Child)
		}
		if released != newest { // its brokers cannot stay connected
			master.Kill()
			slave.Kill()
			before[0].master = 0
		}
		startAll(current, voters)
		awaitVoters(t, voters)
		eventually(t, func() error {
			after, err := agreedRecords(voters)
			if err == nil && !slices.EqualFunc(after, before, groupRecord.continues) {
				err = fmt.Errorf("the records are\n%+v\nand were\n%+v", after, before)
			}
			return err
		})

		// The upgraded controllers can write: they elect the successor of a released master.
		if released == newest {
			master.Kill()
		} else {
			slave.start(current)
		}
		successor, _ := awaitInSync(t, []*member{slave})
		broker := connect(t, successor.rocketmq, admin)
		broker.send("orders", "after")
		broker.expect("orders", "before", "after")
	})
}

// awaitVoters waits until each voter knows a Raft leader, and finds all voters with their state.
func awaitVoters(t *testing.T, voters []*member) {
	t.Helper()
	for _, m := range voters {
		eventually(t, func() error {
			s, err := m.controllerStatus()
			if err == nil && (s.Leader == "" || s.ReachableVoters() != len(voters)) {
				err = fmt.Errorf("%s has the status %+v", m.name, s)
			}
			return err
		})
	}
}

// A groupRecord is the stored part of a group's status.
type groupRecord struct {
	group            string
	term, setVersion int64
	master           int64 // 0 while it is not running
	inSync           []election.Member
}

// continues reports whether r equals an earlier record, apart from progress that running replicas have reported since.
func (r groupRecord) continues(earlier groupRecord) bool {
	r.inSync = slices.Clone(r.inSync)
	for i := range min(len(r.inSync), len(earlier.inSync)) {
		if m, was := &r.inSync[i], earlier.inSync[i]; m.Client != "" && m.Saved.Compare(was.Saved) > 0 {
			m.Saved = was.Saved
		}
	}
	return reflect.DeepEqual(r, earlier)
}

// agreedRecords returns the records, sorted by group, if all voters have the same.
func agreedRecords(voters []*member) (agreed []groupRecord, err error) {
	for i, m := range voters {
		s, err := m.controllerStatus()
		if err != nil {
			return nil, err
		}
		var records []groupRecord
		for _, g := range s.Groups {
			record := groupRecord{group: g.Group, term: g.Term, setVersion: g.SetVersion}
			for _, r := range g.Replicas {
				if r.Master && r.Client != "" { // not simulated
					record.master = r.ID
				}
				if r.InSync {
					record.inSync = append(record.inSync, r.Member)
				}
			}
			records = append(records, record)
		}
		if i > 0 && !reflect.DeepEqual(records, agreed) {
			return nil, fmt.Errorf("%s has the records\n%+v\nand %s has\n%+v", m.name, records, voters[0].name, agreed)
		}
		agreed = records
	}
	return agreed, nil
}

// simulateGroups fills the Raft log faster than real replicas can. The master of each group changes
// its in-sync set until that has the given version, and then disconnects.
func simulateGroups(t *testing.T, voters []*member, prefix string, groups int, setVersion int64) {
	ctx, disconnect := context.WithCancel(t.Context())
	var connected, changing sync.WaitGroup
	defer connected.Wait()
	defer disconnect()
	for i := range groups {
		name := fmt.Sprint(prefix, "-", i)
		copies := []election.Copy{{ID: 1, Store: name + "-a"}, {ID: 2, Store: name + "-b"}}
		for _, self := range copies {
			var known atomic.Pointer[election.Record]
			known.Store(&election.Record{})
			client := election.NewClient(election.ClientOptions{
				Controllers: peerAddresses(voters),
				Dial: func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := wire.Security{}.DialController(ctx, sockets.OrSystem(nil), address)
					if err != nil {
						return nil, err
					}
					return &timedViews{Conn: conn}, nil
				},
				Report: func() election.Report {
					record := known.Load()
					r := election.Report{Group: name, Member: election.Member{Copy: self}, Term: record.Term, LatestTerm: record.Term}
					r.Incarnation = "simulated"
					r.Master = record.Master == self
					r.Served = record.Term > 0 && !r.Master
					if r.Master && record.InSync.Version < setVersion {
						r.Proposal = &election.Set{Version: record.InSync.Version + 1, Copies: copies}
					}
					return r
				},
			})
			connected.Go(func() { client.Run(ctx) })
			changing.Go(func() {
				for last := known.Load(); last.InSync.Version < setVersion; last = known.Load() {
					view, err := client.Await(bounded(t), func(view election.View) bool { return view.Record.Version > last.Version })
					if err != nil {
						t.Errorf("cannot change the in-sync set of %s after version %d: %v", name, last.InSync.Version, err)
						return
					}
					known.Store(&view.Record)
					if view.Record.Master == self || view.Record.Term != last.Term {
						client.Notify()
					}
				}
			})
		}
	}
	changing.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// A timedViews adds the time to each view of a controller. The working tree's client would refuse an old one without it.
type timedViews struct {
	net.Conn
	unread bytes.Buffer
}

func (c *timedViews) Read(p []byte) (int, error) {
	if c.unread.Len() == 0 {
		if err := c.readFrame(); err != nil {
			return 0, err
		}
	}
	return c.unread.Read(p)
}

func (c *timedViews) readFrame() error {
	var length uint32
	if err := binary.Read(c.Conn, binary.BigEndian, &length); err != nil {
		return err
	}
	text := make([]byte, length)
	if _, err := io.ReadFull(c.Conn, text); err != nil {
		return err
	}
	if length > 0 && !bytes.Contains(text, []byte(`"time":`)) { // an empty frame repeats the last one
		text = append([]byte(`{"time":1,`), text[1:]...)
	}
	c.unread.Write(binary.BigEndian.AppendUint32(nil, uint32(len(text))))
	c.unread.Write(text)
	return nil
}
