package configs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

// respelledMark ends an overlay whose keys Portable has changed. The core stores it with the roll-out.
const respelledMark = "# Sluice has given these keys the names that every release knows.\n"

// Portable checks the overlay, and returns its text with the original names of the keys, which edges of every release
// can read. Comments and line numbers stay as they are.
func (o Overlay) Portable() (string, error) {
	if err := o.Check(); err != nil {
		return "", err
	}
	text, complete := respellYAML(o.Text, keynames.Original)
	switch {
	case !complete || Overlay{Text: text}.Check() != nil:
		return "", fmt.Errorf("%s: cannot convert the keys for edges of other releases; write each key once, under one name and without escapes", o.Name)
	case text == o.Text:
		return text, nil
	}
	return withMark(text), nil
}

// withMark appends respelledMark, unless the line break before it would become part of a block scalar that ends the text.
func withMark(text string) string {
	if strings.HasSuffix(text, "\n") {
		return text + respelledMark
	}
	last, _ := parseYAML(text)
	for len(last.Content) > 0 {
		last = last.Content[len(last.Content)-1]
	}
	if last.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
		return text
	}
	return text + "\n" + respelledMark
}

// AsWritten returns the text of an overlay as it was before Portable.
func (o Overlay) AsWritten() string {
	text, respelled := strings.CutSuffix(o.Text, respelledMark)
	if respelled {
		text, _ = respellYAML(text, keynames.Current) // a key that keeps its name still works
	}
	return text
}

// A keyEdit gives a key of a YAML document another name.
type keyEdit struct {
	key  *yaml.Node
	name string
}

// respellYAML converts the names of the keys in a document, and reports whether it has found them all in the text.
func respellYAML(text string, convert func(key string) string) (string, bool) {
	lines, edits := strings.SplitAfter(text, "\n"), keyEdits(text, convert)
	slices.SortFunc(edits, func(a, b keyEdit) int { return cmp.Compare(b.key.Column, a.key.Column) }) // an edit moves what follows it
	for _, e := range edits {
		if e.key.Line > len(lines) {
			return text, false
		}
		characters := strings.Split(lines[e.key.Line-1], "")
		start := min(e.key.Column-1, len(characters))
		before, rest := strings.Join(characters[:start], ""), strings.Join(characters[start:], "")
		lines[e.key.Line-1] = before + strings.Replace(rest, e.key.Value, e.name, 1)
	}
	text = strings.Join(lines, "")
	return text, len(keyEdits(text, convert)) == 0
}

// keyEdits lists the keys of a document whose names convert changes. It follows aliases and merge keys.
func keyEdits(text string, convert func(key string) string) []keyEdit {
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
				if name := respell(convert, section, child.Value); name != child.Value {
					edits = append(edits, keyEdit{child, name})
				}
				walk(join(section, child.Value), y.Content[i+1])
			}
		}
	}
	if root, _ := parseYAML(text); root != nil {
		walk("", root)
	}
	return edits
}

func hasRenamedKeys(section string) bool {
	return section == "" || slices.ContainsFunc(keynames.Renames, func(r keynames.Rename) bool { return below(r.Current, keynames.Current(section)) })
}
