// Package filepiece is the format in which a file travels as ordinary messages. The HTTP input writes it, and the driver
// for directories reads it.
//
// An upload is a sequence of messages with one ordering key: its data in order, and then a closing message that says
// whether the file is complete. The properties lack the prefix SLUICE_, because sidecars strip unknown names with it.
package filepiece

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sluicemq/sluice/protocol/message"
)

// The properties of a piece.
const (
	PropertyUpload = "FILE_UPLOAD"
	PropertyName   = "FILE_NAME"
	PropertyOffset = "FILE_OFFSET"
	PropertySHA256 = "FILE_SHA256"
	PropertyError  = "FILE_ERROR"
)

// Size is the most data in a piece. It is what a cut of the link costs, and what a higher priority waits for.
const Size = 16 << 10

// MaxName is the longest name in bytes, as in most file systems.
const MaxName = 255

// A Piece describes one message of an upload. The body of a closing message is a text for people, and not data.
type Piece struct {
	Upload string // a random id
	Name   string
	Offset int64  // of the body in the file; in a closing message, the number of bytes before it
	SHA256 string // closes a complete file: its digest in lower-case hexadecimal
	Error  string // closes a broken upload: the cause
}

// Closes reports whether p is the last message of its upload.
func (p *Piece) Closes() bool { return p.SHA256 != "" || p.Error != "" }

// Append appends the properties of p to dst. Error must not contain the bytes 0x01 and 0x02.
func (p *Piece) Append(dst []byte) []byte {
	dst = message.AppendProperty(dst, PropertyUpload, p.Upload)
	dst = message.AppendProperty(dst, PropertyName, p.Name)
	dst = message.AppendProperty(dst, PropertyOffset, strconv.FormatInt(p.Offset, 10))
	dst = message.AppendProperty(dst, PropertySHA256, p.SHA256)
	return message.AppendProperty(dst, PropertyError, p.Error)
}

// Parse returns the piece that a message's properties describe, or false for any other message. Any producer can
// set them, so the caller must check the name.
func Parse(properties []byte) (Piece, bool) {
	property := func(name string) string {
		value, _ := message.Property(properties, name)
		return string(value)
	}
	p := Piece{Upload: property(PropertyUpload)}
	if p.Upload == "" {
		return Piece{}, false
	}
	p.Name = property(PropertyName)
	p.SHA256 = property(PropertySHA256)
	p.Error = property(PropertyError)
	offset, err := strconv.ParseUint(property(PropertyOffset), 10, 62)
	p.Offset = int64(offset)
	return p, err == nil && p.Name != ""
}

// CheckName returns an error unless name is one element of a path, and neither hidden nor unprintable.
func CheckName(name string) error {
	switch {
	case name == "" || len(name) > MaxName:
		return fmt.Errorf("a file's name must have 1 to %d bytes, not %d", MaxName, len(name))
	case name[0] == '.':
		return fmt.Errorf("the file's name %q must not start with a dot", name)
	case strings.ContainsAny(name, `/\`):
		return fmt.Errorf("the file's name %q must not contain a slash or a backslash", name)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("the file's name %q must be UTF-8 without control characters", name)
	}
	return nil
}

// ParseDigest returns a SHA-256 digest in the form of Piece.SHA256.
func ParseDigest(text string) (string, error) {
	digest, err := hex.DecodeString(text)
	if err != nil || len(digest) != sha256.Size {
		return "", errors.New("a SHA-256 digest must have 64 hexadecimal digits")
	}
	return hex.EncodeToString(digest), nil
}
