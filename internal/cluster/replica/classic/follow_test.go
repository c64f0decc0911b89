package classic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A slave is a store that follows a scriptedMaster.
type slave struct {
	t         *testing.T
	o         FollowOptions
	stopSpool func() error

	mu       sync.Mutex
	changed  []string
	complete bool
	restarts []int64
}

func newSlave(t *testing.T, m *scriptedMaster) *slave {
	return newSlaveOn(t, m, segment.OS(), t.TempDir())
}

func newSlaveOn(t *testing.T, m *scriptedMaster, fsys segment.FS, dir string) *slave {
	t.Helper()
	s := &slave{t: t}
	store := spool.Options{Dir: dir, FS: fsys, SegmentBytes: testSegment, PlainRecords: true, Role: spool.Follower}
	use := func(sp *spool.Spool, err error) (*spool.Spool, error) {
		if err == nil {
			s.locked(func() { s.o.Spool, s.stopSpool = sp, background(t, sp.Run) })
		}
		return sp, err
	}
	s.o = FollowOptions{
		Network: m.network, Logger: discard, HAAddress: haAddress, BrokerAddress: brokerAddress, FS: fsys, Dir: dir,
		Settings: map[string]string{delayLevelsKey: "1s 90s 24h", lightQueuesKey: "false", nameKey: "broker-a"}, SegmentBytes: testSegment,
		Restart: func(start int64) (*spool.Spool, error) {
			s.locked(func() { s.restarts = append(s.restarts, start) })
			if err := s.stopSpool(); err != nil {
				return nil, err
			}
			return use(spool.OpenEmptyAt(store, start))
		},
		Changed:  func(rel string) { s.locked(func() { s.changed = append(s.changed, rel) }) },
		Progress: func(_ int64, complete bool) { s.locked(func() { s.complete = complete }) },
	}
	_, err := use(spool.Open(store))
	must(t, err)
	return s
}

func (s *slave) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// follow follows for two polls, and returns nil if the connection has lasted. Each step runs after two more.
func (s *slave) follow(steps ...func()) error {
	o := s.o
	stop := background(s.t, func(ctx context.Context) error { return Follow(ctx, o) })
	for _, step := range append(steps, func() {}) {
		synctest.Sleep(2*pollInterval + time.Second/2)
		s.locked(step)
	}
	if err := stop(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// wantLog checks that the slave has exactly the master's records from an offset on.
func (s *slave) wantLog(m *scriptedMaster, from int64) {
	s.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	sp := s.o.Spool
	if start, end, _ := sp.Extent(); start != from || end != int64(len(m.log.data)) || sp.Committed() != end {
		s.t.Fatalf("the slave has [%d, %d), committed to %d; want [%d, %d)", start, end, sp.Committed(), from, len(m.log.data))
	}
	must(s.t, eachRecord(s.t.Context(), sp, from, sp.End(), func(offset int64, rec []byte) {
		if !bytes.HasPrefix(m.log.data[offset:], rec) {
			s.t.Errorf("the record at %d differs", offset)
		}
	}))
	if last := m.reports[len(m.reports)-1]; last != sp.End() {
		s.t.Errorf("the slave reported %d last, want %d", last, sp.End())
	}
}

func (s *slave) file(name string) string {
	s.t.Helper()
	data, err := os.ReadFile(filepath.Join(s.o.Dir, name))
	if !errors.Is(err, fs.ErrNotExist) {
		must(s.t, err)
	}
	return string(data)
}

func TestFollowCopiesTheWholeHistory(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct {
		messages          int
		start, frameBytes int64
	}{{0, 0, 1000}, {1, 0, 7}, {200, 0, 32 << 10}, {200, 0, 333}, {200, 2 * testSegment, testSegment}} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				m := startMaster(t)
				m.edit(func() { m.log.fill(t, "orders", tt.messages); m.start, m.frameBytes = tt.start, tt.frameBytes })
				s := newSlave(t, m)
				for range 2 { // the second connection verifies the last record
					must(t, s.follow())
					s.wantLog(m, tt.start)
				}
				must(t, s.follow(func() { m.edit(func() { m.log.fill(t, "orders", 70) }) }))
				s.wantLog(m, tt.start)
				if got := s.o.Spool.Queue("orders", 0).Max(); got != int64(tt.messages+70) || !s.complete {
					t.Errorf("the queue ends at %d, want %d; complete: %t", got, tt.messages+70, s.complete)
				}
			})
		})
	}
}

