package uploads

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// batchPieces is the most pieces of data that are stored together.
const batchPieces = 16

// A Request is a file to store.
type Request struct {
	Client ingest.Client
	Topic  string
	Name   string // it has passed filepiece.CheckName
	SHA256 string // a result of filepiece.ParseDigest, or empty
	Size   int64  // -1 if it is unknown
	// Body is not read unless the upload is admitted. It fails if it has another length than Size.
	Body io.Reader
}

// A Receipt describes a file that is on disk.
type Receipt struct {
	Name     string `json:"name"`
	Size     int64  `json:"size"`
	SHA256   string `json:"sha256"`
	Repeated bool   `json:"repeated"` // nothing was stored, because the same file still waits in the spool
}

// A transfer is one call of Store.
type transfer struct {
	*Table
	Request
	upload  *openUpload
	digest  hash.Hash
	touched bool // the spool may have pieces of it
}

// Store stores a file, and returns when all of it is on disk. The caller has checked the client's rights. An error is
// that of the body, a *TooLargeError, or like those of ingest.Door.Put.
func (t *Table) Store(ctx context.Context, r Request) (Receipt, error) {
	err := t.checkTopic(ctx, r.Topic)
	if err != nil {
		return Receipt{}, err
	}
	x := &transfer{Table: t, Request: r, digest: sha256.New(), upload: &openUpload{ID: rand.Text(), Topic: r.Topic, Name: r.Name}}
	if t.isRepeat(&r) {
		return x.verifyRepeat()
	}
	receipt, err := x.run(ctx)
	switch {
	case err == nil:
	case x.touched:
		t.abort(ctx, x.upload, causeOf(err))
	default:
		t.remove(x.upload)
	}
	return receipt, err
}

// causeOf returns the text of an error in a form that fits into a property.
func causeOf(err error) string {
	return fmt.Sprintf("%.200s", strings.NewReplacer("\x01", " ", "\x02", " ").Replace(protocol.AsError(err).Remark))
}

// verifyRepeat reads the body of a repeat, and stores nothing.
func (x *transfer) verifyRepeat() (Receipt, error) {
	size, err := io.Copy(x.digest, x.Body)
	if err != nil {
		return Receipt{}, err
	}
	sum, err := x.verify()
	return Receipt{Name: x.Name, Size: size, SHA256: sum, Repeated: true}, err
}

// verify returns the digest of what has been read, or an error if the client has given another.
func (x *transfer) verify() (string, error) {
	sum := hex.EncodeToString(x.digest.Sum(nil))
	if x.SHA256 != "" && sum != x.SHA256 {
		return "", protocol.Errorf(protocol.MessageIllegal, "the body has the SHA-256 digest %s instead of %s", sum, x.SHA256)
	}
	return sum, nil
}

// run stores the file. After an error, the upload may still be in the table.
func (x *transfer) run(ctx context.Context) (Receipt, error) {
	losses := x.losses(x.Topic)
	err := x.admit(x.upload, max(x.Size, 0))
	if err != nil {
		return Receipt{}, err
	}

	// Store each batch after which the body goes on. The last one is held back until the digest is verified.
	batch, pause := x.pace()
	body := bufio.NewReaderSize(x.Body, batch+1)
	data, err := body.Peek(batch + 1)
	for ; err == nil; data, err = body.Peek(batch + 1) {
		x.digest.Write(data[:batch])
		_, err = x.storeBatch(ctx, data[:batch])
		if err != nil {
			return Receipt{}, err
		}
		_, _ = body.Discard(batch) // it is buffered
		if pause > 0 {
			wake.Sleep(ctx, pause)
		}
	}
	if !errors.Is(err, io.EOF) {
		return Receipt{}, err
	}
	x.digest.Write(data)
	sum, err := x.verify()
	if err != nil {
		return Receipt{}, err
	}

	// Store it together with the closing message, and flush whatever the stream's level is.
	size := x.upload.Offset + int64(len(data))
	closing := x.message(x.upload, filepiece.Piece{Offset: size, SHA256: sum}, fmt.Appendf(nil, "%s  %s\n", sum, x.Name))
	last, err := x.storeBatch(ctx, data, closing)
	if err != nil {
		return Receipt{}, err
	}
	err = commit.WaitForResponse(ctx, x.o.Spool, x.o.Spool.End(), commit.Flushed)
	if err != nil {
		return Receipt{}, protocol.Errorf(protocol.SystemError, "cannot flush the file, so the outcome is unknown: %v", err)
	}
	x.saveComplete(ctx, x.upload, completeUpload{
		ID: x.upload.ID, Topic: x.Topic, Name: x.Name, SHA256: sum, Queue: last.QueueID, Offset: last.QueueOffset, Losses: losses,
	})
	return Receipt{Name: x.Name, Size: size, SHA256: sum}, nil
}

