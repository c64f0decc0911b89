package archive

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
)

// ExportOptions say what to export and where to.
type ExportOptions struct {
	FS   segment.FS // nil: the operating system's
	Path string     // must not exist
	// Selection chooses messages. Its From is found by Export.
	Selection Selection
	// Resume goes on with a half-written export, if there is one.
	Resume   bool
	Damage   func(offline.Damage) // called with what is passed; may be nil
	Progress func(done, total int64)
	// Supplement extends a Selection with a Cursor, which then need not exist. It may be nil.
	Supplement Supplement
}

// A Supplement adds messages that a Selection cannot describe. For the same store it must give the same ones.
type Supplement interface {
	// Begin adds messages before those of the log. selection is that of the export, also if it is resumed.
	Begin(selection Selection, add func(*message.Message) error) error
	// Record sees each record whose topic was not deleted, and returns whether it is exported.
	Record(v *message.View, selected bool) bool
	// End adds messages after those of the log.
	End(add func(*message.Message) error) error
}

// An Exported says what an export became.
type Exported struct {
	Header  Header
	Frames  int64 // all messages in it
	Resumed int64 // those that were in it before
	Damaged int   // ranges of the log that were passed
	// Missing counts the messages after the cursor that an earlier recovery has removed as damaged.
	Missing int64
	// Unread are queues that were left out because the cursor asked for is not
	// in them.
	Unread []string
}

var (
	// ErrHalf tells that a half-written export is in the way.
	ErrHalf = errors.New("a half-written export is there; go on with it (--resume) or remove it")
	// ErrOther tells that a half-written export is not of this store, or not of
	// what is asked for.
	ErrOther = errors.New("the unfinished file belongs to another export; remove it to start again")
)

// Export saves messages of a stopped store in one file. It is on disk when
// Export has returned without error; a file under its name is always whole.
func Export(ctx context.Context, s *offline.Store, o ExportOptions) (Exported, error) {
	if o.FS == nil {
		o.FS = segment.OS()
	}
	e := &export{s: s, o: o, unread: map[string]struct{}{}, found: map[string]int64{}}
	if there, err := exists(o.FS, o.Path); err != nil || there {
		return e.result, errors.Join(err, &fs.PathError{Op: "export", Path: o.Path, Err: fs.ErrExist})
	}
	err := e.begin()
	if err == nil {
		err = e.run(ctx)
	}
	e.result.Unread = slices.Sorted(maps.Keys(e.unread))
	return e.result, err
}

// An export is one Export under way.
type export struct {
	s      *offline.Store
	o      ExportOptions
	w      *writer
	result Exported

	deleted map[string]int64
	last    []byte           // the last record that was in it already
	frames  int64            // passed to add, including those
	found   map[string]int64 // records after the cursor, by queue
	unread  map[string]struct{}
}

// begin makes the file, or finds where to go on in it.
func (e *export) begin() (err error) {
	if e.deleted, err = e.s.Deleted(); err != nil {
		return err
	}
	there, err := exists(e.o.FS, partOf(e.o.Path))
	if err != nil {
		return err
	}
	if there && !e.o.Resume {
		return fmt.Errorf("%s: %w", partOf(e.o.Path), ErrHalf)
	}
	if there {
		if resumed, err := e.resume(); resumed || err != nil {
			return err
		}
		// Not even its header is whole: nothing in it is worth keeping.
		if err := e.o.FS.Remove(partOf(e.o.Path)); err != nil {
			return err
		}
	}
	return e.create()
}

func (e *export) create() error {
	h := &e.result.Header
	h.Selection, h.Made = e.o.Selection, time.Now().UnixMilli()
	h.LogBegin, h.LogEnd = e.s.Begin(), e.s.Begin()+e.s.Bytes()
	rand.Read(h.ID[:]) // never fails
	var err error
	if h.Selection.Cursor != "" {
		if h.Selection.From, err = e.positions(); err != nil {
			return err
		}
	}
	e.w, err = create(e.o.FS, e.o.Path, h)
	return err
}

