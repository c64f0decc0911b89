package controller

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
)

// The layout of a bbolt file, version 2, in the byte order of the host. A page begins with its id (8 bytes),
// flags (2), number of elements (2) and number of overflow pages (4).
const (
	pageHeaderSize   = 16
	elementSize      = 16
	bucketHeaderSize = 16
	metaSize         = 64
	branchPage       = 1
	leafPage         = 2
	bucketElement    = 1
)

var native = binary.NativeEndian

// A pageTree is the part of a bbolt file that its meta page refers to.
type pageTree struct {
	file                       *os.File
	pageSize, root, pages, txn uint64
	seen                       map[uint64]bool
}

// verifyPages checks that the pages of a bbolt file form a tree. bbolt trusts them: it follows a page of zeros
// until memory runs out, and panics on a goroutine of its own if a page is used twice.
func verifyPages(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	tree, second := readMeta(file, 0), uint64(os.Getpagesize())
	if tree != nil {
		second = tree.pageSize
	}
	if other := readMeta(file, second); tree == nil || other != nil && other.txn > tree.txn {
		tree = other
	}
	switch {
	case tree == nil:
		return errors.New("it has no valid meta page")
	case tree.pages > uint64(info.Size())/tree.pageSize:
		return errors.New("it is truncated")
	}
	return tree.verifyPage(tree.root)
}

// readMeta returns nil if the meta page at offset is not valid.
func readMeta(file *os.File, offset uint64) *pageTree {
	meta := make([]byte, metaSize)
	_, err := file.ReadAt(meta, int64(offset)+pageHeaderSize)
	sum := fnv.New64a()
	_, _ = sum.Write(meta[:metaSize-8])
	pageSize := uint64(native.Uint32(meta[8:]))
	if err != nil || sum.Sum64() != native.Uint64(meta[metaSize-8:]) || pageSize < pageHeaderSize+metaSize {
		return nil
	}
	return &pageTree{file: file, pageSize: pageSize, root: native.Uint64(meta[16:]), pages: native.Uint64(meta[40:]), txn: native.Uint64(meta[48:]), seen: map[uint64]bool{}}
}

func (t *pageTree) verifyPage(id uint64) error {
	if id < 2 || id >= t.pages {
		return fmt.Errorf("page %d does not exist", id)
	}
	header := make([]byte, pageHeaderSize)
	if _, err := t.file.ReadAt(header, int64(id*t.pageSize)); err != nil {
		return err
	}
	end := id + 1 + uint64(native.Uint32(header[12:]))
	if native.Uint64(header) != id || end > t.pages {
		return fmt.Errorf("page %d has an invalid header", id)
	}
	for i := id; i < end; i++ {
		if t.seen[i] {
			return fmt.Errorf("page %d is used twice", i)
		}
		t.seen[i] = true
	}
	page := make([]byte, (end-id)*t.pageSize)
	if _, err := t.file.ReadAt(page, int64(id*t.pageSize)); err != nil {
		return err
	}
	return t.verifyElements(page)
}

var errElements = errors.New("a page has invalid elements")

func (t *pageTree) verifyElements(page []byte) (err error) {
	flags, count := native.Uint16(page[8:]), int(native.Uint16(page[10:]))
	if flags != leafPage && (flags != branchPage || count == 0) || pageHeaderSize+count*elementSize > len(page) {
		return errElements
	}
	for i := 0; i < count && err == nil; i++ {
		if element := page[pageHeaderSize+i*elementSize:]; flags == branchPage {
			err = t.verifyBranch(element)
		} else {
			err = t.verifyLeaf(element)
		}
	}
	return err
}

// verifyBranch checks an element with the key's offset (4 bytes) and size (4), and a page id (8).
func (t *pageTree) verifyBranch(element []byte) error {
	if uint64(native.Uint32(element))+uint64(native.Uint32(element[4:])) > uint64(len(element)) {
		return errElements
	}
	return t.verifyPage(native.Uint64(element[8:]))
}

// verifyLeaf checks an element with flags, the key's offset and size, and the value's size (4 bytes each).
// The value of a bucket begins with the id of its root page, or with 0 if that page is inside the value.
func (t *pageTree) verifyLeaf(element []byte) error {
	start := uint64(native.Uint32(element[4:])) + uint64(native.Uint32(element[8:]))
	end := start + uint64(native.Uint32(element[12:]))
	if start < elementSize || end > uint64(len(element)) {
		return errElements
	}
	switch value := element[start:end]; {
	case native.Uint32(element)&bucketElement == 0:
		return nil
	case len(value) >= bucketHeaderSize && native.Uint64(value) != 0:
		return t.verifyPage(native.Uint64(value))
	case len(value) >= bucketHeaderSize+pageHeaderSize:
		return t.verifyElements(value[bucketHeaderSize:])
	}
	return errElements
}
