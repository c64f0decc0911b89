package keynames

import "strings"

// Newer has the patterns of the keys that an overlay can set, and that the first release with overlays lacks. Every
// release that keeps a fleet.Decision has them all. A later key needs another way for edges to report that they have it.
var Newer = []string{"sidecar.commands", "sidecar.downlinks.*.add_prefix", "sidecar.downlinks.*.remove_prefix"}

// newerMark begins the comment that names the newer keys of an overlay. It is part of the text, because masters of
// earlier releases drop any field that they do not know, and would never agree with the others again.
const newerMark = "# Sluice skips the edges whose release lacks: "

// NewerComment returns the line that CutNewer finds in an overlay.
func NewerComment(keys []string) string { return newerMark + strings.Join(keys, ", ") + "\n" }

// CutNewer returns the text of an overlay without its NewerComment, and the list of keys in that, or "".
func CutNewer(text string) (rest, keys string) {
	before, after, found := strings.Cut(text, "\n"+newerMark)
	if !found {
		return text, ""
	}
	keys, after, _ = strings.Cut(after, "\n")
	return before + "\n" + after, strings.TrimSpace(keys)
}
