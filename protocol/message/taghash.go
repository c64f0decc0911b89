package message

import (
	"github.com/sluicemq/sluice/internal/text/javahash"
)

// TagHash is Java's String.hashCode of a tag given in UTF-8, sign-extended:
// the tags code of a consume queue entry. No tag has code 0.
func TagHash(tag []byte) int64 { return int64(javahash.Append(0, tag)) }

// QueueOf maps an ordering key to a queue as Java's select-by-hash does, so that a key has the
// same queue whoever chooses it.
func QueueOf(key []byte, queues int) int32 {
	queue := int32(TagHash(key)) % int32(max(queues, 1))
	return max(queue, -queue)
}
