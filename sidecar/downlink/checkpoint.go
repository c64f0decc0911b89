package downlink

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
)

// A position identifies an upstream message. The store time tells it apart from a later message
// that took the same offset after the upstream lost data. The zero value means no message.
type position struct {
	offset int64 // RocketMQ queue offset or JetStream stream sequence
	stored int64 // upstream store time, in nanoseconds since 1970
}

// positionSize is the size of an encoded position: offset, store time and CRC-32.
const positionSize = 20

func (p position) known() bool { return p != position{} }

func (p position) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(p.offset))
	b = binary.BigEndian.AppendUint64(b, uint64(p.stored))
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func decodePosition(b []byte) (position, error) {
	if len(b) != positionSize || binary.BigEndian.Uint32(b[16:]) != crc32.ChecksumIEEE(b[:16]) {
		return position{}, errors.New("wrong size or checksum")
	}
	return position{offset: int64(binary.BigEndian.Uint64(b)), stored: int64(binary.BigEndian.Uint64(b[8:]))}, nil
}

// A checkpoint records the last message that a downlink took from one queue or stream. It limits
// how far the downlink goes back when the upstream loses messages or the group's position.
//
// The file is written after the spool's flush and is not synced. A power cut therefore leaves the
// current position, an older one or an unreadable file, but never a position ahead of the spool.
type checkpoint struct {
	position
	path    string // empty: kept in memory only
	log     *slog.Logger
	failing bool // the last write failed and was logged
}

// loadCheckpoint returns the checkpoint of one of the link's queues or streams.
func (l *link) loadCheckpoint(source string) *checkpoint {
	c := &checkpoint{log: l.log}
	if l.o.Dir == "" {
		return c
	}
	name := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", l.Upstream, l.Group, l.From, source))
	c.path = filepath.Join(l.o.Dir, fmt.Sprintf("%x", name[:16]))
	data, err := os.ReadFile(c.path)
	if err == nil {
		c.position, err = decodePosition(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Warn("cannot read the downlink checkpoint; relying on the upstream's position", "file", c.path, "err", err)
	}
	return c
}

// save records a message that is flushed locally or was skipped. A failed write is only logged.
func (c *checkpoint) save(p position) {
	if c.position = p; c.path == "" {
		return
	}
	err := overwrite(c.path, p.encode())
	if err != nil && !c.failing {
		c.log.Warn("cannot save the downlink checkpoint; keeping it in memory", "file", c.path, "err", err)
	}
	c.failing = err != nil
}

// overwrite replaces a file's content in place, which needs no free space once the file exists.
func overwrite(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Truncate(int64(len(data))), f.Close())
}
