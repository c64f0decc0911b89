package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
)

// ImportOptions say what to import and where to.
type ImportOptions struct {
	Path string
	// Store opens the store. With KeepUnread no message is deleted, and with CompressBacklog they are
	// compressed when space is short. Otherwise its limits should let everything stay.
	Store spool.Options
	// Partial takes the whole messages of a damaged export; without it, nothing
	// is taken of one.
	Partial bool
	// Progress is called with how many messages of how many are stored.
	Progress func(done, total int64)
}

// An Imported says what an import did.
type Imported struct {
	Frames  int64 // messages of the export that are in the store now
	Earlier int64 // those that an earlier import had stored
	// Left is what was wrong with the export, if it was taken partially.
	Left error
}

// ErrOtherStore tells that what an earlier import noted does not fit the store.
var ErrOtherStore = errors.New("an earlier import noted more than is in the store")

// batchFrames and batchBytes bound what is stored between two notes of how far
// an import is.
var batchFrames = 1024

const batchBytes = 1 << 20

// An importState is how far an import is. It is durable after each batch, when
// the batch is, in a file of the store's directory that the export's id names:
//
//	end | records of the batch that a crash left undone | end of the log
//
// Messages are stored in the order of the export and nothing else is meanwhile.
// So whatever of the export is in the log behind End is a beginning of what
// follows the first Done messages, and is found by comparing.
type importState struct {
	Export string `json:"export"`
	Done   int64  `json:"done"` // messages of the export
	End    int64  `json:"end"`  // of the log when they were stored
}

// Import brings the messages of an export into a stopped store and stops it
// properly. Interrupted at any point and begun again, it stores no message twice.
// Messages get new offsets and store times; all that producers gave them stays.
func Import(ctx context.Context, o ImportOptions) (Imported, error) {
	if o.Store.FS == nil {
		o.Store.FS = segment.OS()
	}
	m := &importer{o: o}
	err := m.check()
	if err == nil {
		err = m.resume(ctx)
	}
	if err == nil && m.state.Done < m.total {
		err = m.store(ctx)
	}
	m.result.Frames = m.state.Done
	return m.result, err
}

// An importer is one Import under way.
type importer struct {
	o      ImportOptions
	file   *state.File
	state  importState
	total  int64 // messages of the export that can be had
	result Imported

	pending []message.Message
	bytes   int64 // of pending
}

// check reads the whole export before anything is touched.
func (m *importer) check() error {
	h, total, err := Check(m.o.Path)
	if err != nil && (!m.o.Partial || total == 0) {
		return err
	}
	m.result.Left, m.total = err, total
	m.state.Export = h.Name()
	return m.names()
}

// names refuses topics that cannot be stored.
func (m *importer) names() error {
	r, closeFile, err := Open(m.o.Path)
	if err != nil {
		return err
	}
	for r.Frames() < m.total && err == nil {
		var v message.View
		if v, err = r.Next(); err != nil {
			break
		}
		if err = message.ValidateTopic(string(v.Topic())); err == nil && v.QueueID() < 0 {
			err = fmt.Errorf("queue %d", v.QueueID())
		}
		if err != nil {
			err = fmt.Errorf("message %d of the export cannot be stored: %w", r.Frames(), err)
		}
	}
	return errors.Join(err, closeFile())
}

// resume finds how far an earlier import came.
func (m *importer) resume(ctx context.Context) error {
	m.file = state.NewFile(m.o.Store.FS, filepath.Join(m.o.Store.Dir, "import-"+m.state.Export+".json"), m.o.Store.Logger)
	found, err := m.file.Load(func(data []byte) error {
		var s importState
		err := json.Unmarshal(data, &s)
		if err == nil && (s.Export != m.state.Export || s.Done < 0 || s.End < 0) {
			err = errors.New("it is of another export")
		}
		if err == nil {
			m.state = s
		}
		return err
	})
	if err != nil || !found {
		return err
	}
	if m.state.Done < m.total {
		if err := m.findUnnoted(ctx); err != nil {
			return err
		}
	}
	m.result.Earlier = min(m.state.Done, m.total)
	return nil
}

