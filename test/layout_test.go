package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const designPage = "docs/contributing/packages.md"

// packageSources returns the text of the module's Go files by path, without tests and without test/ and examples/.
func packageSources(t *testing.T) map[string]string {
	t.Helper()
	sources := readFiles(t, os.DirFS(".."), func(base string) bool {
		return strings.HasSuffix(base, ".go") && !strings.HasSuffix(base, "_test.go")
	})
	maps.DeleteFunc(sources, func(file, _ string) bool {
		dir := path.Dir(file)
		return matchAny([]string{"test/...", "examples/..."}, dir) || strings.Contains(file, "/testdata/") || nested(path.Join("..", dir))
	})
	return sources
}

// placedPackages returns the packages in the tables of a page's section "Packages". A row has a subject, a directory
// and packages. Each name in backticks in the third cell is a package below the directory, or the directory's own.
func placedPackages(page string) []string {
	_, section, _ := strings.Cut(page, "# Packages\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var placed []string
	for line := range strings.Lines(section) {
		cells := strings.Split(line, "|")
		if len(cells) != 5 {
			continue
		}
		dir := strings.Trim(cells[2], " `/")
		for _, code := range inlineCode.FindAllString(cells[3], -1) {
			if name := strings.Trim(code, "`"); name == path.Base(dir) {
				placed = append(placed, dir)
			} else {
				placed = append(placed, path.Join(dir, name))
			}
		}
	}
	return placed
}

// misplaced returns the packages that are not placed, and the placed names that are no packages or are repeated.
func misplaced(packages, placed []string) (missing, surplus []string) {
	missing = slices.Compact(slices.Sorted(slices.Values(packages)))
	for _, name := range placed {
		if i := slices.Index(missing, name); i >= 0 {
			missing = slices.Delete(missing, i, i+1)
		} else {
			surplus = append(surplus, name)
		}
	}
	return missing, surplus
}

func TestDesignPagePlacesEveryPackage(t *testing.T) {
	page, err := os.ReadFile(path.Join("..", designPage))
	if err != nil {
		t.Fatal(err)
	}
	var packages []string
	for file := range packageSources(t) {
		packages = append(packages, path.Dir(file))
	}
	missing, surplus := misplaced(packages, placedPackages(string(page)))
	for _, name := range missing {
		t.Errorf("%s does not place the package %s; add it to the row of its subject", designPage, name)
	}
	for _, name := range surplus {
		t.Errorf("%s places %s, which is no package or is placed twice", designPage, name)
	}
}

func TestMisplacedPackagesAreFound(t *testing.T) {
	const page = "# Design\n\n## Packages\n\nProse about `a/new` places nothing.\n\n" +
		"| Subject | Directory | Packages |\n|---|---|---|\n| A | `a/` | `a`; `b` (gloss), `b/c`, `gone` |\n| Top | | `top`, `a/b` |\n" +
		"\n## Other\n\n| Late | `a/` | `new` |\n"
	missing, surplus := misplaced([]string{"a", "a/b", "a/b", "a/b/c", "a/new", "top"}, placedPackages(page))
	if !slices.Equal(missing, []string{"a/new"}) || !slices.Equal(surplus, []string{"a/gone", "a/b"}) {
		t.Errorf("missing %q and surplus %q, want a/new, and a/gone and a/b", missing, surplus)
	}
}

// An init function hides a dependency from the imports and from the API.
func TestNoProductPackageHasAnInitFunction(t *testing.T) {
	for file, source := range packageSources(t) {
		if matchAny(outside, path.Dir(file)) {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range parsed.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
				t.Errorf("%s has an init function; export a method, or pass the value as an option", file)
			}
		}
	}
}
