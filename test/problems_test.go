package test

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

//go:generate go test -run ^TestProblemReferenceIsCurrent$ . -update

var (
	// kindLiteral matches the declaration of a health.Kind whose code is a constant.
	kindLiteral = regexp.MustCompile(`\bKind\{\s*Code:\s*"`)
	validCode   = regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`)
	// quotedCommand matches a command line in the text of a fix.
	quotedCommand = regexp.MustCompile(`'(sluice [^']*)'`)
)

// A declaredKind is a kind of problem, with the words of its comment that follow "NAME is reported".
type declaredKind struct {
	health.Kind
	occasion string
}

// declaredKinds returns the kinds of problems of all roles, sorted by their codes.
func declaredKinds(t *testing.T) (kinds []declaredKind) {
	t.Helper()
	for file, source := range packageSources(t) {
		literals := len(kindLiteral.FindAllString(source, -1))
		if literals == 0 {
			continue
		}
		found := kindsIn(t, file, source)
		if len(found) != literals {
			t.Errorf("%s has %d kinds, of which %d are variables whose comment begins with \"NAME is reported\"", file, literals, len(found))
		}
		kinds = append(kinds, found...)
	}
	if len(kinds) < 50 {
		t.Fatalf("found only %d kinds", len(kinds))
	}
	slices.SortFunc(kinds, func(a, b declaredKind) int { return strings.Compare(a.Code, b.Code) })
	return kinds
}

// kindsIn returns the kinds that a file declares as variables with a proper comment.
func kindsIn(t *testing.T, file, source string) (kinds []declaredKind) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ParseComments|parser.SkipObjectResolution)
	fixture.Must(t, err)
	var group *ast.GenDecl
	for syntax := range ast.Preorder(parsed) {
		switch syntax := syntax.(type) {
		case *ast.GenDecl:
			group = syntax
		case *ast.ValueSpec:
			paragraph, _, _ := strings.Cut(cmp.Or(syntax.Doc, group.Doc).Text(), "\n\n")
			occasion, described := strings.CutPrefix(strings.Join(strings.Fields(paragraph), " "), syntax.Names[0].Name+" is reported ")
			if kind := kindOf(syntax); described && kind.Code != "" {
				kinds = append(kinds, declaredKind{kind, occasion})
			}
		}
	}
	return kinds
}

// kindOf returns the fields of a variable's value, which are empty unless that is a health.Kind.
func kindOf(variable *ast.ValueSpec) (kind health.Kind) {
	for syntax := range ast.Preorder(variable) {
		field, ok := syntax.(*ast.KeyValueExpr)
		if !ok {
			continue
		}
		switch textOf(field.Key) {
		case "Code":
			kind.Code = textOf(field.Value)
		case "Severity":
			_ = kind.Severity.UnmarshalText([]byte(strings.ToLower(textOf(field.Value)))) // it cannot fail
		case "Fix":
			kind.Fix = textOf(field.Value)
		}
	}
	return kind
}

// textOf returns a sum of string literals, or a name without its package.
func textOf(expression ast.Expr) string {
	switch e := expression.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // a number has no text
		return text
	case *ast.BinaryExpr:
		return textOf(e.X) + textOf(e.Y)
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.Ident:
		return e.Name
	}
	return ""
}

func TestEachKindHasItsOwnCodeAndAFix(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range declaredKinds(t) {
		switch {
		case !validCode.MatchString(k.Code) || len(k.Code) > 48: // the limit of an edge report
			t.Errorf("%q is not a valid code", k.Code)
		case seen[k.Code]:
			t.Errorf("%s is declared twice", k.Code)
		case k.Fix == "":
			t.Errorf("%s has no fix", k.Code)
		}
		seen[k.Code] = true
	}
}

const (
	processProblemsHeader = `Each problem has a code, which stays the same across releases. [Troubleshooting](../troubleshooting.md) starts from the symptoms instead.

## Problems of a process

A notice leaves the [status](../operate.md#status) as it is. Any other severity becomes the status. Where the status knows the cause, its advice is more specific.

| Code | Severity | It is reported | What to do |
|---|---|---|---|
`
	edgeProblemsHeader = `
## Problems in the list of edges

The list shows each edge's own problems, and these, which the core finds.

| Code | Level | The list says | What to do |
|---|---|---|---|
`
)

func problemRow(code, severity, meaning, fix string) string {
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", code, severity, fixture.LinkManual(meaning), quotedCommand.ReplaceAllString(fix, "`$1`"))
}

func TestProblemReferenceIsCurrent(t *testing.T) {
	var page strings.Builder
	page.WriteString(processProblemsHeader)
	own := map[string]bool{}
	for _, k := range declaredKinds(t) {
		own[k.Code] = true
		page.WriteString(problemRow(k.Code, k.Severity.String(), k.occasion, k.Fix))
	}
	page.WriteString(edgeProblemsHeader)
	for _, p := range slices.SortedFunc(slices.Values(fleet.Reasons()), func(a, b fleet.Problem) int { return strings.Compare(a.Code, b.Code) }) {
		if !own[p.Code] {
			page.WriteString(problemRow(p.Code, string(p.Level), p.Reason+".", p.Fix))
		}
	}
	fixture.Page{
		Path: "../docs/reference/problems.md", Title: "Problem codes", Source: "each `health.Kind` and `internal/fleet/reasons.go`", Body: page.String(),
	}.Check(t, *update)
}
