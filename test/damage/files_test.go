package damage

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A file is its data followed by zeros.
type file struct {
	data []byte
	size int64
}

func (f file) equal(other file) bool { return f.size == other.size && bytes.Equal(f.data, other.data) }

// An image is the files of a directory tree, by relative path.
type image map[string]file

func readImage(t *testing.T, root string) image {
	all := image{}
	must(t, fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(root, name))
		all[name] = file{bytes.Clone(trimZeros(data)), int64(len(data))}
		return err
	}))
	return all
}

// trimZeros removes trailing zeros. Sparse files end with megabytes of them, so it compares whole pages first.
func trimZeros(data []byte) []byte {
	var page [4096]byte
	for bytes.HasSuffix(data, page[:]) {
		data = data[:len(data)-len(page)]
	}
	return bytes.TrimRight(data, "\x00")
}

func (im image) write(t *testing.T, root string) {
	for name, f := range im {
		path := filepath.Join(root, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o750))
		must(t, os.WriteFile(path, f.data, 0o600))
		must(t, os.Truncate(path, f.size))
	}
}

// damages change one file of an image. earlier is a backup of the same directory.
var damages = map[string]func(im, earlier image, name string){
	"deleted": func(im, _ image, name string) { delete(im, name) },
	"truncated": func(im, _ image, name string) {
		half := im[name].data[:len(im[name].data)/2]
		im[name] = file{half, int64(len(half))}
	},
	"garbled": func(im, _ image, name string) {
		data := bytes.Clone(im[name].data)
		// A changed digit leaves JSON valid.
		if at := bytes.LastIndexAny(data, "0123456789"); at >= 0 && data[0] == '{' {
			data[at] ^= 1
		} else {
			for at := len(data) * 3 / 4; at < len(data); at += 7 {
				data[at] ^= 0x10
			}
		}
		im[name] = file{data, im[name].size}
	},
	"rolled back": func(im, earlier image, name string) {
		if old, existed := earlier[name]; existed {
			im[name] = old
		}
	},
}
