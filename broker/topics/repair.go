package topics

import (
	"maps"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol/message"
)

// applyRepairs makes every stored message readable. The repaired rows are in effect even if they cannot be
// saved, because a full disk must not keep consumers from emptying it.
func applyRepairs(t *Table, options statefile.TableOptions[Topic, topicsFile]) {
	repaired := t.repairedRows()
	if len(repaired) == 0 {
		return
	}
	err := t.rows.Change(func(*View) (changes, error) { return repaired, nil })
	if err == nil {
		return
	}
	t.o.Logger.Error("cannot save the repaired topic table; using it unsaved", "err", err)
	rows := maps.Collect(t.View().All())
	maps.Copy(rows, repaired)
	t.rows = statefile.NewTable(t.Version(), rows, options)
}

// repairedRows returns the topics that have messages but are missing or have too few read queues.
// Write queue counts stay: an operator may have lowered one, and raising it would move ordering keys.
func (t *Table) repairedRows() changes {
	repaired := changes{}
	for name, queues := range t.o.Stored() {
		c := ReadWrite(name, int(queues))
		switch old := t.View().Get(name); {
		case old != nil && old.ReadQueueNums >= queues, t.o.Light != nil && message.IsLightQueue(name):
			continue
		case old != nil:
			c = old.TopicConfig
			c.ReadQueueNums = queues
			t.o.Logger.Warn("topic table has too few queues for the stored messages; raising the read queue count",
				"topic", name, "from", old.ReadQueueNums, "to", queues)
		case t.checkStored(&c) != nil:
			t.o.Logger.Warn("cannot restore a topic with an invalid name; its messages are not readable", "topic", name)
			continue
		default:
			t.o.Logger.Warn("a topic is missing from the table; restoring it from its messages", "topic", name, "queues", queues)
		}
		repaired[name] = t.newTopic(c)
		if old := t.View().Get(name); old != nil {
			repaired[name].Mapping = old.Mapping
		}
	}
	return repaired
}
