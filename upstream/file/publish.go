package file

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/spool/segment"
)

// A completeFile is a staged file that is verified and durable.
type completeFile struct {
	Staged string `json:"staged"`
	Upload string `json:"upload,omitempty"` // its key; empty for an ordinary message
	Origin string `json:"origin"`
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// publishLocked gives complete files their names, durably. It does nothing for those that have them.
func (dir *directory) publishLocked(ctx context.Context, files []completeFile) error {
	if len(files) == 0 {
		return nil
	}
	changed := []string{dir.o.Dir, dir.state(stagedDir), dir.state(closedDir)}
	for _, f := range files {
		if f.Upload != "" {
			marker := dir.marker(f.Upload, doneSuffix)
			if err := dir.createMarker(marker, nil); err != nil {
				return err
			}
			changed = append(changed, filepath.Dir(marker))
		}
		target := filepath.Join(dir.o.Dir, f.Origin)
		err := dir.fs.MkdirAll(target)
		if err == nil {
			err = dir.rename(ctx, &f)
		}
		if err != nil {
			return fmt.Errorf("cannot put a file into %s: %w", target, cause(err))
		}
		changed = append(changed, target)
	}
	return dir.syncDirs(changed...)
}

// rename moves a staged file to the first of its candidate names that is free, or removes it if an earlier one has the same content.
func (dir *directory) rename(ctx context.Context, f *completeFile) error {
	staged := dir.state(stagedDir, f.Staged)
	_, err := dir.fs.Stat(staged)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for attempt := 0; ; attempt++ {
		path := filepath.Join(dir.o.Dir, f.Origin, f.candidate(attempt))
		info, err := dir.fs.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			if err = dir.fs.Rename(staged, path); err == nil {
				return nil
			}
		case err == nil && info.Mode().IsRegular():
			same, _ := dir.hasContent(ctx, path, f) // one that cannot be read counts as another
			if same {
				return dir.remove(staged)
			}
			err = ctx.Err()
		}
		if err != nil && (attempt >= firstEscaped || !rejectsName(err)) {
			return err
		}
	}
}

// firstEscaped is the first candidate that every file system accepts.
const firstEscaped = 2

// candidate returns a name for f: its own, that with the start of its digest, and then escaped and numbered ones.
// The digest finds a free name at once, however many versions there are.
func (f *completeFile) candidate(attempt int) string {
	if attempt == 0 {
		return f.Name
	}
	const maxExtension = 16
	extension := filepath.Ext(f.Name)
	if len(extension) > maxExtension {
		extension = ""
	}
	stem, suffix := strings.TrimSuffix(f.Name, extension), "."+f.SHA256[:12]
	if attempt >= firstEscaped {
		return fmt.Sprintf("%s%s-%d%s", escape(stem), suffix, attempt, url.QueryEscape(extension))
	}
	stem = stem[:min(len(stem), filepiece.MaxName-len(suffix)-len(extension))]
	return strings.ToValidUTF8(stem, "") + suffix + extension
}

// rejectsName reports whether an error may mean that the file system has no such names, as exFAT has none with a colon.
// FUSE's driver for it says ENOENT.
func rejectsName(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return errno == syscall.EINVAL || errno == syscall.EILSEQ || errno == syscall.ENAMETOOLONG || errno == syscall.ENOENT
}

// element returns text if it is a valid name of a file, and otherwise an escaped form that is.
func element(text string) string {
	if filepiece.CheckName(text) == nil {
		return text
	}
	return escape(text)
}

// escape returns the start of text in characters that every file system accepts, without a leading dot.
func escape(text string) string {
	const maxEscaped = 100
	escaped := url.QueryEscape(text)
	if rest, hidden := strings.CutPrefix(escaped, "."); hidden {
		escaped = "%2E" + rest
	}
	return escaped[:min(len(escaped), maxEscaped)]
}

// hasContent reports whether the file at path has the content of f.
func (dir *directory) hasContent(ctx context.Context, path string, f *completeFile) (bool, error) {
	existing, err := dir.fs.Open(path)
	if err != nil {
		return false, err
	}
	defer func() { _ = existing.Close() }() // it was only read
	size, err := existing.Size()
	if err != nil || size != f.Size {
		return false, err
	}
	digest, err := hashFile(ctx, existing, size)
	return digest == f.SHA256, err
}

// withoutRestaged leaves out the files that were published, and that a repeat has begun to stage again.
func (dir *directory) withoutRestaged(ctx context.Context, files []completeFile) (kept []completeFile, err error) {
	for _, f := range files {
		whole, err := dir.hasContent(ctx, dir.state(stagedDir, f.Staged), &f)
		published := errors.Is(err, fs.ErrNotExist) // its new name may not be durable yet
		if whole || published {
			kept = append(kept, f)
		} else if err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// hashFile returns the digest of a file in the form of filepiece.Piece.SHA256.
func hashFile(ctx context.Context, f segment.File, size int64) (string, error) {
	const step = 16 << 20 // between looks at ctx
	hash := sha256.New()
	for at := int64(0); at < size; at += step {
		if err := ctx.Err(); err != nil {
			return "", err
		}
		if _, err := io.Copy(hash, io.NewSectionReader(f, at, min(step, size-at))); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}
