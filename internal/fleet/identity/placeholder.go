package identity

import "strings"

// Placeholder stands for the edge's id in the settings of a downlink.
const Placeholder = "{edge}"

// Expand fills an edge's id into a topic, a subject or a list of tags.
func Expand(text, edge string) string { return strings.ReplaceAll(text, Placeholder, edge) }

// ExpandGroup fills an edge's id into a consumer group. It spells the result as DownlinkGroup does, so a core
// recognizes sluice-{edge}-NAME as the edge's own group, whatever the id.
func ExpandGroup(group, edge string) string {
	if !strings.Contains(group, Placeholder) {
		return group
	}
	return groupName(Expand(group, edge))
}
