package identity

import (
	"fmt"
	"hash/crc32"
	"regexp"

	"github.com/sluicemq/sluice/protocol/message"
)

var notOfNames = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// DownlinkGroup returns the default consumer group of an edge's downlink.
func DownlinkGroup(edge, downlink string) string { return groupName("sluice-" + edge + "-" + downlink) }

// groupName returns a valid name for a group. A name that had to be changed or cut ends in a checksum of the
// original, so that two edges do not get the same group.
func groupName(whole string) string {
	group := notOfNames.ReplaceAllString(whole, "_")
	if group != whole || len(group) > message.MaxGroupNameLen {
		return fmt.Sprintf("%.100s-%08x", group, crc32.ChecksumIEEE([]byte(whole)))
	}
	return group
}