// positions returns the lowest position of the selected cursors in each of their queues.
func (e *export) positions() (map[string]int64, error) {
	cursors, err := e.s.Cursors()
	if err != nil {
		return nil, err
	}
	from, names := map[string]int64{}, e.o.Selection.Cursors()
	for _, name := range names {
		if e.o.Supplement == nil && !slices.ContainsFunc(cursors, func(c offline.Cursor) bool { return c.Name == name }) {
			return nil, fmt.Errorf("%s has no cursor %q", e.s.Dir(), name)
		}
	}
	for _, c := range cursors {
		queue := offline.QueueName(c.Topic, c.Queue)
		if lowest, ok := from[queue]; slices.Contains(names, c.Name) && (!ok || c.Offset < lowest) {
			from[queue] = c.Offset
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no cursor %q", e.s.Dir(), e.o.Selection.Cursor)
	}
	return from, nil
}

// resume keeps the whole frames of a half-written export. resumed is false when
// it has no whole header.
func (e *export) resume() (resumed bool, err error) {
	f, err := e.o.FS.Open(partOf(e.o.Path))
	if err != nil {
		return false, err
	}
	size, err := f.Size()
	if err != nil {
		return false, errors.Join(err, f.Close())
	}
	r, err := NewReader(f, size)
	if errors.Is(err, ErrTruncated) {
		return false, f.Close()
	}
	if err != nil {
		return false, errors.Join(fmt.Errorf("%s: %w", partOf(e.o.Path), err), f.Close())
	}
	if !r.Header.Selection.same(&e.o.Selection) {
		return false, errors.Join(fmt.Errorf("%s: %w", partOf(e.o.Path), ErrOther), f.Close())
	}
	for err == nil {
		var v message.View
		if v, err = r.Next(); err == nil {
			e.last = append(e.last[:0], v.Bytes()...)
		}
	}
	// What is behind the last whole frame is written again.
	if !errors.Is(err, io.EOF) && !errors.Is(err, ErrTruncated) && !errors.Is(err, ErrCorrupt) {
		return false, errors.Join(err, f.Close())
	}
	e.result.Header, e.result.Resumed = r.Header, r.totals.frames
	e.w = &writer{fs: e.o.FS, path: e.o.Path, f: f, pos: r.pos, totals: r.totals}
	if err := f.Truncate(r.pos); err != nil {
		return false, errors.Join(err, f.Close())
	}
	return true, nil
}

// run adds all messages that are missing, and finishes the file. A resumed export reads the whole store again,
// so it reports all damage.
func (e *export) run(ctx context.Context) (err error) {
	extra := e.o.Supplement
	if extra != nil {
		err = extra.Begin(e.result.Header.Selection, e.addMessage)
	}
	if err == nil {
		err = e.walk(ctx)
	}
	if err == nil && extra != nil {
		err = extra.End(e.addMessage)
	}
	if err == nil && e.frames < e.result.Resumed {
		err = e.otherStore()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("export: %w", err), e.w.abandon())
	}
	e.result.Frames = e.w.totals.frames
	return e.w.finish()
}

func (e *export) walk(ctx context.Context) error {
	var failed error
	holes := false
	_, err := e.s.Walk(ctx, offline.Walk{
		Progress: e.o.Progress, Hole: func(_, _ int64) { holes = true },
		Damage: func(d offline.Damage) {
			e.result.Damaged++
			if e.o.Damage != nil {
				e.o.Damage(d)
			}
		},
		Record: func(v *message.View) bool {
			if e.wants(v) {
				failed = e.add(v)
			}
			return failed == nil
		},
	})
	if err = errors.Join(failed, err); err != nil || !holes {
		return err
	}
	return e.countMissing()
}

// countMissing compares the selected queues with the records that were found in them.
func (e *export) countMissing() error {
	queues, err := e.s.Queues()
	s := &e.result.Header.Selection
	for _, q := range queues {
		if from, reads := s.From[q.Name()]; reads && s.Matches(q.Topic, q.ID, s.Since) {
			e.result.Missing += max(q.Max()-max(from, q.Min())-e.found[q.Name()], 0)
		}
	}
	return err
}

// add writes a record unless a half-written export has it. The last such record must be the same.
func (e *export) add(v *message.View) error {
	switch e.frames++; {
	case e.frames > e.result.Resumed:
		return e.w.add(v)
	case e.frames == e.result.Resumed && !bytes.Equal(message.AppendStripped(nil, v.Bytes()), e.last):
		return e.otherStore()
	}
	return nil
}

func (e *export) addMessage(m *message.Message) error {
	record, err := message.AppendRecord(nil, m, false)
	if err != nil {
		return err
	}
	v, err := message.ViewOf(record)
	if err != nil {
		return err
	}
	return e.add(&v)
}

func (e *export) otherStore() error {
	return fmt.Errorf("%s: its last message is not message %d of %s: %w", partOf(e.o.Path), e.result.Resumed, e.s.Dir(), ErrOther)
}

// wants reports whether a record goes into the export.
func (e *export) wants(v *message.View) bool {
	s := &e.result.Header.Selection
	at, topic := v.PhysicalOffset(), string(v.Topic())
	if at < e.deleted[topic] || at < e.deleted[destination(v)] {
		return false
	}
	matches := s.Matches(topic, v.QueueID(), v.StoreTimestamp())
	if s.Cursor == "" {
		return matches
	}
	name := offline.QueueName(topic, v.QueueID())
	from, reads := s.From[name]
	wanted := reads && v.QueueOffset() >= from
	if wanted {
		e.found[name]++
	}
	if wanted = wanted && matches; e.o.Supplement != nil {
		wanted = e.o.Supplement.Record(v, wanted)
	}
	if matches && !reads && !wanted {
		e.unread[name] = struct{}{}
	}
	return wanted
}

// destination returns the topic that a delayed or half message waits for, and "" for other records.
func destination(v *message.View) string {
	switch string(v.Topic()) {
	case message.TopicSchedule, message.TopicWheelTimer, message.TopicTransactionHalf:
		topic, _ := message.Property(v.Properties(), message.PropertyRealTopic)
		return string(topic)
	}
	return ""
}

// Open opens an export for reading; close ends that.
func Open(path string) (r *Reader, close func() error, err error) {
	in, size, err := openFile(path)
	if err != nil {
		return nil, nil, err
	}
	if r, err = NewReader(in, size); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("%s: %w", path, err), in.Close())
	}
	return r, in.Close, nil
}

// Check reads a whole export and returns how many messages of it are whole. The
// error says what is wrong with it and where.
func Check(path string) (h Header, frames int64, err error) {
	r, closeFile, err := Open(path)
	if err != nil {
		return h, 0, err
	}
	for err == nil {
		_, err = r.Next()
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return r.Header, r.Frames(), errors.Join(err, closeFile())
}
