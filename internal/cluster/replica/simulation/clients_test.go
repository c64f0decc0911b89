package simulation

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	topic = "t"
	// statePath is a mirrored state file. It holds a version number.
	statePath = storeDir + "/config/topics.json"

	readInterval = 230 * time.Millisecond
	saveInterval = 910 * time.Millisecond
	// sendTimeout is short, so that a master that cannot commit builds up a tail.
	sendTimeout = 1500 * time.Millisecond
)

var sendIntervals = []time.Duration{290 * time.Millisecond, 470 * time.Millisecond}

// A reader is a consumer of one opening of a spool. It begins at the first message.
type reader struct {
	node  *node
	spool *spool.Spool
	next  int64
}

// read passes all new messages to the history.
func (r *reader) read() error {
	q := r.spool.LookupQueue([]byte(topic), 0)
	for r.skipDeleted(q); q != nil && r.next < q.Max(); {
		var records spool.Records
		result := r.spool.Read(q, r.next, spool.Limit{Messages: 100}, nil, &records)
		if r.node.running().spool != r.spool {
			records.Release() // the process was killed while it waited for a repair
		}
		before, err := r.next, result.Err
		records.Each(func(record []byte) bool {
			var v message.View
			if v, err = message.ViewOf(record); err == nil && v.QueueOffset() != r.next {
				r.node.sim.failf("%s returns offset %d for %d", r.node, v.QueueOffset(), r.next)
			}
			if err == nil {
				r.node.sim.history.observe(r.node, "serves", r.next, entry{string(v.Body()), v.PhysicalOffset()})
				r.next++
			}
			return err == nil
		})
		if records.Release(); err != nil || r.next == before {
			return errors.Join(fmt.Errorf("cannot read offset %d: %+v", r.next, result), err)
		}
	}
	return nil
}

// Run reads until ctx ends.
func (r *reader) Run(ctx context.Context) error {
	for wake.Sleep(ctx, readInterval) {
		if err := r.read(); err == nil && ctx.Err() == nil {
			r.node.sim.history.noteRead(r.node, r.next)
		}
	}
	return nil
}

type standby struct{ reader }

func (*standby) StateChanged(string) {}
func (*standby) Commits() []byte     { return nil }

// A service stands for a broker and its clients. Every replica that believes that it is the master runs one.
type service struct {
	reader
	term  int64
	state *segment.StateFile
}

// newService shows the history all that a new master has.
func newService(n *node, store replica.Store) (replica.Service, error) {
	s := &service{reader: reader{node: n, spool: store.Spool}, term: store.Term, state: segment.NewStateFile(store.FS, statePath)}
	var version int64
	_, _, err := s.state.Load(func(text []byte) (err error) {
		version, err = strconv.ParseInt(string(text), 10, 64)
		return err
	})
	if err = errors.Join(err, s.read(), store.FS.MkdirAll(filepath.Dir(statePath))); err != nil {
		return nil, err
	}
	n.sim.history.takeOffice(n, store.Term, s.next, version)
	return s, nil
}

func (*service) MergeCommits([]byte) error { return nil }

func (s *service) Run(ctx context.Context) error {
	var clients sync.WaitGroup
	repeat := func(interval time.Duration, call func(context.Context) error) {
		clients.Go(func() {
			for ; ctx.Err() == nil; wake.Sleep(ctx, interval) {
				if !s.node.sim.idle.Load() && call(ctx) != nil {
					s.node.sim.failedCalls.Add(1)
				}
			}
		})
	}
	for _, interval := range sendIntervals {
		repeat(interval, s.send)
	}
	repeat(saveInterval, s.save)
	defer clients.Wait()
	return s.reader.Run(ctx)
}

// send stores a message, and waits for its acknowledgement even while the service stops.
func (s *service) send(context.Context) error {
	serial := s.node.sim.serial.Add(1)
	body := fmt.Sprintf("%d/%d%s", s.term, serial, strings.Repeat(" ", int(serial*131%700)))
	var b spool.Batch
	if _, err := b.Add(s.spool.Queue(topic, 0), &message.Message{Topic: topic, Body: []byte(body)}); err != nil {
		return err
	}
	sentAt := time.Now()
	if err := s.spool.Append(&b); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), sendTimeout)
	defer cancel()
	if err := s.spool.WaitDurable(ctx, b.End()); err != nil {
		return err
	}
	result := b.Result(0)
	s.node.sim.history.observe(s.node, "acknowledges", result.QueueOffset, entry{body, result.PhysicalOffset})
	s.node.sim.retention.noteSend(result.QueueOffset, sentAt)
	s.node.sim.acknowledged.Add(1)
	return nil
}

func (s *service) save(context.Context) error {
	version := s.node.sim.serial.Add(1)
	if err := s.state.Save(strconv.AppendInt(nil, version, 10)); err != nil {
		return err
	}
	s.node.sim.history.noteSave(s.node, s.term, version)
	return nil
}