func TestFollowResumesAtASegmentEnd(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() { m.log.fill(t, "orders", 100); m.sendLimit = testSegment - 1 })
		s := newSlave(t, m)
		must(t, s.follow())
		if end := s.o.Spool.End(); end != testSegment {
			t.Fatalf("the slave ends at %d", end)
		}
		m.edit(func() { m.sendLimit = 0 })
		must(t, s.follow())
		s.wantLog(m, 0)
	})
}

func TestFollowDerivesTheOtherAddress(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() { m.log.fill(t, "orders", 3) })
		for _, addresses := range [][2]string{{haAddress, ""}, {"", brokerAddress}} {
			s := newSlave(t, m)
			s.o.HAAddress, s.o.BrokerAddress = addresses[0], addresses[1]
			must(t, s.follow())
			s.wantLog(m, 0)
		}
		m.edit(func() { m.config["haListenPort"] = "20000" })
		s := newSlave(t, m)
		s.o.BrokerAddress = ""
		if err := s.follow(); err == nil || !strings.Contains(err.Error(), `haListenPort "20000"`) {
			t.Errorf("with another broker below the HA port: %v", err)
		}
	})
}

func TestDifferentSettingsStopTheSlave(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct{ key, theirs, ours string }{
		{"mappedFileSizeCommitLog", "1073741824", "65536"},
		{"messageDelayLevel", "1s 91s 1d", "1s 90s 24h"},
		{"enableMultiDispatch", "true", "false"},
		{"brokerName", "broker-b", "broker-a"},
		{"enableControllerMode", "true", "false"},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			m := startMaster(t)
			m.edit(func() { m.log.fill(t, "orders", 3) })
			s := newSlave(t, m)
			must(t, s.follow())
			m.edit(func() { m.config[tt.key] = tt.theirs })
			s.o.Discard = true
			err := s.follow()
			if !errors.Is(err, ErrMismatch) || !strings.Contains(err.Error(), tt.theirs) || !strings.Contains(err.Error(), tt.ours) {
				t.Errorf("%s: %v", tt.key, err)
			}
			s.wantLog(m, 0)
		})
	}
}

func TestUnsupportedTopicsStopTheSlave(t *testing.T) {
	for want, create := range map[string]func(m *scriptedMaster){
		"BatchCQ): odd": func(m *scriptedMaster) {
			m.topics["odd"] = protocol.TopicConfig{TopicName: "odd", Attributes: map[string]string{"queue.type": "BatchCQ"}}
		},
		"COMPACTION): odd": func(m *scriptedMaster) {
			m.topics["odd"] = protocol.TopicConfig{TopicName: "odd", Attributes: map[string]string{"cleanup.policy": "COMPACTION"}}
		},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			m := startMaster(t)
			m.edit(func() { m.log.fill(t, "orders", 3) })
			s := newSlave(t, m)
			whileFollowing := s.follow(func() { m.edit(func() { create(m) }) })
			s.o.Discard = true // the refusal must come first
			for _, err := range []error{whileFollowing, s.follow()} {
				if !errors.Is(err, ErrMismatch) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want a mismatch that names %q", err, want)
				}
			}
			s.wantLog(m, 0)
		})
	}
}

