package file

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"syscall"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// maxRequestFiles bounds the open files of a request, and the size of a cursor.
const maxRequestFiles = 32

// A publisher sends one batch of the core.
type publisher struct {
	d        *Driver
	ctx      context.Context
	transfer *forward.Transfer
}

// Open implements forward.Driver.
func (d *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &publisher{d: d, ctx: ctx, transfer: t}
}

func (p *publisher) Connect([]message.Message) (forward.Caps, error) {
	t := p.transfer
	if forward.Implicit(t.Source.Topic) && t.Source.Spooled() { // the directory's readers would take them for data
		return forward.Caps{}, cmp.Or(p.d.verify(p.ctx), forward.ErrUnwanted) // during an outage, gaps stay open
	}
	if t.State.Ticket == 0 {
		opened, err := p.d.open(p.ctx, t.SourceName())
		if err != nil {
			return forward.Caps{}, err
		}
		t.Resume(p.d.site, &opened)
	}
	return forward.Caps{Dedup: forward.DedupCursor}, nil
}

func (p *publisher) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	return &request{publisher: p, messages: ms, slots: slots, files: map[string]segment.File{}}, nil
}

func (p *publisher) Close() {}

func (p *publisher) Explain(err error) error { return err }

// A request stages the first of its messages, and commits them together.
type request struct {
	*publisher
	messages []message.Message
	slots    []forward.Slot

	dir      *directory
	files    map[string]segment.File // open, by their names in the staging directory
	complete []completeFile
	err      error
}

func (r *request) Send() (n int, err error) {
	r.err = r.d.use(func(dir *directory) (err error) {
		r.dir = dir
		n, err = r.write()
		if n > 0 {
			return r.commit(n) // the next request meets the error again
		}
		return err
	})
	if n == 0 {
		n = 1
		r.slots[0].Status = forward.Refused
	}
	return n, r.err
}

// write stages messages up to the first that fails, and returns how many are durable.
func (r *request) write() (n int, err error) {
	for ; n < len(r.messages) && len(r.files) < maxRequestFiles; n++ {
		if err = r.stage(&r.messages[n]); err != nil {
			break
		}
	}
	var unsynced error
	for _, f := range r.files {
		unsynced = cmp.Or(unsynced, f.Sync(), f.Close())
	}
	if unsynced = cmp.Or(unsynced, r.dir.fs.SyncDir(r.dir.state(stagedDir))); unsynced != nil {
		r.discardMessages()
		return 0, unsynced
	}
	return n, err
}

// commit moves the cursor past the first n messages, and gives their slots the outcome.
func (r *request) commit(n int) error {
	st, last := r.transfer.State, &r.messages[n-1]
	to := cursor{Ticket: st.Ticket, Next: last.QueueOffset + 1, Fingerprint: cargo.Fingerprint(last), Complete: r.complete}
	err := r.dir.commit(r.ctx, r.transfer.SourceName(), st.Next, to)
	switch {
	case err == nil:
		forward.Mark(r.slots[:n], forward.Stored)
		st.Next = to.Next
	case errors.Is(err, forward.ErrFenced):
		forward.Mark(r.slots[:n], forward.Refused)
		r.discardMessages()
	default:
		forward.Mark(r.slots[:n], forward.Unknown)
	}
	return err
}

// discardMessages frees the space of staged messages that no cursor lists. The sweep removes any that remain.
func (r *request) discardMessages() {
	for _, f := range r.complete {
		if f.Upload == "" {
			_ = r.dir.remove(r.dir.state(stagedDir, f.Staged))
		}
	}
}

// stage writes one message to its staged file.
func (r *request) stage(spooled *message.Message) error {
	m, err := r.transfer.Export(spooled)
	if err != nil {
		return err
	}
	from := cmp.Or(string(origin.Of(spooled.Properties)), r.d.Ledger().Edge())
	id, _ := message.Property(m.Properties, message.PropertyUniqueKey)
	piece, isPiece := filepiece.Parse(m.Properties)
	if isPiece {
		return r.stagePiece(newUpload(from, string(id), piece), m.Body)
	}

	// With the ticket in its name, a sender that is fenced cannot write to a file that is about to be published.
	whole := completeFile{
		Staged: digestOf(strconv.FormatInt(r.transfer.State.Ticket, 10), strconv.FormatInt(m.QueueOffset, 10)),
		Origin: element(from),
		Name:   element(string(id)),
		Size:   int64(len(m.Body)),
		SHA256: fmt.Sprintf("%x", sha256.Sum256(m.Body)),
	}
	f, err := r.dir.openOrCreate(r.dir.state(stagedDir, whole.Staged))
	if err != nil {
		return err
	}
	r.files[whole.Staged] = f
	if _, err = f.WriteAt(m.Body, 0); err == nil {
		r.complete = append(r.complete, whole)
		return nil
	}
	_ = r.discard(whole.Staged) // the sweep would do it later
	if errors.Is(err, syscall.EFBIG) {
		return &forward.RejectedError{Reason: tooLarge}
	}
	return err
}

const tooLarge = "the directory's file system takes no file of this size"

// discard closes and removes a staged file.
func (r *request) discard(staged string) error {
	if f := r.files[staged]; f != nil {
		_ = f.Close() // its content no longer matters
		delete(r.files, staged)
	}
	return r.dir.remove(r.dir.state(stagedDir, staged))
}

func (r *request) Wait() {}

func (r *request) Settle() forward.Response { return forward.Response{Err: r.err} }