// pace returns the bytes of a batch, and the pause after each. Under a rate limit, an upload takes half of the rate,
// in batches that leave other producers half of the burst.
func (x *transfer) pace() (batch int, pause time.Duration) {
	pieces := min(batchPieces, x.o.Spool.SegmentBytes()/4/int64(x.pieceSize)) // a batch must fit into one segment
	interval := 2 * x.o.Door().Interval(x.Client, x.pieceSize)
	if interval > 0 {
		pieces = min(pieces, int64(time.Second/interval))
	}
	pieces = max(pieces, 1)
	return int(pieces) * x.pieceSize, time.Duration(pieces) * interval
}

// storeBatch stores the next data as pieces, followed by any closing message. It returns where the last message is.
func (x *transfer) storeBatch(ctx context.Context, data []byte, closing ...ingest.Message) (ingest.Stored, error) {
	u := x.upload
	var messages []ingest.Message
	end := u.Offset
	for piece := range slices.Chunk(data, x.pieceSize) {
		messages = append(messages, x.message(u, filepiece.Piece{Offset: end}, piece))
		end += int64(len(piece))
	}
	messages = append(messages, closing...)
	err := x.extend(u, end)
	if err != nil {
		return ingest.Stored{}, err
	}
	if !x.touched {
		err = x.saveOpen(ctx, u)
		if err != nil {
			return ingest.Stored{}, ingest.Unavailable(fmt.Errorf("cannot save the list of uploads: %w", err))
		}
	}
	stored, err := x.put(ctx, x.Client, x.Topic, messages)
	x.touched = x.touched || !storedNothing(err)
	if err != nil {
		return ingest.Stored{}, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	u.Offset = end
	for i := range messages {
		u.claim.overhead += recordOverhead(x.Topic, &messages[i])
	}
	return stored[len(stored)-1], nil
}

// storedNothing reports whether the result of a Put proves that it has stored no message.
func storedNothing(err error) bool {
	return ingest.Permanent(err) || err != nil && protocol.AsError(err).Code == protocol.ServiceNotAvailable &&
		!ingest.Appended(err) && !ingest.IsUnavailable(err)
}

// put is ingest.Door.Put, but waits for the rate limits.
func (t *Table) put(ctx context.Context, c ingest.Client, topic string, messages []ingest.Message) ([]ingest.Stored, error) {
	for {
		stored, err := t.o.Door().Put(ctx, c, topic, messages)
		wait := ingest.RetryAfter(err)
		if wait == 0 || !wake.Sleep(ctx, wait) {
			return stored, err
		}
	}
}

// message returns the message of a piece. The file's name is its ordering key, whichever key its stream uses.
func (t *Table) message(u *openUpload, piece filepiece.Piece, body []byte) ingest.Message {
	piece.Upload, piece.Name = u.ID, u.Name
	properties := piece.Append(nil)
	key := t.o.Router.Streams.Policy(u.Topic).OrderingKey
	_, has := message.Property(properties, key)
	if !has && key != message.PropertyShardingKey && !ingest.Reserved(key) {
		properties = message.AppendProperty(properties, key, u.Name)
	}
	return ingest.Message{Body: body, Encoded: properties, OrderingKey: u.Name, QueueKey: u.Name, Opaque: true}
}
