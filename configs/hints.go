package configs

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/internal/text/hint"
)

const seeReference = "see docs/reference/configuration.md"

// unknownKeyText explains a name that a section lacks. It names another key only with a reason to think that it is meant.
func unknownKeyText(section, name string) string {
	if advice := findTerm(keyAdvice, section, name); advice != "" {
		return "unknown key; " + advice
	}
	meant := meantKey(section, name)
	if meant == "" {
		meant = strings.Join(misplacedKeys(section, name), " or ")
	}
	if meant == "" {
		return "unknown key; " + seeReference
	}
	return "unknown key; did you mean " + meant + "?"
}

// wantKeysText explains that the section or table n has got the value y, which has no keys.
func wantKeysText(n *node, key string, y *yaml.Node) string {
	want := "want " + n.kind.String() + " with keys"
	lacksSpace := n.key(keyPrefix(y.Value)) != nil
	if example := shapeExample(key); example != "" && !lacksSpace {
		return want + example
	}
	if y.Kind == yaml.SequenceNode {
		return want + ", not a list"
	}
	return want + `, each written as "key: value" with a space after the colon`
}

// shapeExample returns a clause that shows how a key is written, or "".
func shapeExample(key string) string {
	for _, shape := range shapeExamples {
		if matchesKey(shape.key, asInSidecar(key)) {
			return ", as in " + shape.example
		}
	}
	return ""
}

// meantKey returns the full key of which name is a synonym or a misspelling in a section, or "".
func meantKey(section, name string) string {
	if meant := findTerm(keySynonyms, section, name); meant != "" {
		if absolute, ok := strings.CutPrefix(meant, "/"); ok {
			if asInSidecar(section) != section {
				return strings.Replace(absolute, RoleSidecar, RoleBroker, 1)
			}
			return absolute
		}
		return join(section, meant)
	}
	var names []string
	for _, k := range sectionNode(section).keys {
		names = append(names, k.name)
	}
	if meant := hint.Nearest(name, names); meant != "" {
		return join(section, meant)
	}
	if head, _, dotted := strings.Cut(name, "."); dotted && sectionNode(section).key(head) == nil {
		return meantKey(section, head)
	}
	return ""
}

// misplacedKeys returns the keys that name would be at another indentation. A value with a name of one word, such as timeout,
// means different things in different sections, so it is not looked for. Neither is a name that many sections have.
func misplacedKeys(section, name string) []string {
	var keys []string
	collect := func(key string, n *node) {
		distinct := n.kind == list || !n.leaf() || strings.Contains(n.name, "_")
		if distinct && hint.Fold(n.name) == hint.Fold(name) {
			keys = append(keys, key)
		}
	}
	sectionNode(section).walk(section, collect)
	for outer := section; outer != "" && len(keys) == 0; {
		outer = parent(outer)
		for _, k := range sectionNode(outer).keys {
			if key := join(outer, k.name); !within(section, key) {
				collect(key, k)
			}
		}
	}
	if len(keys) > 2 {
		return nil
	}
	return keys
}

// sectionNode returns the node that has the keys of a known section, or of an element of a list or table.
func sectionNode(section string) *node {
	n := cmp.Or(newSchema().lookup(section), newSchema())
	if strings.HasSuffix(section, "]") {
		return n.element
	}
	return n
}

var listIndex = regexp.MustCompile(`\[\d+\]`)

// findTerm returns the meaning of a word at a key, or "".
func findTerm(terms []term, key, word string) string {
	key = cmp.Or(listIndex.ReplaceAllString(asInSidecar(key), ""), topLevel)
	for _, t := range terms {
		applies := slices.ContainsFunc(strings.Fields(t.places), func(pattern string) bool { return matchesKey(pattern, key) })
		if applies && slices.Contains(strings.Fields(hint.Fold(t.words)), hint.Fold(word)) {
			return t.meaning
		}
	}
	return ""
}

// valueHint returns a clause that names the choice that word stands for, or "".
func (n *node) valueHint(word string) string {
	meant := findTerm(valueSynonyms, n.name, word)
	if !slices.Contains(n.choices(), strings.Split(meant, " ")[0]) { // keys of one name can have different choices
		meant = hint.Nearest(word, n.choices())
	}
	if meant == "" {
		return ""
	}
	return "; did you mean " + meant + "?"
}

// errForeignVariable is the only error of a variable that does not stop a start.
var errForeignVariable = errors.New("is ignored, because it names no key")

// explainUnknown returns the error for a variable that names no key. One that resembles a key was meant to set
// something, and a start without it could lack access control or use the wrong disk.
func (v variables) explainUnknown(name string) error {
	if meant := v.meant(name); meant != "" {
		return errors.New("unknown variable; did you mean " + meant + "?")
	}
	first, _, more := strings.Cut(strings.TrimPrefix(name, envPrefix), "_")
	n := cmp.Or(newSchema().lookup(meantKey("", first)), newSchema().key(RoleSidecar).key(strings.ToLower(first)))
	if more && n != nil && !n.leaf() {
		return errors.New("unknown variable; " + seeReference)
	}
	return errForeignVariable
}

// meant returns the variable that an unknown one stands for, or "".
func (v variables) meant(name string) string {
	if name == FileVariable+"_FILE" || name == FileVariable+"_PATH" {
		return FileVariable
	}
	section := variable{name: strings.TrimSuffix(envPrefix, "_")}
	values := []string{strings.TrimPrefix(FileVariable, envPrefix)}
	var longer []string // those that have the same words, and more in front
	words := strings.TrimPrefix(name, envPrefix)
	for known, variables := range v.byName {
		switch k := variables[0]; {
		case k.node.leaf():
			values = append(values, strings.TrimPrefix(known, envPrefix))
			if strings.HasSuffix(known, "_"+words) {
				longer = append(longer, known)
			}
		case strings.HasPrefix(name, known+"_") && len(known) > len(section.name):
			section = k
		}
	}
	if strings.Contains(words, "_") { // a single word, as in SLUICE_DIR, says too little
		key := meantKey(section.key, strings.TrimPrefix(name, section.name+"_"))
		if key != "" && !strings.Contains(key, wildcard) {
			return variableName(key)
		}
		if len(longer) == 1 {
			return longer[0]
		}
	}
	if meant := hint.Nearest(words, values); meant != "" {
		return envPrefix + meant
	}
	return ""
}