func TestSlaveCopiesStaticTopics(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() {
			m.log.fill(t, "orders", 3)
			m.topics["fixed"] = protocol.TopicConfig{TopicName: "fixed"}
			m.static = map[string]protocol.RawBody{"fixed": protocol.RawBody(`{"epoch":7,"hostedQueues":{3:[{"bname":"a","logicOffset":9}]}}`)}
		})
		s := newSlave(t, m)
		must(t, s.follow())
		var file struct {
			Rows        map[string]protocol.TopicConfigAndQueueMapping `json:"topicConfigTable"`
			HasMappings bool                                           `json:"hasMappings"`
		}
		must(t, protocol.Unmarshal([]byte(s.file(topicsFile)), &file))
		if d := file.Rows["fixed"].MappingDetail; !file.HasMappings || d == nil || d.Epoch != 7 || d.HostedQueues[3][0].LogicOffset != 9 {
			t.Errorf("the slave has %s", s.file(topicsFile))
		}
	})
}

func TestAnotherLogStopsTheSlave(t *testing.T) {
	fixture.Slow(t)
	for name, messages := range map[string]int{"shorter": 2, "as long": 3, "longer": 100} {
		fixture.Bubble(t, func(t *testing.T) {
			m := startMaster(t)
			m.edit(func() { m.log.fill(t, "orders", 3) })
			s := newSlave(t, m)
			must(t, s.follow())
			end, tables := s.o.Spool.End(), len(s.changed)
			m.edit(func() { m.log, m.reports = apacheLog{}, nil; m.log.fill(t, "orderz", messages) })
			if err := s.follow(); !errors.Is(err, ErrDiverged) {
				t.Errorf("%s: %v", name, err)
			}
			if s.o.Spool.End() != end || len(bodies(t, s.o.Spool, "orders", 0)) != 3 || len(s.changed) != tables {
				t.Errorf("%s: the store has changed", name)
			}
			m.edit(func() {
				if slices.Contains(m.reports, end) {
					t.Errorf("%s: the slave acknowledged records that it lacks", name)
				}
			})
		})
	}
}

func TestDiscardReplacesAnotherLog(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() { m.log.fill(t, "orders", 30) })
		s := newSlave(t, m)
		must(t, s.follow())
		m.edit(func() { m.log = apacheLog{}; m.log.fill(t, "orders", 2) })
		s.o.Discard = true
		must(t, s.follow())
		s.wantLog(m, 0)
	})
}

func TestEmptySlaveAdoptsACorrectedSegmentSize(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m, dir := startMaster(t), t.TempDir()
		m.edit(func() { m.log.fill(t, "orders", 100) })
		wrong, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 2 * testSegment, Role: spool.Follower})
		must(t, err)
		must(t, wrong.Close())
		s := newSlaveOn(t, m, segment.OS(), dir)
		must(t, s.follow())
		s.wantLog(m, 0)
	})
}

func TestDamageInTheMastersLogIsNotAcknowledged(t *testing.T) {
	for _, at := range []int64{0, 5, 30, 500} { // size, magic number, log offset, body
		fixture.Bubble(t, func(t *testing.T) {
			m := startMaster(t)
			s := newSlave(t, m)
			var damaged int64
			m.edit(func() {
				m.log.fill(t, "orders", 3)
				damaged = m.log.add(t, "orders", 0, strings.Repeat("x", 1000))
				m.log.data[damaged+at] ^= 0x40
			})
			if err := s.follow(); err == nil || !strings.Contains(err.Error(), fmt.Sprint(damaged)) {
				t.Errorf("damage at byte %d: %v", at, err)
			}
			m.edit(func() {
				if slices.Max(m.reports) > damaged || s.o.Spool.End() > damaged {
					t.Errorf("damage at byte %d: reports %v, end %d", at, m.reports, s.o.Spool.End())
				}
			})
		})
	}
}

