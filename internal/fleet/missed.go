package fleet

import "strings"

// addMissed sets MissedCommands, given the missed messages of each consumer group. The groups of an edge's downlinks
// begin with sluice-ID-, with _ for each dot. Of two ids that fit, the longer has the group.
func addMissed(edges []Edge, missed map[string]int64) {
	if len(missed) == 0 {
		return
	}
	byPrefix := make(map[string]*Edge, len(edges))
	for i := range edges {
		byPrefix["sluice-"+strings.ReplaceAll(edges[i].ID, ".", "_")] = &edges[i]
	}
	for group, messages := range missed {
		for end := strings.LastIndexByte(group, '-'); end > 0; end = strings.LastIndexByte(group[:end], '-') {
			if e := byPrefix[group[:end]]; e != nil {
				e.MissedCommands += messages
				break
			}
		}
	}
}
