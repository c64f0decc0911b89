package web

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/uploads"
)

// A FileReceipt is the response to an upload.
type FileReceipt = uploads.Receipt

// putFile stores the body as a file.
func (d *Door) putFile(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error {
	r = detach(r)
	err := d.ingest.MaySend(c, topic)
	if err != nil {
		return err
	}
	upload, err := uploadOf(w, r)
	if err != nil {
		return err
	}
	body := &fileBody{ctx: r.Context(), body: r.Body, control: http.NewResponseController(w)}
	upload.Client, upload.Topic, upload.Body = c, topic, body
	receipt, err := d.o.Uploads.Store(r.Context(), upload)
	d.partAtStop(w) // the stop may have begun meanwhile
	if err != nil {
		w.Header().Set("Connection", "close") // the rest of the body is not waited for
	}
	over, isTooLarge := errors.AsType[*uploads.TooLargeError](err)
	switch {
	case isTooLarge:
		if over.Transient {
			w.Header().Set("Retry-After", "60")
		}
		return health.OverLimit("the size of a file", &statusError{http.StatusRequestEntityTooLarge, over.Coded})
	case err != nil:
		return err
	case receipt.Repeated:
		answer(w, http.StatusOK, receipt)
	default:
		answer(w, http.StatusCreated, receipt)
	}
	return nil
}

// uploadOf returns the name, size and digest of a file. It rejects a request whose body is not exactly the file.
func uploadOf(w http.ResponseWriter, r *http.Request) (upload uploads.Request, err error) {
	upload = uploads.Request{Name: r.PathValue("name"), Size: r.ContentLength}
	switch {
	case httpguard.LacksLength(r):
		w.Header().Set("Connection", "close") // the body must not be read as the next request
		return upload, errNoLength
	case len(contentEncodings(r)) > 0:
		w.Header().Set("Accept-Encoding", "identity")
		return upload, unsupported("a file is stored as it is sent, so it takes no Content-Encoding; leave that out")
	case strings.HasPrefix(strings.ToLower(r.Header.Get("Content-Type")), "multipart/form-data"):
		w.Header().Set("Accept-Encoding", "identity")
		return upload, unsupported("the body must be the file itself, and not a form; use curl -T FILE")
	case upload.Name == "":
		return upload, invalid("the path lacks the file's name; use /v1/topics/TOPIC/files/NAME, or end it with files/ for curl -T FILE")
	case r.Header["Content-Range"] != nil:
		return upload, invalid("an upload cannot be resumed with Content-Range; send the whole file")
	}
	err = filepiece.CheckName(upload.Name)
	if err != nil {
		return upload, invalid("%v", err)
	}
	q := queryOf(r, "sha256")
	if q.Has("sha256") {
		upload.SHA256, err = filepiece.ParseDigest(q.Get("sha256"))
		if err != nil {
			q.fail("sha256: %v", err)
		}
	}
	return upload, q.err
}

var errStopping = ingest.Unavailable(errors.New("the sidecar stops"))

// A fileBody is a request's body whose time limit applies to each read. Its errors are those for the response.
type fileBody struct {
	ctx     context.Context // ends when the stop interrupts the requests
	body    io.Reader
	control *http.ResponseController
}

func (b *fileBody) Read(p []byte) (int, error) {
	_ = b.control.SetReadDeadline(time.Now().Add(patience)) // else the read fails, too
	defer context.AfterFunc(b.ctx, func() { _ = b.control.SetReadDeadline(time.Now()) })()
	n, err := b.body.Read(p)
	switch {
	case err == io.EOF: //nolint:errorlint // a reader's end is never wrapped, and a wrapped one is a failure
		return n, io.EOF
	case b.ctx.Err() != nil:
		return n, errStopping
	case errors.Is(err, os.ErrDeadlineExceeded):
		return n, health.OverLimit("the time for a body", protocol.Busy("no data has arrived for %s", patience))
	case err != nil:
		return n, readError(err)
	}
	return n, nil
}