// findUnnoted adds to what is noted as done what a crash left of the batch after
// it.
func (m *importer) findUnnoted(ctx context.Context) error {
	store, err := spool.Open(m.o.Store) // recovers: what is torn is cut
	if err != nil {
		return err
	}
	store.RetainAll()
	end := store.Stats().MaxOffset
	if err := stop(ctx, store); err != nil {
		return err
	}
	if end < m.state.End {
		return fmt.Errorf("%w: the log ends at %d, it was at %d when %s was saved; remove that to store all messages again",
			ErrOtherStore, end, m.state.End, m.file.Path())
	}
	next, closeFile, err := m.openAt(m.state.Done)
	if err != nil {
		return err
	}
	done, err := countEqual(ctx, m.o.Store.Dir, m.state.End, next)
	m.state.Done += done
	return errors.Join(err, closeFile())
}

// countEqual counts how many messages of next follow one another in the log
// behind a log offset, whatever is between them.
func countEqual(ctx context.Context, dir string, from int64, next func() (message.View, error)) (n int64, err error) {
	s, err := offline.Open(dir)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	want, err := next()
	if err != nil {
		return 0, orNil(err)
	}
	var failed error
	_, err = s.Walk(ctx, offline.Walk{From: from, Record: func(v *message.View) bool {
		if equal(v, &want) {
			n++
			want, failed = next()
		}
		return failed == nil
	}})
	return n, errors.Join(orNil(failed), err)
}

func orNil(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// equal tells whether two records are of the same message: all that a store does
// not set is equal.
func equal(a, b *message.View) bool {
	const hosts = message.BornHostV6 | message.StoreHostV6
	return a.BornTimestamp() == b.BornTimestamp() && a.QueueID() == b.QueueID() && a.Flag() == b.Flag() &&
		a.SysFlag()&^hosts == b.SysFlag()&^hosts && a.ReconsumeTimes() == b.ReconsumeTimes() &&
		a.PreparedTransactionOffset() == b.PreparedTransactionOffset() && a.BornHost() == b.BornHost() &&
		bytes.Equal(a.Topic(), b.Topic()) && bytes.Equal(a.Body(), b.Body()) &&
		bytes.Equal(properties(a), properties(b))
}

// properties are those of a record without the last separator, which old clients
// leave out and a store adds, and without its offsets in light queues.
func properties(v *message.View) []byte {
	text := duetime.Unrolled(v.Properties())
	if message.HasLightOffsets(text) {
		text = message.AppendPropertiesWithout(nil, text, message.PropertyInnerMultiQueueOffset)
	}
	return bytes.TrimSuffix(text, []byte{2})
}

// openAt opens the export at message skip. next ends with io.EOF behind the last
// one that is taken.
func (m *importer) openAt(skip int64) (next func() (message.View, error), closeFile func() error, err error) {
	r, closeFile, err := Open(m.o.Path)
	if err != nil {
		return nil, nil, err
	}
	next = func() (message.View, error) {
		if r.Frames() == m.total {
			return message.View{}, io.EOF
		}
		return r.Next()
	}
	for r.Frames() < min(skip, m.total) {
		if _, err := r.Next(); err != nil {
			return nil, nil, errors.Join(err, closeFile())
		}
	}
	return next, closeFile, nil
}

// store opens the store, adds all messages that are missing and stops it.
func (m *importer) store(ctx context.Context) error {
	next, closeFile, err := m.openAt(m.state.Done)
	if err != nil {
		return err
	}
	store, err := spool.Open(m.o.Store)
	if err != nil {
		return errors.Join(err, closeFile())
	}
	store.RetainAll()
	running, stopRunning := context.WithCancel(context.Background())
	var g errgroup.Group
	g.Go(func() error { return store.Run(running) })
	err = m.fill(ctx, store, next)
	stopRunning()
	return errors.Join(err, g.Wait(), closeFile())
}

// stop stops a store properly that does not run.
func stop(ctx context.Context, store *spool.Spool) error {
	ended, cancel := context.WithCancel(ctx)
	cancel()
	return store.Run(ended)
}

func (m *importer) fill(ctx context.Context, store *spool.Spool, next func() (message.View, error)) error {
	// The first note is made before the first message: without it, a crash would
	// leave messages of which nothing is known.
	if err := m.note(store.Stats().MaxOffset); err != nil {
		return err
	}
	var b spool.Batch
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := m.gather(next); err != nil {
			return err
		}
		if len(m.pending) == 0 {
			return nil
		}
		n, err := m.append(ctx, store, &b)
		if err == nil {
			err = store.WaitDurable(ctx, b.End())
		}
		if err != nil {
			return fmt.Errorf("behind %d messages: %w", m.state.Done, err)
		}
		m.drop(n)
		if err := m.note(b.End()); err != nil {
			return err
		}
		if m.o.Progress != nil {
			m.o.Progress(m.state.Done, m.total)
		}
	}
}

