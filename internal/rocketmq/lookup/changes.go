package lookup

import (
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// FieldChanges lets the look-up of one route confirm all others. In a route request it is the last Changes.Version
// that the client has seen, or 0. The response then has the Changes since that version. A broker answers it
// in a keep-alive with the Changes of its name servers, and with version 0 if none has them.
const FieldChanges = "SLUICE_CHANGES"

const (
	// maxChanges keeps the list about as cheap as one look-up.
	maxChanges = 256
	hashLen    = len(" ffff")
)

// Changes lists the topics and brokers that a name server has changed last. It has short hashes instead of names,
// which a client may not be allowed to see. A collision costs one needless look-up.
type Changes struct {
	// Version grows by one with each change, from a random start. It is 0 if the server lists no changes.
	Version uint64
	hashes  string // the last one has led to Version
}

func hashOf(name string) string {
	return fmt.Sprintf(" %04x", uint16(crc32.ChecksumIEEE([]byte(name))))
}

// Add records a change of a topic or a broker.
func (c *Changes) Add(name string) {
	c.Version++
	c.hashes = c.hashes[max(len(c.hashes)-(maxChanges-1)*hashLen, 0):] + hashOf(name)
}

// after returns the hashes of the changes after a version, if c has them all.
func (c *Changes) after(version uint64) (hashes string, known bool) {
	count := c.Version - version
	if version == 0 || count > uint64(len(c.hashes)/hashLen) {
		return "", false
	}
	return c.hashes[len(c.hashes)-int(count)*hashLen:], true
}

// Covers reports whether c has all changes after a version.
func (c *Changes) Covers(version uint64) bool {
	_, known := c.after(version)
	return known
}

// Unchanged reports whether a topic or a broker is certainly as it was at a version.
func (c *Changes) Unchanged(name string, version uint64) bool {
	hashes, known := c.after(version)
	return known && !strings.Contains(hashes, hashOf(name))
}

// AddTo adds the changes to a response, if its request asks for them.
func (c *Changes) AddTo(resp, req *protocol.Command) {
	if _, asked := req.Fields.Get(FieldChanges); asked {
		hashes, _ := c.after(ChangesOf(req).Version)
		resp.AddField(FieldChanges, strconv.FormatUint(c.Version, 10)+hashes)
	}
}

// ChangesOf reads FieldChanges. Without a valid version, the result confirms nothing.
func ChangesOf(cmd *protocol.Command) Changes {
	field, _ := cmd.Fields.Get(FieldChanges)
	number, _, _ := strings.Cut(string(field), " ")
	version, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return Changes{}
	}
	return Changes{version, string(field[len(number):])}
}
