package bench

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	minSegmentBytes = 64 << 10
	fillBytes       = 64 << 10 // of one write of zeros
	maxTopics       = 256
)

var errSegmentFull = errors.New("the floor server's segment is full; restart it, with a larger --segment if one run needs more")

// A floorLog is a commit log of one segment, in a file without a name. Its consume queues are in memory.
type floorLog struct {
	fs     segment.FS
	file   segment.File
	mapped []byte // the whole segment

	mu       sync.Mutex // guards the fields below and all queues; held during a write
	end      int        // of the last record
	buffered []byte     // records before end that the next flush or read writes
	full     bool       // an append has not fitted, so smaller ones are rejected too
	failure  error      // of the first failed write
	topics   map[string][]floorQueue
}

// A floorQueue has the log offset of each of its messages.
type floorQueue []int

// openFloorLog creates the segment in dir and fills it with zeros, so that a flush has no metadata to write.
func openFloorLog(ctx context.Context, fsys segment.FS, dir string, size int64) (*floorLog, error) {
	if size < minSegmentBytes || size > math.MaxInt {
		return nil, &OptionError{"--segment", fmt.Sprintf("want 64KiB or more, within the address space; have %d bytes", size)}
	}
	file, err := createUnlinked(fsys, dir)
	if err != nil {
		return nil, fmt.Errorf("cannot create a file in --dir %s: %w", dir, withoutPath(err))
	}
	l := &floorLog{fs: fsys, file: file, topics: map[string][]floorQueue{}}
	if err := l.prepare(ctx, dir, size); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot prepare the segment in --dir %s: %w", dir, withoutPath(err)), file.Close())
	}
	return l, nil
}

// createUnlinked returns a new file that disappears when it is closed or the process dies.
func createUnlinked(fsys segment.FS, dir string) (segment.File, error) {
	name := filepath.Join(dir, "sluice-floor-"+rand.Text())
	file, err := segment.Private(fsys).Create(name)
	if err != nil {
		return nil, err
	}
	if err := fsys.Remove(name); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// withoutPath removes the segment's name from an error, because no file has that name.
func withoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

func (l *floorLog) prepare(ctx context.Context, dir string, size int64) (err error) {
	// Filling the disk to find this out would harm its other users.
	if free, total, err := l.fs.Space(dir); err == nil && total > 0 && free < size {
		return fmt.Errorf("it needs %d MiB, and the disk has %d MiB free; lower --segment or change --dir", (size-1)>>20+1, free>>20)
	}
	zeros := make([]byte, fillBytes)
	for at := int64(0); at < size; at += fillBytes {
		if _, err := l.file.WriteAt(zeros[:min(fillBytes, size-at)], at); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	if err := l.file.Sync(); err != nil {
		return err
	}
	l.mapped, err = l.file.Map(size)
	return err
}

func (l *floorLog) close() error { return errors.Join(l.fs.Unmap(l.mapped), l.file.Close()) }

// topic returns the queues of a topic, or nil.
func (l *floorLog) topic(name string) []floorQueue {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.topics[name]
}

// createTopic succeeds if the topic is new, or has that number of queues already.
func (l *floorLog) createTopic(name string, queues int) error {
	if err := errors.Join(message.ValidateTopic(name), checkRange("queues", queues, 1, maxQueues)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch have := len(l.topics[name]); {
	case have == queues:
	case have > 0:
		return fmt.Errorf("the topic has %d queues, which the floor server cannot change", have)
	case len(l.topics) == maxTopics:
		return fmt.Errorf("the floor server has its maximum of %d topics; restart it", maxTopics)
	default:
		l.topics[name] = make([]floorQueue, queues)
	}
	return nil
}

// append stores the records of sends, all or none, and seals them in place. With buffer set, it leaves their
// write to the next flush. After a failed write, every append, read and flush fails.
func (l *floorLog) append(sends []stagedSend, records []byte, buffer bool) error {
	now := time.Now().UnixMilli()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.full = l.full || len(records) > len(l.mapped)-l.end; l.full {
		return errSegmentFull
	}
	at := 0
	for i := range sends {
		for queue := sends[i].queue; at < sends[i].end; {
			record := recordAt(records, at)
			message.Seal(record, int64(len(*queue)), int64(l.end+at), now)
			if len(*queue) == cap(*queue) {
				*queue = slices.Grow(*queue, len(*queue)) // doubling copies less than append's growth
			}
			*queue = append(*queue, l.end+at)
			at += len(record)
		}
	}
	if buffer {
		l.buffered = append(l.buffered, records...)
	} else {
		l.writeBuffered()
		l.write(records, l.end)
	}
	l.end += len(records)
	if len(l.buffered) > bufferBytes {
		l.writeBuffered()
	}
	return l.failure
}

// recordAt returns the record that starts at an offset.
func recordAt(records []byte, at int) []byte {
	return records[at:][:binary.BigEndian.Uint32(records[at:])]
}

// writeBuffered empties the buffer. The caller holds l.mu.
func (l *floorLog) writeBuffered() {
	l.write(l.buffered, l.end-len(l.buffered))
	l.buffered = l.buffered[:0]
}

// write sets l.failure if it fails. The caller holds l.mu.
func (l *floorLog) write(records []byte, at int) {
	if len(records) == 0 || l.failure != nil {
		return
	}
	if _, err := l.file.WriteAt(records, int64(at)); err != nil {
		l.failure = fmt.Errorf("cannot write the segment: %w", withoutPath(err))
	}
}

// flush makes all appended records durable.
func (l *floorLog) flush() error {
	l.mu.Lock()
	l.writeBuffered()
	err := l.failure
	l.mu.Unlock()
	if err != nil {
		return err
	}
	if err := l.file.Sync(); err != nil {
		return fmt.Errorf("cannot flush the segment: %w", withoutPath(err))
	}
	return nil
}

// read returns the current entries of a queue. Their records are in l.mapped, flushed or not.
func (l *floorLog) read(queue *floorQueue) (floorQueue, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writeBuffered()
	return *queue, l.failure
}
