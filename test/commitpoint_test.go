package test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The checks go by the names that the code gives to spools and batches, so they need no type information.
var (
	commitCall  = regexp.MustCompile(`\.(AppendPart|WaitDurable|WaitUnlessSuspended|FlushTo)$|(^sp|[sS]pool)\.(Append|Flush)$`)
	stagingCall = regexp.MustCompile(`\.(AddLight|BeginGroup)$|[bB]atch\.Add$`)
)

// TestOneProducePath fails if the broker or the sidecar appends to the spool or waits for it
// without package internal/storage/commit, or encodes messages outside the broker's staging.
func TestOneProducePath(t *testing.T) {
	checked := map[string]bool{}
	for _, e := range imports(t) {
		file := filepath.ToSlash(e.file)
		if checked[file] || !matchAny([]string{"broker/...", "sidecar/...", "upstream/..."}, e.from) || strings.HasSuffix(e.from, "test") {
			continue
		}
		checked[file] = true
		for _, use := range selectors(t, filepath.Join("..", file), nil, commitCall) {
			t.Errorf("%s: use package internal/storage/commit", use)
		}
		if file != "broker/stage.go" && file != "broker/produce.go" {
			for _, use := range selectors(t, filepath.Join("..", file), nil, stagingCall) {
				t.Errorf("%s: use staging.stage, or commit.AppendVerbatim for internal records", use)
			}
		}
	}
	if !checked["broker/send.go"] || !checked["upstream/streams/gate.go"] {
		t.Error("the test did not find the produce path")
	}
}

func TestOneProducePathDetectsViolations(t *testing.T) {
	const source = `package p
func f() { t.o.Spool.Append(b); flush = sp.Flush; x.WaitDurable(ctx, 1); c.batch.Add(q, m); w.Flush(); gate.Append(ctx, b, s) }`
	got := append(selectors(t, "p.go", source, commitCall), selectors(t, "p.go", source, stagingCall)...)
	want := []string{"p.go:2: t.o.Spool.Append", "p.go:2: sp.Flush", "p.go:2: x.WaitDurable", "p.go:2: c.batch.Add"}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

// selectors returns the selector expressions that match pattern in source, or in file if source is nil.
func selectors(t *testing.T, file string, source any, pattern *regexp.Regexp) (found []string) {
	t.Helper()
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, file, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(parsed, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok && pattern.MatchString(types.ExprString(s)) {
			found = append(found, fmt.Sprintf("%s:%d: %s", file, positions.Position(s.Pos()).Line, types.ExprString(s)))
		}
		return true
	})
	return found
}