func TestSlaveFollowsTheMastersRetention(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() { m.log.fill(t, "orders", 200) })
		s := newSlave(t, m)
		must(t, s.follow(func() { m.edit(func() { m.start = testSegment }) }))
		must(t, s.o.Spool.Retain(t.Context()))
		s.wantLog(m, testSegment)

		err := s.follow(func() { m.edit(func() { m.log.fill(t, "orders", 300); m.start = 6 * testSegment }) })
		if err == nil || errors.Is(err, ErrDiverged) {
			t.Fatalf("overtaken by the master's retention: %v", err)
		}
		must(t, s.follow())
		s.wantLog(m, 6*testSegment)
		if !slices.Equal(s.restarts, []int64{6 * testSegment}) {
			t.Errorf("restarted at %v", s.restarts)
		}
	})
}

func TestAcknowledgedRecordsSurviveAPowerCut(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		dir := t.TempDir()
		disk, err := faultfs.New(dir)
		must(t, err)
		images := map[int64]string{}
		m.edit(func() {
			m.log.fill(t, "orders", 1)
			m.onReport = func(offset int64) {
				if images[offset] == "" && len(images) < 8 {
					images[offset] = t.TempDir()
					if err := disk.Crash(rand.New(rand.NewPCG(uint64(offset), 0)), images[offset]); err != nil {
						t.Error(err)
					}
					m.log.fill(t, "orders", 25)
				}
			}
		})
		must(t, newSlaveOn(t, m, disk, dir).follow())
		m.edit(func() { m.onReport = nil })
		if len(images) < 8 {
			t.Fatalf("only %d offsets were reported", len(images))
		}
		for reported, image := range images {
			s := newSlaveOn(t, m, segment.OS(), image)
			if end := s.o.Spool.End(); end < reported {
				t.Errorf("reported %d, but a power cut leaves %d", reported, end)
			}
			must(t, s.follow())
			s.wantLog(m, 0)
		}
	})
}

func TestTablesWaitForTheLog(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() {
			m.log.fill(t, "orders", 10)
			m.sendLimit = int64(len(m.log.data)) - 1
			for i := range 2*pageRows + 1 {
				m.topics[fmt.Sprint("t", i)] = protocol.TopicConfig{TopicName: fmt.Sprint("t", i)}
			}
		})
		s := newSlave(t, m)
		const moved = `{"offsetTable":{"orders@billing":{0:9}}}`
		must(t, s.follow(func() {
			if len(s.changed) > 0 || s.complete || s.file(offsetsFile) != "" {
				t.Errorf("before the log is complete, the slave installed %v", s.changed)
			}
			m.edit(func() { m.sendLimit = 0 })
		}, func() {
			want := []string{topicsFile, groupsFile, timerWheelFile, offsetsFile, delayFile, modesFile, timerCheckFile, timerMetricsFile}
			if !slices.Equal(s.changed, want) || !s.complete {
				t.Errorf("installed %v, want %v once", s.changed, want)
			}
			m.edit(func() { m.bodies[protocol.GetAllConsumerOffset] = moved })
		}, func() {
			m.edit(func() { m.bodies[protocol.GetAllConsumerOffset] = `{}`; m.log.fill(t, "orders", 1) })
		}))
		s.wantLog(m, 0)
		if got := s.file(offsetsFile); got != moved {
			t.Errorf("after a bad response, the offsets are %s", got)
		}
		var topics protocol.TopicConfigSerializeWrapper
		var groups protocol.SubscriptionGroupWrapper
		must(t, protocol.Unmarshal([]byte(s.file(topicsFile)), &topics), protocol.Unmarshal([]byte(s.file(groupsFile)), &groups))
		if len(topics.TopicConfigTable) != 2*pageRows+2 || groups.ForbiddenTable["billing"]["orders"] != 4 || len(groups.SubscriptionGroupTable) != 1 {
			t.Errorf("%d topics, groups %+v", len(topics.TopicConfigTable), groups)
		}
	})
}

