package controller

import (
	"bytes"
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

// A keyRange has the keys that a page may hold: from min on, and below max. A nil bound is open.
type keyRange struct{ min, max []byte }

// verifyPages checks that the pages of a bbolt file form a search tree. When bbolt opens a file, it walks the tree on a
// goroutine of its own, and ends the process if a page is invalid or used twice, or if keys are out of order.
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
	return tree.verifyPage(tree.root, keyRange{})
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

func (t *pageTree) verifyPage(id uint64, keys keyRange) error {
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
	return t.verifyElements(page, keys)
}

var (
	errElements = errors.New("a page has invalid elements")
	errKeyOrder = errors.New("a page has keys that are out of order")
)

// verifyElements goes from the last element to the first, because each key bounds the element before it.
func (t *pageTree) verifyElements(page []byte, keys keyRange) error {
	flags, count := native.Uint16(page[8:]), int(native.Uint16(page[10:]))
	if flags != leafPage && (flags != branchPage || count == 0) || pageHeaderSize+count*elementSize > len(page) {
		return errElements
	}
	for i := count - 1; i >= 0; i-- {
		element := page[pageHeaderSize+i*elementSize:]
		key, value, err := splitElement(element, flags)
		switch {
		case err != nil:
		case bytes.Compare(key, keys.min) < 0 || keys.max != nil && bytes.Compare(key, keys.max) >= 0:
			err = errKeyOrder
		case flags == branchPage:
			err = t.verifyPage(native.Uint64(element[8:]), keyRange{key, keys.max})
		case native.Uint32(element)&bucketElement != 0:
			err = t.verifyBucket(value)
		}
		if err != nil {
			return err
		}
		keys.max = key
	}
	return nil
}

// splitElement returns the key and the value of an element, which extends to the end of its page. A branch element has
// the key's offset (4 bytes) and size (4), and a page id (8). A leaf element has flags, the key's offset and size, and
// the value's size (4 bytes each).
func splitElement(element []byte, pageFlags uint16) (key, value []byte, err error) {
	fields, valueSize := element, uint64(0)
	if pageFlags == leafPage {
		fields, valueSize = element[4:], uint64(native.Uint32(element[12:]))
	}
	start := uint64(native.Uint32(fields))
	end := start + uint64(native.Uint32(fields[4:]))
	if start < elementSize || end == start || end+valueSize > uint64(len(element)) {
		return nil, nil, errElements
	}
	return element[start:end], element[end : end+valueSize], nil
}

// verifyBucket checks a bucket's value. It begins with the id of the root page, or with 0 if that page is inside the value.
func (t *pageTree) verifyBucket(value []byte) error {
	switch {
	case len(value) >= bucketHeaderSize && native.Uint64(value) != 0:
		return t.verifyPage(native.Uint64(value), keyRange{})
	case len(value) >= bucketHeaderSize+pageHeaderSize:
		return t.verifyElements(value[bucketHeaderSize:], keyRange{})
	}
	return errElements
}
