package configs

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

// This file reads the overlays that releases up to 0.0.2211 have rewritten for older edges. They stay in the
// stores of edges and in the roll-outs of cores.

// originalMark begins the first line of an edge's stored overlay if that line quotes the overlay as it came from the core.
// The other lines are then ignored.
const originalMark = "# Rewritten for earlier releases from "

// OverlayAsOrdered returns the overlay in the text that an edge has stored.
func OverlayAsOrdered(stored string) string {
	line, _, _ := strings.Cut(stored, "\n")
	quoted, rewritten := strings.CutPrefix(line, originalMark)
	if text, err := strconv.Unquote(quoted); rewritten && err == nil {
		return text
	}
	return stored
}

// StoredOverlay returns the text that an edge stores for an overlay. That is the overlay itself, unless OverlayAsOrdered
// would mistake its first line for a quotation.
func StoredOverlay(text string) string {
	if !strings.HasPrefix(text, originalMark) {
		return text
	}
	return originalMark + strconv.QuoteToASCII(text) + "\n"
}

// addedComments matches the lines that 'edge apply' of those releases has appended to the file of a roll-out.
var addedComments = regexp.MustCompile(`(?m)^(# Sluice skips the edges whose release lacks: .*\n)?` +
	`(# Sluice has given these keys the names that every release knows\.\n)?\z`)

// RolloutFile returns the text of a roll-out as a file that can be applied again: with the current names of its keys,
// and without addedComments. Other comments and line numbers stay as they are.
func RolloutFile(text string) string {
	text = addedComments.ReplaceAllString(text, "")
	root, _ := parseYAML(text)
	edits := keyEdits(root)
	slices.SortFunc(edits, func(a, b keyEdit) int { return cmp.Compare(b.key.Column, a.key.Column) }) // an edit moves what follows it
	lines := strings.SplitAfter(text, "\n")
	for _, e := range edits {
		if e.key.Line > len(lines) { // YAML has further line breaks; Overlay.Check names the key
			continue
		}
		characters := strings.Split(lines[e.key.Line-1], "")
		start := min(e.key.Column-1, len(characters))
		before := strings.Join(characters[:start], "")
		rest := strings.Join(characters[start:], "")
		lines[e.key.Line-1] = before + strings.Replace(rest, e.key.Value, e.name, 1)
	}
	return strings.Join(lines, "")
}

// A keyEdit gives a key of a YAML document another name.
type keyEdit struct {
	key  *yaml.Node
	name string
}

// keyEdits lists the keys of a document that have old names. It follows aliases and merge keys. root may be nil.
func keyEdits(root *yaml.Node) []keyEdit {
	var edits []keyEdit
	visited := map[*yaml.Node]bool{}
	var walk func(section string, y *yaml.Node)
	walk = func(section string, y *yaml.Node) {
		y = resolve(y)
		if visited[y] || !hasRenamedKeys(section) {
			return
		}
		visited[y] = true
		for i, child := range y.Content {
			switch {
			case y.Kind == yaml.SequenceNode: // of merged mappings
				walk(section, child)
			case i%2 == 1:
			case child.Value == mergeKey:
				walk(section, y.Content[i+1])
			default:
				name := respell(section, child.Value)
				if name != child.Value {
					edits = append(edits, keyEdit{child, name})
				}
				walk(join(section, name), y.Content[i+1])
			}
		}
	}
	if root != nil {
		walk("", root)
	}
	return edits
}

func hasRenamedKeys(section string) bool {
	return section == "" || slices.ContainsFunc(keynames.Renames, func(r keynames.Rename) bool { return below(r.Current, section) })
}
