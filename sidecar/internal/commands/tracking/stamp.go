package tracking

import (
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// Property holds the Stamp of a stored command. No producer can set it.
const Property = fetch.PropertyCommand

// A Stamp ties a command and its copies to its place at the core, as "SOURCE:GENERATION:FROM:TO". The command is the
// last message in [FROM, TO), and the others were for other edges, so consecutive commands form one range.
// Other messages have the empty Stamp.
type Stamp string

const stampFormat = "%x:%d:%d:%d"

// StampOf returns the stamp among a message's properties.
func StampOf(properties []byte) Stamp {
	text, _ := message.Property(properties, Property)
	return Stamp(text)
}

// A span is a parsed Stamp.
type span struct {
	source     uint32
	generation int
	from, to   int64
}

func (s span) stamp() Stamp {
	return Stamp(fmt.Sprintf(stampFormat, s.source, s.generation, s.from, s.to))
}

func (s Stamp) parse() (at span, ok bool) {
	_, err := fmt.Sscanf(string(s), stampFormat, &at.source, &at.generation, &at.from, &at.to)
	return at, err == nil
}
