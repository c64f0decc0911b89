package delay

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Scan finds the messages that wait in the timer of a stopped sidecar, without local copies. It writes nothing.
// Like a start, it repeats those that were released after the timer's progress was last saved.
type Scan struct {
	progress progress
	waiting  []scanned
	recalls  recalls
}

type scanned struct {
	timerlog.Unit
	logOffset int64
}

// NewScan reads the timer's progress from a store's directory.
func NewScan(dir string) (*Scan, error) {
	data, err := os.ReadFile(filepath.Join(dir, "config", "timercheck"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s := &Scan{progress: progress{passed: newPassed()}, recalls: recalls{}}
	page := make([]byte, checkPage)
	copy(page, data)
	if _, own := newestSlot(page); own != nil {
		s.progress = *own
	}
	return s, nil
}

// Add takes the next record of the log. It ignores those of other topics.
func (s *Scan) Add(v *message.View) {
	if string(v.Topic()) != message.TopicWheelTimer {
		return
	}
	w, p := readWait(v.Properties(), v.QueueOffset(), v.StoreTimestamp()), &s.progress
	p.passed.gone = max(p.passed.gone, w.from+1)
	_, local := message.Property(v.Properties(), PropertyLocal)
	switch {
	case w.Recall:
		s.recalls[string(w.recall)] = recalled{w.Due, math.MaxInt64}
	case !local && (w.Offset >= p.known || !p.passed.handled(w.Unit)):
		s.waiting = append(s.waiting, scanned{w.Unit, v.PhysicalOffset()})
	}
}

// Each passes the waiting messages to f after all records were added. Each is addressed to its topic, in the form
// in which Accept leaves a message for the upstreams. read returns the record at a log offset.
func (s *Scan) Each(read func(logOffset int64) (message.View, error), f func(*message.Message) error) error {
	for _, w := range s.waiting {
		if w.Offset < s.progress.passed.gone { // a later copy replaces it
			continue
		}
		var m message.Message
		v, err := read(w.logOffset)
		if err == nil {
			err = message.Decode(v.Bytes(), &m)
		}
		if err == nil && !s.recalls.has(&m, w.Due) && forForwarding(&m, w.Due) {
			err = f(&m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// forForwarding moves a message of the timer's queue to its topic. It returns false if the message names none.
func forForwarding(m *message.Message, due int64) bool {
	topic, _ := m.Property(message.PropertyRealTopic)
	id, _ := m.Property(message.PropertyRealQueueID)
	queue, err := strconv.ParseInt(id, 10, 32)
	deliver, _ := m.Property(message.PropertyTimerDeliverMillis)
	if at, err := strconv.ParseInt(deliver, 10, 64); err == nil {
		due = at // the producer's own time, which the timer has rounded
	}
	props := message.AppendPropertiesIf(nil, withDueTime(m.Properties, due), func(name []byte) bool {
		return string(name) != message.PropertyRealTopic && string(name) != message.PropertyRealQueueID && string(name) != propertyRolledFrom
	})
	m.Properties = message.AppendProperty(props, message.PropertyTimerEnqueueMillis, strconv.FormatInt(m.StoreTimestamp, 10))
	m.Topic, m.QueueID = topic, int32(queue)
	return topic != "" && err == nil
}