// append stores the next batch and returns its length. If the store is full, it tries again for as long as compression frees space.
func (m *importer) append(ctx context.Context, store *spool.Spool, b *spool.Batch) (n int, err error) {
	for copied := int64(-1); ; {
		n, err = m.batch(store, b)
		if err == nil {
			err = store.Append(b)
		}
		if !errors.Is(err, spool.ErrFull) || copied == store.Stats().CopiedBytes {
			return n, err
		}
		copied = store.Stats().CopiedBytes
		// A pass frees index files last, so only the next one sees that space.
		for range 2 {
			if err := store.Retain(ctx); err != nil {
				return 0, err
			}
		}
	}
}

// gather reads messages up to a batch.
func (m *importer) gather(next func() (message.View, error)) error {
	for len(m.pending) < batchFrames && m.bytes < batchBytes {
		v, err := next()
		if err != nil {
			return orNil(err)
		}
		var msg message.Message
		if err := message.Decode(v.Bytes(), &msg); err != nil {
			return err
		}
		msg.StoreHost = netip.AddrPort{} // this store's, not that of the old one
		msg.Properties = duetime.Unrolled(msg.Properties)
		m.pending = append(m.pending, *msg.Clone())
		m.bytes += int64(v.Size())
	}
	return nil
}

// batch puts as many of the pending messages into b as can be stored together:
// none of them is then stored without those before it.
func (m *importer) batch(store *spool.Spool, b *spool.Batch) (n int, err error) {
	for n = len(m.pending); ; n /= 2 {
		b.Reset()
		for i := range m.pending[:n] {
			msg := &m.pending[i]
			if err := add(store, b, msg); err != nil {
				return 0, err
			}
		}
		if err := b.Join(); n == 1 || !errors.Is(err, spool.ErrTooLarge) {
			return n, err
		}
	}
}

// add puts a message into b, for the light queues as well that it was in.
func add(store *spool.Spool, b *spool.Batch, m *message.Message) error {
	queue := store.Queue(m.Topic, m.QueueID)
	if !message.HasLightOffsets(m.Properties) {
		_, err := b.Add(queue, m)
		return err
	}
	names, _ := message.LightQueueNames(m.Properties) // none where RocketMQ's broker took others
	also := make([]*spool.Queue, len(names))
	for i, name := range names {
		also[i] = store.Queue(name, 0)
	}
	_, err := b.AddLight(queue, m, also)
	return err
}

func (m *importer) drop(n int) {
	for i := range m.pending[:n] {
		m.bytes -= int64(m.pending[i].StoreSize)
	}
	rest := copy(m.pending, m.pending[n:])
	clear(m.pending[rest:])
	m.pending = m.pending[:rest]
	m.state.Done += int64(n)
}

// note makes durable how far the import is.
func (m *importer) note(end int64) error {
	m.state.End = end
	return m.file.Save(state.JSON(m.state))
}

func openFile(path string) (*os.File, int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, info.Size(), nil
}
