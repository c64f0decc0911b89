package configs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// keyTables lays out the tables of the key reference. A struct that several sections use, such as that of tls, is a
// shared block: it gets one table, to which those sections link.
type keyTables struct {
	t        *testing.T
	comments map[string]string
	keys     []declaration
	sections map[string][]string // the paths of the sections that use a struct, by its name
}

func keyReference(t *testing.T) string {
	tables := keyTables{t: t, comments: fieldComments(t), sections: map[string][]string{}}
	for _, d := range allDeclarations() {
		section := parent(d.path)
		if asInSidecar(section) != section { // the section's row refers to the sidecar's
			continue
		}
		tables.keys = append(tables.keys, d)
		if !slices.Contains(tables.sections[d.owner], section) {
			tables.sections[d.owner] = append(tables.sections[d.owner], section)
		}
	}
	return tables.own() + "\n## Shared keys\n" + tables.shared()
}

const keyTableHeader = "| Key | Default | Reload | Description |\n|---|---|---|---|\n"

func (k keyTables) isShared(d declaration) bool { return len(k.sections[d.owner]) > 1 }

// own returns the tables of the keys that are in no shared block.
func (k keyTables) own() string {
	var out strings.Builder
	keys := slices.DeleteFunc(slices.Clone(k.keys), k.isShared)
	for _, table := range grouped(keys, declaration.heading) {
		out.WriteString("\n### " + table[0].heading() + "\n\n" + keyTableHeader)
		for _, d := range table {
			out.WriteString(k.row(d.path, []declaration{d}))
		}
	}
	return out.String()
}

// shared returns a table for each shared block.
func (k keyTables) shared() string {
	var out strings.Builder
	for _, block := range grouped(k.keys, func(d declaration) string { return d.owner }) {
		if !k.isShared(block[0]) {
			continue
		}
		sections := k.sections[block[0].owner]
		out.WriteString("\n### " + blockTitle(sections) + "\n\nThese keys are below " + code(sections...) + ".\n\n" + keyTableHeader)
		for _, uses := range grouped(block, func(d declaration) string { return d.field }) {
			out.WriteString(k.row(uses[0].name, uses))
		}
	}
	return out.String()
}

// row describes one key in all sections that have it.
func (k keyTables) row(name string, uses []declaration) string {
	first := uses[0]
	description := k.comments[first.owner+"."+first.field]
	if description == "" {
		k.t.Errorf("%s has no description; write a comment above %s.%s", first.path, first.owner, first.field)
	}
	description += slices.MaxFunc(uses, func(a, b declaration) int { return len(a.notes()) - len(b.notes()) }).notes() // only a broker's have aliases
	if i := slices.IndexFunc(k.keys, func(d declaration) bool { return strings.TrimSuffix(parent(d.path), "[]") == first.path }); i >= 0 && k.isShared(k.keys[i]) {
		title := blockTitle(k.sections[k.keys[i].owner])
		description += fmt.Sprintf(" See [its keys](#%s).", strings.ReplaceAll(title, " ", "-"))
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", code(name), cell(uses, declaration.defaultCell), cell(uses, declaration.reloadCell),
		strings.ReplaceAll(description, "|", `\|`))
}

// cell returns the text that all uses have, or else each text after the sections that have it.
func cell(uses []declaration, text func(declaration) string) string {
	groups := grouped(uses, text)
	if len(groups) == 1 {
		return text(uses[0])
	}
	var parts []string
	for _, group := range groups {
		var sections []string
		for _, d := range group {
			sections = append(sections, parent(d.path))
		}
		parts = append(parts, strings.Join(sections, ", ")+": "+text(group[0]))
	}
	return strings.Join(parts, "; ")
}

// blockTitle names a shared block by the last words of its sections.
func blockTitle(sections []string) string {
	var names []string
	for _, section := range sections {
		names = append(names, strings.TrimSuffix(section[strings.LastIndex(section, ".")+1:], "[]"))
	}
	return strings.Join(slices.Compact(names), " and ")
}

// grouped returns the declarations that have the same label, in the order of their first appearance.
func grouped(all []declaration, label func(declaration) string) (groups [][]declaration) {
	for _, d := range all {
		i := slices.IndexFunc(groups, func(group []declaration) bool { return label(group[0]) == label(d) })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], d)
	}
	return groups
}
