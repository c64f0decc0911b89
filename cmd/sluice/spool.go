package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/offline"
)

func newSpool(s streams) *cobra.Command {
	cmd := group("spool", "Inspect, export, import and repair the store of a stopped process",
		`  sluice spool stat sluice-data/sidecar
  sluice spool verify /media/card/store
  sluice spool dump sluice-data/broker --queue orders/0 --from 100 --count 10`)
	cmd.Long = `Inspect, export, import and repair the store of a stopped process. A store that is in use is rejected.

stat, verify, dump, get and export change nothing. They also work on read-only media and on an Apache broker's store.
import, forget and repair --apply write to the store.

In a replicated group, write to the master's store: its slaves copy the changes when it starts. A slave loses changes to
its state files when it reconnects, and needs 'sluice replica resync' after an import. With the role auto, a change lasts
only if that replica is elected next: stop the master last, and start the slaves after it has been elected again.`
	cmd.AddCommand(newSpoolStat(), newSpoolVerify(), newSpoolDump(), newSpoolGet(), newSpoolExport(), newSpoolImport(),
		newSpoolRepair(s), newSpoolForget(s))
	return cmd
}

// withStore opens the store in dir for reading while f runs.
func withStore(dir string, f func(s *offline.Store) error) error {
	s, err := offline.Open(dir)
	if err != nil {
		return err
	}
	defer s.Close()
	return f(s)
}

// checkStoredTopic returns an error unless the store has the topic, or the queue of it. An empty topic passes.
func checkStoredTopic(ctx context.Context, s *offline.Store, topic string, queue *int32) error {
	if topic == "" {
		return nil
	}
	wanted := func(name string, id int32) bool { return name == topic && (queue == nil || id == *queue) }
	queues, _ := s.Queues() // queues can be damaged or behind the log, which then decides
	found := slices.ContainsFunc(queues, func(q *offline.Queue) bool { return wanted(q.Topic, q.ID) })
	if found {
		return nil
	}
	_, err := s.Walk(ctx, offline.Walk{Damage: func(offline.Damage) {}, Record: func(v *message.View) bool {
		found = wanted(string(v.Topic()), v.QueueID())
		return !found
	}})
	switch {
	case found || err != nil:
		return err
	case queue != nil:
		return fmt.Errorf("%s has no queue %s; 'sluice spool stat' lists the queues", s.Dir(), offline.QueueName(topic, *queue))
	}
	return fmt.Errorf("%s has no topic %q; 'sluice spool stat' lists the queues", s.Dir(), topic)
}

// A logState says where a store's commit log begins and ends, and how its process stopped.
type logState struct {
	Directory string `json:"directory"`
	Crashed   bool   `json:"crashed"`
	Torn      bool   `json:"torn_writes"`
	Begin     int64  `json:"log_begin"`
	End       int64  `json:"log_end"`
}

func logStateOf(s *offline.Store, end offline.End) logState {
	return logState{Directory: s.Dir(), Crashed: !s.StoppedInOrder() || end.Torn, Torn: end.Torn, Begin: s.Begin(), End: end.Offset}
}

func (l logState) lastStop() string {
	switch {
	case l.Torn:
		return "crash; the next start recovers, and cuts off writes that were never acknowledged"
	case l.Crashed:
		return "crash; the next start recovers"
	}
	return "clean"
}

func lossRows(losses []offline.Loss) [][]any {
	rows := [][]any{{"LOST", "FROM", "TO", "FOUND", "CAUSE", "BYTES KEPT IN"}}
	for _, l := range losses {
		where := "log"
		if l.Topic != "" {
			where = offline.QueueName(l.Topic, l.Queue)
		}
		rows = append(rows, []any{where, l.From, l.To, wallTime(l.At), oneLine(l.Cause), l.File})
	}
	return rows
}
