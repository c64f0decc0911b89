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
type Scan struct {
	progress  progress
	waiting   []scanned
	byContent map[content]int // indexes in waiting
	recalls   recalls
}

type scanned struct {
	timerlog.Unit
	logOffset int64
	released  bool // after the timer's progress was last saved
}

// content is what a waiting record has in common with the record of its release.
type content struct {
	topic, uniqueKey, out, enqueued string
	bodyCRC                         uint32
}

func contentOf(v *message.View, enqueued string) content {
	topic, _ := message.Property(v.Properties(), message.PropertyRealTopic)
	key, _ := message.Property(v.Properties(), message.PropertyUniqueKey)
	out, _ := message.Property(v.Properties(), message.PropertyTimerOutMillis)
	return content{string(topic), string(key), string(out), enqueued, v.BodyCRC()}
}

// NewScan reads the timer's progress from a store's directory.
func NewScan(dir string) (*Scan, error) {
	data, err := os.ReadFile(filepath.Join(dir, "config", "timercheck"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s := &Scan{progress: progress{passed: newPassed()}, byContent: map[content]int{}, recalls: recalls{}}
	page := make([]byte, checkPage)
	copy(page, data)
	if _, own := newestSlot(page); own != nil {
		s.progress = *own
	}
	return s, nil
}

// Add takes the next record of the log.
func (s *Scan) Add(v *message.View) {
	if string(v.Topic()) != message.TopicWheelTimer {
		s.noteRelease(v)
		return
	}
	w, p := readWait(v.Properties(), v.QueueOffset(), v.StoreTimestamp()), &s.progress
	p.passed.gone = max(p.passed.gone, w.from+1)
	_, local := message.Property(v.Properties(), PropertyLocal)
	switch {
	case w.Recall:
		s.recalls[string(w.recall)] = recalled{w.Due, math.MaxInt64}
	case !local && (w.Offset >= p.known || !p.passed.handled(w.Unit)):
		c := contentOf(v, strconv.FormatInt(v.StoreTimestamp(), 10))
		if _, taken := s.byContent[c]; !taken { // of equal messages, the first is released first
			s.byContent[c] = len(s.waiting)
		}
		s.waiting = append(s.waiting, scanned{Unit: w.Unit, logOffset: v.PhysicalOffset()})
	}
}

// noteRelease leaves out the waiting message of which v is the release. The cursors of marks need an open spool.
func (s *Scan) noteRelease(v *message.View) {
	if enqueued, timed := message.Property(v.Properties(), message.PropertyTimerEnqueueMillis); timed {
		if i, ok := s.byContent[contentOf(v, string(enqueued))]; ok {
			s.waiting[i].released = true
		}
	}
}

// Each passes the waiting messages to f after all records were added. Each is addressed to its topic, in the form
// in which Accept leaves a message for the upstreams. read returns the record at a log offset.
func (s *Scan) Each(read func(logOffset int64) (message.View, error), f func(*message.Message) error) error {
	for _, w := range s.waiting {
		if w.released || w.Offset < s.progress.passed.gone { // a later record replaces it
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
		return string(name) != message.PropertyRealTopic && string(name) != message.PropertyRealQueueID && string(name) != propertyRolledFrom &&
			string(name) != propertyFirstOut
	})
	m.Properties = message.AppendProperty(props, message.PropertyTimerEnqueueMillis, strconv.FormatInt(m.StoreTimestamp, 10))
	m.Topic, m.QueueID = topic, int32(queue)
	return topic != "" && err == nil
}
