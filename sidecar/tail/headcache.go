package tail

import (
	"bytes"
	"io"
	"os"
)

// A headCache has the first data of candidates, so that each is not opened for every missing file.
type headCache map[headKey][]byte

type headKey struct {
	*entry
	at  int64
	raw bool
}

// excludes reports whether an entry begins differently from f.
func (c headCache) excludes(f *file, e *entry) bool {
	key := headKey{e, f.First.At, f.marksCompressedBytes()}
	head, ok := c[key]
	if !ok {
		err := e.readAs(key.raw, func(_ *os.File, content io.ReaderAt) (err error) {
			head, err = readAt(content, make([]byte, markBytes), key.at)
			return err
		})
		if err != nil {
			return false // the full comparison handles the error
		}
		c[key] = head
	}
	if !bytes.HasPrefix(f.Sample, trimZeros(head[:min(len(head), len(f.Sample))])) {
		return true
	}
	if len(head) >= f.First.Len && markOf(key.at, head[:f.First.Len]) == f.First {
		return false
	}
	return e.modified > f.Modified || len(trimZeros(head)) >= f.First.Len // or else it may be a short copy
}
