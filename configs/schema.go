package configs

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// kind is the shape of a value in the configuration tree.
type kind int

const (
	section kind = iota // fixed keys
	table               // keys chosen by the user, all elements alike
	list                // a sequence of sections
	texts               // a sequence of strings
	text
	boolean
	integer
	size
	duration
)

func (k kind) String() string {
	return [...]string{"a section", "a table", "a list", "a list of texts", "a text", "true or false",
		"a whole number", "a size", "a duration"}[k]
}

// A node describes one key of the configuration. The tree of them is read off the Config
// struct and its tags, so that a field is declared in one place.
type node struct {
	name      string
	kind      kind
	keys      []*node    // of a section, in the order of the struct
	element   *node      // of a table or a list
	oneof     [][]string // allowed values, each followed by its synonyms
	only      []string   // the upstream kinds that have this key; nil: all
	fallback  string     // the default, as text; hasDef tells "" from none
	hasDef    bool
	tag       reflect.StructTag
	secret    bool
	overlay   bool     // an Overlay may set it, with all below it
	file      bool     // the value names a file whose content is part of the configuration
	bounds    []string // least and greatest value, as text
	format    string
	separator string // joins the items of a list into a text
	reload    reloadRule
	explicit  string   // what to write instead of omitting the key in a reload
	aliases   []string // broker.conf properties
	aliasArgs []string // their unit or JSON field names
}

// Values of the format tag that change how a value is expanded.
const (
	formatPath     = "path"
	formatTemplate = "template"
)

// defaultFor is the default of a key in an element of the given kind, as text.
func (n *node) defaultFor(kind string) string {
	if text, ok := n.tag.Lookup("default_" + kind); ok {
		return text
	}
	return n.fallback
}

// wildcard is the name that stands for a table's user-chosen keys in a full key.
const wildcard = "<name>"

// schemaOf builds the tree for a type. It panics on a type that no configuration can have,
// which is a mistake in this package and shows in every test.
func schemaOf(name string, t reflect.Type) *node {
	n := &node{name: name}
	switch {
	case t == reflect.TypeFor[Size]():
		n.kind = size
	case t == reflect.TypeFor[Duration]():
		n.kind = duration
	case t.Kind() == reflect.String:
		n.kind = text
	case t.Kind() == reflect.Bool:
		n.kind = boolean
	case t.Kind() == reflect.Int64:
		n.kind = integer
	case t == reflect.TypeFor[[]string]():
		n.kind = texts
	case t.Kind() == reflect.Slice:
		n.kind, n.element = list, schemaOf("", t.Elem())
	case t.Kind() == reflect.Map:
		n.kind, n.element = table, schemaOf(wildcard, t.Elem())
	case t.Kind() == reflect.Struct:
		n.kind = section
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				n.keys = append(n.keys, fieldNode(f))
			}
		}
	default:
		panic(fmt.Sprintf("configs: %s has the type %s", name, t))
	}
	return n
}

func fieldNode(f reflect.StructField) *node {
	n := schemaOf(f.Tag.Get("koanf"), f.Type)
	if values, ok := f.Tag.Lookup("oneof"); ok {
		for value := range strings.SplitSeq(values, ",") {
			n.oneof = append(n.oneof, strings.Split(value, "|"))
		}
	}
	if bounds, ok := f.Tag.Lookup("range"); ok {
		n.bounds = strings.Split(bounds, ",")
	}
	if conf, ok := f.Tag.Lookup("conf"); ok {
		parts := strings.Split(conf, ",")
		n.aliases, n.aliasArgs = strings.Split(parts[0], "|"), parts[1:]
	}
	n.format, n.separator = f.Tag.Get("format"), f.Tag.Get("join")
	n.reload, n.explicit = reloadRule(f.Tag.Get("reload")), f.Tag.Get("explicit")
	if kinds, ok := f.Tag.Lookup("kind"); ok {
		n.only = strings.Split(kinds, ",")
	}
	n.file = f.Tag.Get("file") == "true"
	n.secret = f.Tag.Get("secret") == "true"
	n.overlay = f.Tag.Get("overlay") == "true"
	n.fallback, n.hasDef = f.Tag.Lookup("default")
	n.tag = f.Tag
	if n.kind == section && n.hasDef {
		n.distributeDefaults()
	}
	return n
}

// appliesTo reports whether an upstream of a kind has the key.
func (n *node) appliesTo(kind string) bool { return n.only == nil || slices.Contains(n.only, kind) }

// key finds a section's key by name.
func (n *node) key(name string) *node {
	for _, k := range n.keys {
		if k.name == name {
			return k
		}
	}
	return nil
}

// child is the node under the given name: a section's key or a table's element.
func (n *node) child(name string) *node {
	switch n.kind {
	case section:
		return n.key(name)
	case table:
		return n.element
	}
	return nil
}

// leaf tells whether the node holds a value that is set as one: anything but a section and a
// table.
func (n *node) leaf() bool { return n.kind != section && n.kind != table }

// walk calls f for the full key of every node below n, in order, a table's element under the
// wildcard. It does not enter lists, whose elements have no key of their own.
func (n *node) walk(prefix string, f func(key string, n *node)) {
	for _, k := range n.keys {
		key := join(prefix, k.name)
		f(key, k)
		if k.kind == table {
			k.element.walk(join(key, wildcard), f)
		} else {
			k.walk(key, f)
		}
	}
}

func join(prefix, name string) string {
	if prefix == "" {
		return name
	}
	return prefix + "." + name
}

// lookup returns the node of a full key below n, or nil. List indexes in the key are ignored.
func (n *node) lookup(key string) *node {
	for part := range strings.SplitSeq(key, ".") {
		if n.kind == list {
			n = n.element
		}
		name, _, _ := strings.Cut(part, "[")
		if n = n.child(name); n == nil {
			return nil
		}
	}
	return n
}

// inherit gives every node without a reload rule the rule of its parent, and passes overlay down.
func (n *node) inherit(rule reloadRule, overlay bool) {
	n.reload, n.overlay = cmp.Or(n.reload, rule), n.overlay || overlay
	for _, k := range n.keys {
		k.inherit(n.reload, n.overlay)
	}
	if n.element != nil {
		n.element.inherit(n.reload, n.overlay)
	}
}

// newSchema returns the description of a whole Config. It is shared and must not be modified.
var newSchema = sync.OnceValue(func() *node {
	root := schemaOf("", reflect.TypeFor[Config]())
	root.inherit(reloadRestart, false)
	// The sidecar shares types with the broker, but a broker.conf does not configure it.
	root.key(RoleSidecar).walk("", func(_ string, n *node) { n.aliases = nil })
	root.key(RoleBroker).forbidOverlay()
	return root
})
