package file

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// An upload's state belongs to the directory and not to a source, because its pieces can change their track, their
// epoch or their sender. Any of them can arrive again after such a change. The state is one of:
//
//	a staged file     open: each piece is written at its offset
//	a marker .done    complete: all pieces are repeats, and none can break it
//	a marker .broken  reported: the piece that has shown it is rejected, and the others are left out
//
// A first piece begins an upload again in any state, as when an operator replays it.
const (
	doneSuffix   = ".done"
	brokenSuffix = ".broken"
)

// An upload is a piece with the names of its upload's state.
type upload struct {
	filepiece.Piece
	messageID string
	origin    string // an element of a path
	key       string // unique
	staged    string // the key, and then the origin and name for the report of an abandoned upload
}

func newUpload(origin, messageID string, p filepiece.Piece) *upload {
	u := &upload{Piece: p, messageID: messageID, origin: element(origin), key: digestOf(origin, p.Upload, p.Name)}
	u.staged = u.key + "-" + escape(origin+"/"+p.Name)
	return u
}

// A breakage is the content of the marker of a broken upload.
type breakage struct {
	Rejected string `json:"rejected"` // the id of the piece that has shown it
	Reason   string `json:"reason"`
}

// marker returns the path of an upload's marker. The 256 subdirectories keep each listing short.
func (dir *directory) marker(key, suffix string) string {
	return dir.state(closedDir, key[:2], key+suffix)
}

// stagePiece applies a piece to its upload.
func (r *request) stagePiece(u *upload, body []byte) error {
	if slices.ContainsFunc(r.complete, func(f completeFile) bool { return f.Upload == u.key }) {
		return nil
	}
	if r.files[u.staged] == nil {
		broken, err := r.checkBroken(u)
		if broken || err != nil {
			return err
		}
	}
	fault, err := r.applyPiece(u, body)
	if fault == "" {
		return err
	}
	_, err = r.dir.fs.Stat(r.dir.marker(u.key, doneSuffix))
	if !errors.Is(err, fs.ErrNotExist) { // the sweep removes what a part of a repeat has staged
		return err
	}
	return r.breakUpload(u, fault)
}

// checkBroken reports whether an upload is broken. The error is a rejection if the piece is a dead letter that is being
// replayed, or has broken the upload: its dead letter may not have been stored.
func (r *request) checkBroken(u *upload) (broken bool, err error) {
	path := r.dir.marker(u.key, brokenSuffix)
	text, err := r.dir.fs.ReadFile(path)
	var b breakage
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case u.Offset == 0 && !u.Closes() || segment.DecodeState(text, &b) != nil: // a torn marker was never reported
		if err := r.dir.remove(path); err != nil {
			return false, err
		}
		return false, r.dir.fs.SyncDir(filepath.Dir(path))
	}
	if err := r.discard(u.staged); err != nil { // a power cut can bring it back
		return true, err
	}
	if b.Rejected == u.messageID || !r.transfer.Source.Spooled() {
		return true, &forward.RejectedError{Reason: b.Reason}
	}
	return true, nil
}

// applyPiece writes a piece of an open upload, or verifies the file. fault is why the file can never be complete.
func (r *request) applyPiece(u *upload, body []byte) (fault string, err error) {
	if err := filepiece.CheckName(u.Name); err != nil {
		return "its name is not valid", nil //nolint:nilerr // a fault of the upload, and not of the directory
	}
	if u.Error != "" {
		return "its upload broke off: " + redact.Quote(u.Error[:min(len(u.Error), maxCause)]), nil
	}
	f, size, err := r.openStaged(u)
	switch {
	case err != nil:
		return "", err
	case u.Offset > size:
		return fmt.Sprintf("its bytes from %d to %d are missing", size, u.Offset), nil
	case !u.Closes():
		if _, err = f.WriteAt(body, u.Offset); errors.Is(err, syscall.EFBIG) {
			return tooLarge, nil
		}
		return "", err
	}
	digest, err := hashFile(r.ctx, f, size)
	switch {
	case err != nil:
		return "", err
	case digest != u.SHA256:
		return "its content does not match its SHA-256 digest", nil
	}
	r.complete = append(r.complete, completeFile{Staged: u.staged, Upload: u.key, Origin: u.origin, Name: u.Name, Size: size, SHA256: digest})
	return "", nil
}

// maxCause bounds a sender's words in a reason.
const maxCause = 200

// openStaged returns the staged file of an upload and its size. Only a first piece creates it; f is otherwise nil if it is missing.
func (r *request) openStaged(u *upload) (f segment.File, size int64, err error) {
	if f = r.files[u.staged]; f == nil {
		open := r.dir.fs.Open
		if u.Offset == 0 {
			open = r.dir.openOrCreate
		}
		if f, err = open(r.dir.state(stagedDir, u.staged)); u.Offset > 0 && errors.Is(err, fs.ErrNotExist) {
			return nil, 0, nil
		} else if err != nil {
			return nil, 0, err
		}
		r.files[u.staged] = f
	}
	size, err = f.Size()
	return f, size, err
}

// breakUpload marks an upload as broken, removes its remains, and returns the rejection of its piece.
func (r *request) breakUpload(u *upload, fault string) error {
	// A directory that has been restored lacks pieces too, and gets them again.
	c, _, err := r.dir.loadCursor(r.transfer.SourceName())
	if err = cmp.Or(err, c.expect(r.transfer.State.Ticket, r.transfer.State.Next)); err != nil {
		return err
	}

	name := redact.Quote(u.origin + "/" + element(u.Name))
	b := breakage{Rejected: u.messageID, Reason: fmt.Sprintf("the file %s is not stored, because %s; send it again", name, fault)}
	path := r.dir.marker(u.key, brokenSuffix)
	text, err := encode(b)
	if err == nil {
		err = r.dir.createMarker(path, text)
	}
	if err == nil {
		err = r.dir.syncDirs(r.dir.state(closedDir), filepath.Dir(path))
	}
	err = cmp.Or(err, r.discard(u.staged)) // also after a failure: the remains may be what fills the disk
	if err != nil {
		return err
	}
	return &forward.RejectedError{Reason: b.Reason}
}

// createMarker writes a marker. The caller syncs its directory and the one above.
func (dir *directory) createMarker(path string, text []byte) error {
	if err := dir.fs.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := dir.openOrCreate(path)
	if err != nil {
		return err
	}
	if len(text) > 0 {
		_, err = f.WriteAt(text, 0)
		err = errors.Join(err, f.Sync())
	}
	return errors.Join(err, f.Close())
}