func TestPagesOfTwoVersionsAreNotMixed(t *testing.T) {
	total := protocol.Some[int32](2)
	pages := []page[int]{
		{protocol.DataVersion{Counter: 1}, map[string]int{"deleted": 1}, total},
		{protocol.DataVersion{Counter: 2}, map[string]int{"a": 1}, total},
		{protocol.DataVersion{Counter: 2}, map[string]int{"b": 2}, total},
	}
	var firsts []int32
	all, err := fetchPages(func(first protocol.Opt[int32], _ string) (page[int], error) {
		firsts = append(firsts, first.Value)
		return pages[len(firsts)-1], nil
	})
	if err != nil || !maps.Equal(all.rows, map[string]int{"a": 1, "b": 2}) || !slices.Equal(firsts, []int32{0, 1, 1}) {
		t.Errorf("rows %v after requests for %v: %v", all.rows, firsts, err)
	}
}

func TestPowerCutLeavesEachTableWhole(t *testing.T) {
	dir := t.TempDir()
	disk, err := faultfs.New(dir)
	must(t, err)
	in := newInstaller(disk, dir, func(string) {})
	version := func(text string) []table {
		return []table{{timerWheelFile, nil}, {offsetsFile, []byte(text)}, {timerCheckFile, []byte(text)}}
	}
	must(t, in.install(version("1")))
	for _, texts := range [][2]string{{"1", "2"}, {"2", "3"}} {
		var images []string
		disk.SetHook(func(faultfs.Op) *faultfs.Fault {
			images = append(images, t.TempDir())
			must(t, disk.Crash(rand.New(rand.NewPCG(uint64(len(images)), 0)), images[len(images)-1]))
			return nil
		})
		must(t, in.install(version(texts[1])))
		for _, image := range images {
			var offsets string
			_, _, loadErr := segment.NewStateFile(segment.OS(), filepath.Join(image, offsetsFile)).Load(func(data []byte) error { offsets = string(data); return nil })
			timer, readErr := os.ReadFile(filepath.Join(image, timerCheckFile))
			_, markerErr := os.Stat(filepath.Join(image, timerWheelFile))
			must(t, loadErr, readErr, markerErr)
			if !slices.Contains(texts[:], offsets) || !slices.Contains(texts[:], string(timer)) {
				t.Errorf("offsets %q and timer checkpoint %q, want one of %q", offsets, timer, texts)
			}
		}
	}
}

func TestUsersAndRulesAreCopied(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		m := startMaster(t)
		m.edit(func() {
			m.config["authenticationMetadataProvider"], m.config["authorizationMetadataProvider"] = "local", "local"
			m.bodies[protocol.AuthListUser] = `[{"username":"root","password":"r00t","userType":"Super","userStatus":"enable"},
				{"username":"app","password":"s3cret","userType":"Normal","userStatus":"enable"}]`
		})
		s := newSlave(t, m)
		must(t, s.follow(func() {
			if !s.complete || s.file(usersFile) != "" {
				t.Errorf("without the right to read rules: complete %t, users %s", s.complete, s.file(usersFile))
			}
			m.edit(func() {
				m.bodies[protocol.AuthListACL] = `[{"subject":"User:app","policies":[{"policyType":"Custom",
					"entries":[{"resource":"Topic:orders","actions":["Pub"],"decision":"Allow"}]}]}]`
			})
		}))
		info, statErr := os.Stat(filepath.Join(s.o.Dir, usersFile))
		users, err := access.Open(filepath.Join(s.o.Dir, "config"), access.Options{Settings: access.Settings{Authentication: true, Authorization: true}})
		must(t, statErr, err)
		from := netip.MustParseAddr("192.0.2.1")
		if info.Mode().Perm() != 0o600 || users.SignIn(access.Login{Name: "app", Password: "s3cret"}, from) != nil ||
			users.May("app", from, rights.Topic, "orders", rights.Pub) != nil || users.May("app", from, rights.Topic, "other", rights.Pub) == nil {
			t.Errorf("mode %v, table %s", info.Mode(), s.file(usersFile))
		}
	})
}
