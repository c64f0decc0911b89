package mirror

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/storage/state"
)

type opKind byte

const (
	opBegin    opKind = iota + 1 // a snapshot begins; the operations up to opCommit build it from nothing
	opCommit                     // the snapshot is complete
	opBarrier                    // changes nothing
	opCreate                     // name
	opWrite                      // name, offset, data
	opTruncate                   // name, offset
	opSync                       // name
	opRename                     // name; data is the new name
	opRemove                     // name
	opSyncDir                    // name of a directory
	opNote                       // name; data is its generation in the manifest
)

var opNames = [...]string{
	opBegin: "begin snapshot", opCommit: "commit snapshot", opBarrier: "barrier", opCreate: "create", opWrite: "write",
	opTruncate: "truncate", opSync: "sync", opRename: "rename", opRemove: "remove", opSyncDir: "sync directory", opNote: "note",
}

func (k opKind) String() string { return opNames[k] }

// An op is one operation of the stream. A chunk consists of whole operations, with big-endian integers:
//
//	kind 1 | name length 2 | offset 8 | data length 4 | name | data
type op struct {
	kind   opKind
	name   string
	offset int64
	data   []byte
}

const (
	opHeaderSize = 15
	dataSizeAt   = 11
	maxBaseSize  = 255 // of a name without its directory
	maxNameSize  = 2 * maxBaseSize
	maxFileSize  = 1 << 36
)

var errShortOp = errors.New("operation is cut short")

// newName returns the destination of a rename.
func (o op) newName() string { return string(o.data) }

func (o op) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint16(append(b, byte(o.kind)), uint16(len(o.name)))
	b = binary.BigEndian.AppendUint64(b, uint64(o.offset))
	b = binary.BigEndian.AppendUint32(b, uint32(len(o.data)))
	return append(append(b, o.name...), o.data...)
}

// decodeOp decodes and validates the first operation of b. Its data aliases b.
func decodeOp(b []byte) (o op, rest []byte, err error) {
	if len(b) < opHeaderSize {
		return op{}, nil, errShortOp
	}
	nameSize, dataSize := int64(binary.BigEndian.Uint16(b[1:])), int64(binary.BigEndian.Uint32(b[dataSizeAt:]))
	body := b[opHeaderSize:]
	if nameSize+dataSize > int64(len(body)) {
		return op{}, nil, errShortOp
	}
	o = op{opKind(b[0]), string(body[:nameSize]), int64(binary.BigEndian.Uint64(b[3:])), body[nameSize:][:dataSize]}
	return o, body[nameSize+dataSize:], o.validate()
}

func (o op) validate() error {
	if o.offset < 0 || o.offset > maxFileSize {
		return fmt.Errorf("file offset %d is out of range", o.offset)
	}
	switch o.kind {
	case opBegin, opCommit, opBarrier:
		return nil
	case opCreate, opWrite, opTruncate, opSync, opRemove:
		return validateName(o.name)
	case opRename:
		return errors.Join(validateName(o.name), validateName(o.newName()))
	case opNote:
		return o.validateNote()
	case opSyncDir:
		if !slices.Contains(replicatedDirs, o.name) {
			return fmt.Errorf("%.100q is not a directory with replicated files", o.name)
		}
		return nil
	}
	return fmt.Errorf("unknown operation %d", byte(o.kind))
}

func validateName(rel string) error {
	if !state.IsReplicated(rel) || len(path.Base(rel)) > maxBaseSize || strings.ContainsRune(rel, 0) {
		return fmt.Errorf("%.100q is not a replicated file", rel)
	}
	return nil
}
