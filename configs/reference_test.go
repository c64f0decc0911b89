package configs

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/streams"
)

//go:generate go test -run ^TestKeyReferenceIsCurrent$ . -update

var update = flag.Bool("update", false, "rewrite docs/reference/configuration.md")

const keysIntroduction = "## Keys\n\n" +
	"`<name>` is a name that you choose, and `[]` marks the entries of a list. The Reload column says how a new value takes effect:\n" + `
| Rule | Meaning |
|---|---|
| live | A [reload](../operate.md#reload) applies it. |
| reconnect | A reload applies it and opens a new connection to the upstream. |
| restart | It needs a restart. A reload that changes it is rejected. |
| explicit | A reload cannot reset the key by omitting it. Write out the default instead. |
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A declaration is one key with the struct field that declares it.
type declaration struct {
	*node
	path, owner, field string
}

// declarations lists the keys below the section n, which describes the struct owner.
func declarations(n *node, prefix string, owner reflect.Type) []declaration {
	var all []declaration
	for i, k := range n.keys {
		key, field := join(prefix, k.name), owner.Field(i)
		all = append(all, declaration{k, key, owner.Name(), field.Name})
		switch k.kind {
		case section:
			all = append(all, declarations(k, key, field.Type)...)
		case table:
			all = append(all, declarations(k.element, join(key, wildcard), field.Type.Elem())...)
		case list:
			all = append(all, declarations(k.element, key+"[]", field.Type.Elem())...)
		}
	}
	return all
}

func allDeclarations() []declaration { return declarations(newSchema(), "", reflect.TypeFor[Config]()) }

// fieldComments returns the comments of the package's struct fields by "Type.Field", as Markdown.
func fieldComments(t *testing.T) map[string]string {
	files, err := filepath.Glob("*.go")
	must(t, err)
	comments := map[string]string{}
	for _, file := range append(files, "../upstream/lanerule/rule.go") {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments)
		must(t, err)
		for syntax := range ast.Preorder(parsed) {
			spec, ok := syntax.(*ast.TypeSpec)
			if !ok {
				continue
			}
			for syntax := range ast.Preorder(spec) {
				if field, ok := syntax.(*ast.Field); ok && len(field.Names) == 1 {
					comment := strings.Join(strings.Fields(field.Doc.Text()), " ")
					comments[spec.Name.Name+"."+field.Names[0].Name] = fixture.LinkManual(comment)
				}
			}
		}
	}
	return comments
}

func code(words ...string) string { return "`" + strings.Join(words, "`, `") + "`" }

func (d declaration) defaultCell() string {
	if d.owner == "Stream" { // the sidecar replaces zero values
		if v := reflect.ValueOf(streams.Policy{}.WithDefaults(0)).FieldByName(d.field); v.IsValid() && !v.IsZero() {
			return code(fmt.Sprint(v))
		}
	}
	if !d.hasDef && (d.kind == section || d.kind == text || d.kind == texts || d.element != nil) {
		return ""
	}
	cell := code(d.defaultText())
	for _, kind := range upstreamSchema().key("kind").choices() {
		if d.defaultFor(kind) != d.fallback {
			cell += "; " + kind + ": " + code(d.defaultFor(kind))
		}
	}
	return cell
}

// notes returns the sentences that follow the key's description.
func (d declaration) notes() (description string) {
	if d.only != nil {
		description += " Only for " + code("kind: "+strings.Join(d.only, "`, `")) + "."
	}
	if d.oneof != nil {
		description += " Values: " + code(d.choices()...) + "."
	}
	if d.bounds != nil {
		description += " Range: " + strings.Join(d.bounds, " to ") + "."
	}
	if d.secret {
		description += " A [secret](#secrets)."
	}
	if d.aliases != nil {
		description += " In broker.conf: " + code(d.aliases...)
		if d.kind == section {
			description += ", a JSON object with " + code(d.aliasArgs...)
		} else if len(d.aliasArgs) > 0 {
			description += " (unit: " + d.aliasArgs[0] + ")"
		}
		description += "."
	}
	return description
}

func (d declaration) reloadCell() string {
	switch {
	case d.kind == section:
		return ""
	case d.explicit != "":
		return string(d.reload) + ", explicit"
	}
	return string(d.reload)
}

// heading names the table that lists the key: its role, its part of the sidecar, or its input.
func (d declaration) heading() string {
	names := strings.Split(strings.ReplaceAll(d.path, "[]", ""), ".")
	for depth := min(len(names), 3); depth > 0; depth-- {
		key := strings.Join(names[:depth], ".")
		n := newSchema().lookup(key)
		if (n.kind == section || n.element != nil) && slices.Contains([]string{"", "sidecar", "sidecar.inputs"}, parent(key)) && key != "sidecar.inputs" {
			return key
		}
	}
	return "Top level"
}

func TestKeyReferenceIsCurrent(t *testing.T) {
	syntax := fixture.DocSections(t, "doc.go",
		"Sources", "Upstreams", "Values", "YAML", "Placeholders", "Secrets", "Apache's broker.conf", "Declared clusters", "Checks for automatic fail-over")
	fixture.Page{
		Path: "../docs/reference/configuration.md", Title: "Configuration", Source: "the comments and tags in `configs/`",
		Body: "The syntax comes first, then [every key](#keys).\n\n" + syntax + keysIntroduction + keyReference(t),
	}.Check(t, *update)
}
