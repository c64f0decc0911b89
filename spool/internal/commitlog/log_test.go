package commitlog_test

import (
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

var must = logtest.Must

// A store is a recovered log without consume queues. It is its own Replayer and records what recovery passes to it.
type store struct {
	*logtest.Store
	recovered          commitlog.Recovered
	replayed, reserved []string
}

func open(t testing.TB, fsys segment.FS, root string, o commitlog.Options) *store {
	t.Helper()
	s := &store{Store: logtest.Open(t, fsys, root, o)}
	var err error
	s.recovered, err = s.Log.Recover(s.State, s.LastRun, s)
	must(t, err)
	return s
}

func (s *store) Load(int64) (bool, error) { return true, nil }
func (s *store) Reset() error             { s.replayed, s.reserved = nil, nil; return nil }
func (s *store) Publish() error           { return nil }
func (s *store) Reserve(v *message.View)  { s.reserved = append(s.reserved, string(v.Body())) }
func (s *store) Replay(v *message.View) error {
	if !record.IsHole(v) {
		s.replayed = append(s.replayed, string(v.Body()))
	}
	return nil
}

type queue struct {
	topic string
	id    int32
}

func (q queue) Topic() string { return q.topic }
func (q queue) ID() int32     { return q.id }

func (s *store) queue(topic string, id int32) *commitlog.Target {
	target := new(commitlog.Target)
	target.Bind(s.Log, queue{topic, id})
	return target
}
