package offline

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Unit is one entry of a consume queue file: where the message of a queue
// offset is in the log.
//
//	0 log offset 8 | 8 record size 4 | 12 tags code 8
type Unit struct {
	LogOffset int64
	Size      int32
	Tags      int64
}

const unitSize = consumequeue.EntrySize

// Gap tells whether the unit stands for an offset without a message.
func (u Unit) Gap() bool { return u.Size == consumequeue.GapSize }

// Written tells whether the unit was written: one of zeros was not.
func (u Unit) Written() bool {
	return consumequeue.Written(consumequeue.Entry{LogOffset: u.LogOffset, Size: u.Size})
}

func parseUnit(b []byte) Unit {
	e := consumequeue.DecodeEntry(b)
	return Unit{e.LogOffset, e.Size, e.TagsCode}
}

// A Queue is one consume queue.
type Queue struct {
	Topic string
	ID    int32

	min, max int64
	files    []*file      // in RocketMQ's layout
	packed   *packedQueue // else
}

// Min is the offset of the first message that is kept, Max the one after the
// last message.
func (q *Queue) Min() int64 { return q.min }

// Max is the offset after the last message.
func (q *Queue) Max() int64 { return q.max }

// Name is topic and number, as in "orders/0".
func (q *Queue) Name() string { return QueueName(q.Topic, q.ID) }

// QueueName is how a queue is named, as in "orders/0".
func QueueName(topic string, id int32) string { return topic + "/" + strconv.Itoa(int(id)) }

// Queues lists all queues by topic and number.
func (s *Store) Queues() ([]*Queue, error) {
	root := s.path("consumequeue")
	topics, err := directories(root)
	if err != nil {
		return nil, err
	}
	if len(topics) == 0 {
		return s.packedQueues()
	}
	var list []*Queue
	for _, topic := range topics {
		ids, err := directories(filepath.Join(root, topic))
		if err != nil {
			return nil, err
		}
		for _, name := range ids {
			id, ok := queueID(name)
			if !ok {
				continue
			}
			q, err := s.Queue(topic, id)
			if err != nil {
				return nil, err
			}
			list = append(list, q)
		}
	}
	slices.SortFunc(list, byName)
	return list, nil
}

func byName(a, b *Queue) int {
	if c := strings.Compare(a.Topic, b.Topic); c != 0 {
		return c
	}
	return int(a.ID) - int(b.ID)
}

// directories are the names of those in dir; none when it does not exist.
func directories(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// ErrNoQueue tells that a store has no such queue.
var ErrNoQueue = errors.New("there is no such queue")

// Queue finds one queue and its bounds.
func (s *Store) Queue(topic string, id int32) (*Queue, error) {
	q := &Queue{Topic: topic, ID: id}
	dir := filepath.Join(s.path("consumequeue"), topic, strconv.Itoa(int(id)))
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		queues, err := s.packedQueues()
		if i := slices.IndexFunc(queues, func(p *Queue) bool { return byName(p, q) == 0 }); i >= 0 {
			return queues[i], nil
		}
		return nil, errors.Join(err, fmt.Errorf("%s in %s: %w", q.Name(), s.dir, ErrNoQueue))
	}
	var err error
	if q.files, err = numbered(dir); err != nil || len(q.files) == 0 {
		return q, err
	}
	first, last := q.first(), q.files[len(q.files)-1]
	q.max = last.base/unitSize + int64(sort.Search(int(last.size/unitSize), func(i int) bool {
		u, err := q.unit(last.base/unitSize + int64(i))
		return err != nil || !u.Written()
	}))
	oldest := s.Begin()
	q.min = first + int64(sort.Search(int(max(q.max-first, 0)), func(i int) bool {
		return q.logOffsetFrom(first+int64(i)) >= oldest
	}))
	s.addHeld(q, first)
	return q, nil
}

// first is the offset of the first unit in the first file.
func (q *Queue) first() int64 { return q.files[0].base / unitSize }

// logOffsetFrom is where the first message from a queue offset on is; behind
// everything when only offsets without messages follow.
func (q *Queue) logOffsetFrom(offset int64) int64 {
	for ; offset < q.max; offset++ {
		if u, err := q.unit(offset); err == nil && u.Written() && !u.Gap() {
			return u.LogOffset
		}
	}
	return math.MaxInt64
}

// unit reads the unit of one queue offset.
func (q *Queue) unit(offset int64) (Unit, error) {
	if q.packed != nil {
		return q.packed.unit(offset)
	}
	at := offset * unitSize
	i := sort.Search(len(q.files), func(i int) bool { return q.files[i].base > at }) - 1
	if i < 0 || at+unitSize > q.files[i].end() {
		return Unit{}, fmt.Errorf("queue %s: offset %d is in no file", q.Name(), offset)
	}
	f, err := os.Open(q.files[i].path)
	if err != nil {
		return Unit{}, err
	}
	defer f.Close()
	var b [unitSize]byte
	if _, err := f.ReadAt(b[:], at-q.files[i].base); err != nil {
		return Unit{}, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return parseUnit(b[:]), nil
}

// Units calls f with the units of the offsets from from on that are in a file,
// up to Max, until f returns false.
func (q *Queue) Units(from int64, f func(offset int64, u Unit) bool) error {
	for offset := max(from, q.min); q.packed != nil && offset < q.max; offset++ {
		u, err := q.packed.unit(offset)
		if err != nil || !f(offset, u) {
			return err
		}
	}
	for _, file := range q.files {
		base := file.base / unitSize
		start := max(from, base)
		if start >= min(q.max, base+file.size/unitSize) {
			continue
		}
		more, err := eachUnit(file, start-base, func(i int64, u Unit) bool {
			return base+i < q.max && f(base+i, u)
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// eachUnit calls f with the units of one file from unit i on.
func eachUnit(file *file, i int64, f func(i int64, u Unit) bool) (more bool, err error) {
	in, err := os.Open(file.path)
	if err != nil {
		return false, err
	}
	defer in.Close()
	r := bufio.NewReaderSize(io.NewSectionReader(in, i*unitSize, file.size-i*unitSize), 64<<10)
	var b [unitSize]byte
	for ; (i+1)*unitSize <= file.size; i++ {
		if _, err := io.ReadFull(r, b[:]); err != nil {
			return false, fmt.Errorf("read %s: %w", file.path, err)
		}
		if !f(i, parseUnit(b[:])) {
			return false, nil
		}
	}
	return true, nil
}
