package held

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/sluicemq/sluice/spool/segment"
)

// Dir is the directory of the files within a store.
const Dir = "held"

// A File is what the name of one says.
type File struct {
	From, To int64 // log offsets
	Bytes    int64 // of its records

	// Both are 0 unless the file is compressed.
	Records    int64 // their number
	Compressed int64 // bytes of its blocks
	// Columnar marks version 2 of a compressed file, which has key filters and may have columnar blocks.
	Columnar bool
}

// Name is the file's name in Dir.
func (f File) Name() string {
	name := fmt.Sprintf("%020d-%020d-%d", f.From, f.To, f.Bytes)
	if f.Compressed > 0 {
		name += fmt.Sprintf(".%d-%d.z", f.Records, f.Compressed)
	}
	if f.Columnar {
		name += "2"
	}
	return name
}

// Size is the length that the file was written with, in bytes.
func (f File) Size() int64 { return f.indexLen() + cmp.Or(f.Compressed, f.Bytes) }

func (f File) indexLen() int64 { return (f.Bytes + f.stride() - 1) / f.stride() * int64(f.entryLen()) }

// entryLen returns the length of an entry together with its filter.
func (f File) entryLen() int {
	if f.Columnar {
		return entryLen + filterLen
	}
	return entryLen
}

// stride returns the bytes of records for each entry.
func (f File) stride() int64 {
	if f.Compressed > 0 {
		return blockBytes
	}
	return stride
}

func parseName(name string) (f File, ok bool) {
	// A name without compression ends early. The comparison finds all other errors.
	_, _ = fmt.Sscanf(name, "%d-%d-%d.%d-%d.z", &f.From, &f.To, &f.Bytes, &f.Records, &f.Compressed)
	f.Columnar = strings.HasSuffix(name, ".z2")
	possible := 0 <= f.From && f.From < f.To && 0 < f.Bytes && f.Bytes <= math.MaxInt32/2+1 &&
		0 <= f.Records && f.Records <= f.Bytes && f.Compressed <= math.MaxInt32/4*3
	return f, possible && name == f.Name()
}

// Features returns what a store with these files needs; see segment.WriteFormat.
func Features(files ...File) []string {
	switch {
	case len(files) == 0:
		return nil
	case slices.ContainsFunc(files, func(f File) bool { return f.Columnar }):
		return []string{segment.FeatureHeld, segment.FeatureCompressed, segment.FeatureColumnar}
	case slices.ContainsFunc(files, func(f File) bool { return f.Compressed > 0 }):
		return []string{segment.FeatureHeld, segment.FeatureCompressed}
	}
	return []string{segment.FeatureHeld}
}

// List sorts a directory's entries into the files that count, ascending, and those whose
// place another one has taken. Other names are left out.
func List(entries []fs.DirEntry) (files, replaced []File) {
	var all []File
	for _, e := range entries {
		if f, ok := parseName(e.Name()); ok && !e.IsDir() {
			all = append(all, f)
		}
	}
	slices.SortFunc(all, func(a, b File) int { // of two, the newer one is wider, or else smaller
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(b.To, a.To), cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Size(), b.Size()))
	})
	for _, f := range all {
		if n := len(files); n > 0 && f.To <= files[n-1].To {
			replaced = append(replaced, f)
		} else {
			files = append(files, f)
		}
	}
	return files, replaced
}

// Search returns which of ascending files covers a log offset.
func Search(files []File, offset int64) (i int, ok bool) {
	i = sort.Search(len(files), func(i int) bool { return files[i].To > offset })
	return i, i < len(files) && files[i].From <= offset
}
