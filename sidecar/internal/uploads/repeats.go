package uploads

import (
	"context"
	"slices"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A completeUpload is a whole file that may still wait in the spool.
type completeUpload struct {
	ID     string `json:"id"`
	Topic  string `json:"topic"`
	Name   string `json:"name"`
	SHA256 string `json:"sha256"`
	Queue  int32  `json:"queue"`  // of the closing message
	Offset int64  `json:"offset"` // in that queue
	Losses losses `json:"losses"` // before its first piece
}

// losses has the counters of which one rises whenever a message of a stream is not forwarded.
type losses struct {
	Dropped    int64 `json:"dropped"`     // messages of the stream that have a gap record
	NextLetter int64 `json:"next_letter"` // the id of the next dead letter of any stream
}

func (t *Table) losses(topic string) losses {
	router := t.o.Router
	now := losses{NextLetter: router.Letters.NextID()}
	for _, loss := range router.Streams.Gaps().Lost[router.Streams.Policy(topic).Name] {
		now.Dropped += loss.Messages
	}
	return now
}

// saveComplete replaces an open upload by its result, and forgets the files that have been forwarded.
func (t *Table) saveComplete(ctx context.Context, u *openUpload, result completeUpload) {
	t.mu.Lock()
	candidates := slices.Clone(t.complete)
	t.mu.Unlock()
	forwarded := map[string]bool{}
	for i := range candidates {
		forwarded[candidates[i].ID] = !t.waits(&candidates[i])
	}

	t.mu.Lock()
	kept := slices.DeleteFunc(t.complete, func(c completeUpload) bool { return forwarded[c.ID] })
	t.complete = append(kept[max(len(kept)+1-maxComplete, 0):], result)
	t.mu.Unlock()
	t.remove(u)
	_ = t.awaitSave(ctx) // the file is on disk, and without the save a repeat is only stored again
}

// isRepeat reports whether the spool provably has the same file, whole, and has yet to forward it.
func (t *Table) isRepeat(r *Request) bool {
	t.mu.Lock()
	same := slices.DeleteFunc(slices.Clone(t.complete), func(c completeUpload) bool {
		return c.Topic != r.Topic || c.Name != r.Name || c.SHA256 != r.SHA256
	})
	t.mu.Unlock()
	return slices.ContainsFunc(same, func(c completeUpload) bool { return t.waits(&c) && t.isStored(&c) && c.Losses == t.losses(c.Topic) })
}

// waits reports whether a route has not passed the place of a closing message.
func (t *Table) waits(c *completeUpload) bool {
	q := t.o.Spool.LookupQueue([]byte(c.Topic), c.Queue)
	routes := t.o.Router.Lanes.Readers(c.Topic)
	return q != nil && slices.ContainsFunc(q.Cursors(), func(cursor *spool.Cursor) bool {
		return cursor.Offset() <= c.Offset && slices.Contains(routes, cursor.Name())
	})
}

// isStored reports whether a closing message is at its place. The offsets of a deleted topic start again.
func (t *Table) isStored(c *completeUpload) (found bool) {
	var records spool.Records
	defer records.Release()
	t.o.Spool.Read(t.o.Spool.Queue(c.Topic, c.Queue), c.Offset, spool.Limit{Messages: 1, Bytes: filepiece.Size}, nil, &records)
	records.Each(func(record []byte) bool {
		v, err := message.ViewOf(record)
		if err == nil {
			piece, _ := filepiece.Parse(v.Properties())
			found = piece.Upload == c.ID && piece.SHA256 == c.SHA256
		}
		return false
	})
	return found && records.Err() == nil
}
